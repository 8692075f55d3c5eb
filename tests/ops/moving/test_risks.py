"""Test the warnings before a move back."""

from ops.moving.risks import missed_changes
from tests.support.releases import after


def test_a_database_that_has_changed_since_the_move_is_reported() -> None:
    assert not list(missed_changes(after({}).history))
    (warning,) = missed_changes(after({}, {"environment.POSTGRES_DB": "restored"}).history)
    assert "/restored" in warning
