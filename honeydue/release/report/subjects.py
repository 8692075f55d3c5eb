"""Names commits by their subjects, which say more to the operator than their hashes."""

from collections.abc import Collection
from typing import Final

from honeydue.clients.kubernetes.log_lines import sanitize
from honeydue.local.git import read_subjects
from honeydue.production.images.checkout import Checkout

_LONGEST_SUBJECT: Final = 60  # characters


def quote_subjects(checkout: Checkout, commits: Collection[str]) -> dict[str, str]:
    """Return the subject of each commit that the checkout has, as a short line in quotes."""
    quoted = {}
    for commit, untrusted in read_subjects(checkout.folder, commits).items():
        subject = sanitize(untrusted)
        if len(subject) > _LONGEST_SUBJECT:
            subject = f"{subject[:_LONGEST_SUBJECT]}…"
        quoted[commit] = f'"{subject}"'
    return quoted
