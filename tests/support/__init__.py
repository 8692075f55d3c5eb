"""Fakes, sample data and helpers that several test directories, or the scripts, share."""
