"""The passphrase, which encrypts every secret: in the settings and in Pulumi's state.

Pulumi reads it from PULUMI_CONFIG_PASSPHRASE, or else from the file that
PULUMI_CONFIG_PASSPHRASE_FILE names.
"""

from __future__ import annotations

import os
import secrets
from pathlib import Path
from typing import Final

from honeydue.clients.state import PASSPHRASE_FILE
from honeydue.errors import OpsError

VALUE: Final = "PULUMI_CONFIG_PASSPHRASE"
FILE: Final = "PULUMI_CONFIG_PASSPHRASE_FILE"
_LETTERS: Final = "abcdefghjkmnpqrstuvwxyz23456789"  # without those that look alike
_MADE: Final = """\
A new passphrase encrypts every secret, in the settings and in Pulumi's state. It is in
    {file}
which only you can read. Copy it into your password manager: without it, all secrets are lost.
"""


def given() -> str | None:
    """The passphrase that Pulumi would read; None when there is none yet."""
    if VALUE in os.environ:
        return os.environ[VALUE]
    file = os.environ.get(FILE)
    return (file and Path(file).exists() and Path(file).read_text().strip()) or None


def is_weak() -> bool:
    """True when a thief could guess it. With a copy of the settings, he may try for years."""
    passphrase = given()
    return passphrase is not None and (len(passphrase) < 20 or len(set(passphrase)) < 8)


def find() -> None:
    """Tells Pulumi the file of an earlier `init`, unless this shell already does."""
    file = Path(PASSPHRASE_FILE).expanduser()
    if VALUE not in os.environ and file.exists():
        os.environ.setdefault(FILE, str(file))


def fix() -> str:
    """The fix for a passphrase that is missing or wrong."""
    file = Path(PASSPHRASE_FILE).expanduser()
    if VALUE in os.environ or os.environ.get(FILE, str(file)) != str(file):
        return f"unset {VALUE} {FILE}"
    return (
        f"write it into {PASSPHRASE_FILE}: docs/book/07-configuration-and-secrets.md#the-passphrase"
    )


def for_a_new_stack() -> None:
    """Makes a passphrase of 138 bits, unless the environment has one. Refuses a weak one."""
    if is_weak():
        place = (
            f"{PASSPHRASE_FILE}-2"
            if Path(PASSPHRASE_FILE).expanduser().exists()
            else PASSPHRASE_FILE
        )
        raise OpsError(
            "the passphrase in your environment is weak: a thief with a copy of this repository "
            "could guess it. It needs at least 20 characters",
            f"unset {VALUE}; export {FILE}={place}\n  Then run this again: it makes a strong one",
        )
    if given() is None:
        file = Path(os.environ.get(FILE) or PASSPHRASE_FILE).expanduser()
        groups = ("".join(secrets.choice(_LETTERS) for _ in range(4)) for _ in range(7))
        file.parent.mkdir(parents=True, exist_ok=True)
        with open(os.open(file, os.O_WRONLY | os.O_CREAT, 0o600), "w") as out:
            out.write("-".join(groups) + "\n")
        os.environ[FILE] = str(file)
        print(_MADE.format(file=file))
