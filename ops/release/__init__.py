"""The way of a release, for `deploy` and `rollback`: commit, plan, rollout, result."""
