"""The jobs that back up, verify and restore the external database."""
