"""The steps of `ops deploy`, `rollback` and `repair`: preview, consent, update and stack file."""
