"""Formats durations for display."""

from datetime import UTC, datetime


def format_duration(seconds: float) -> str:
    """Format a duration, such as `45 s`, `10 min`, `5 h` or `12 d`."""
    for size, unit in ((86400, "d"), (3600, "h"), (60, "min")):
        if seconds >= 2 * size:
            return f"{seconds / size:.0f} {unit}"
    return f"{max(seconds, 0):.0f} s"


def format_time_ago(then: datetime) -> str:
    """Format the time since `then`, such as `5 h ago`."""
    return f"{format_duration((datetime.now(UTC) - then.astimezone(UTC)).total_seconds())} ago"
