"""The steps of `ops deploy`, `rollback` and `repair`: preview, consent, apply, and advice."""
