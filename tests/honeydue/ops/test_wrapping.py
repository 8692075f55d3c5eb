"""Test how messages are wrapped for a narrow terminal."""

import pytest

from honeydue.ops.wrapping import wrap


@pytest.mark.parametrize(
    ("start", "margin"),
    [
        ("  verify     ", 13),
        ("  may remove ", 13),
        ("             ", 13),
        ("  0:43  ", 8),
        ("DANGER: ", 8),
        ("  cause: ", 9),
        ("", 0),
    ],
)
def test_a_line_is_wrapped_between_words_and_under_its_label(start: str, margin: int) -> None:
    text = "the canary of redis-standby was promoted. It served /api/database and /api/me"
    first, *others = wrap(start + text, 40).split("\n")
    assert first.startswith(f"{start}the canary")
    assert {len(row) - len(row.lstrip()) for row in others} == {margin}
    assert max(map(len, [first, *others])) <= 40
    assert " ".join([first, *others]).split() == (start + text).split()


@pytest.mark.parametrize(
    "message",
    [
        "  checkout   is ahead. To deploy that: PULUMI_STACK=staging ops deploy 1234567",
        "  fix: choose one of these:\n       ALTER TABLE tasks NO FORCE ROW LEVEL SECURITY",
        "  | panic: runtime error: invalid memory address or nil pointer dereference",
        "  details    /Users/anna/.local/state/honeydue/2027-01-08T09-38-57-prod.log",
    ],
)
def test_what_may_be_pasted_stays_on_one_line(message: str) -> None:
    assert wrap(f"short\n{message}", 40) == f"short\n{message}"
