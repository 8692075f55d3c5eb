"""Prints the summary of a plan, as every changing command does before it asks."""

from collections.abc import Iterable
from textwrap import indent

from honeydue.ops.terminal import say_wrapped, warn
from honeydue.release.report.summary import Line, render, split_warnings


def show_lines(summary: Iterable[Line]) -> None:
    """Print the labelled lines of a summary, and then its warnings."""
    lines, warnings = split_warnings(list(summary))
    say_wrapped(indent(render(lines), "  "))
    for warning in warnings:
        warn(warning)
