"""The steps of `ops deploy` and `ops rollback`: choose a commit, preview, apply and report."""
