"""Installs the rehearsal's tools from upstream releases, conda-forge, Debian or source."""
