"""Turns Pulumi's failures into errors with a fix."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from pulumi.automation import errors
from semver import VersionInfo

from honeydue.clients.tools import install
from honeydue.errors import OpsError, UnreachableError
from ops.pulumi import passphrase

# Older ones lack the resource hooks and options of this program, or could replace a server.
OLDEST_CLI: Final = VersionInfo(3, 226, 0)
IF_KILLED: Final = "wait until it ends; if it was killed, run the same with --break-lock"


class PassphraseError(OpsError):
    def __init__(self, stack: str) -> None:
        how = "wrong" if passphrase.given() else "missing"
        super().__init__(f"the passphrase of the stack {stack} is {how}", passphrase.fix())


class LockedError(OpsError):
    """A run of Pulumi holds the stack's lock. `holders`: `anna@laptop (pid 123)`, where the backend
    says so."""

    def __init__(self, stack: str, holders: list[tuple[str, str]]) -> None:
        who = ", ".join(f"{holder} since {since}" for holder, since in holders)
        super().__init__(
            f"another run of Pulumi holds the stack {stack}{who and f': {who}'}",
            IF_KILLED,
        )
        self.holders = [holder for holder, _ in holders]


class UpdateError(OpsError):
    """Pulumi began a preview or an update, and could not finish it. `errors`: its messages, each
    with the URN of its resource or ""."""

    def __init__(self, errors: list[tuple[str, str]]) -> None:
        what, _, fix = errors[0][1].partition("\n  fix: ")
        super().__init__(what, fix)
        self.urn = errors[0][0]


@contextmanager
def explained(stack: str) -> Iterator[None]:
    """Turns the errors of the Automation API into OpsError."""
    try:
        yield
    except FileNotFoundError:
        raise OpsError("the program `pulumi` is not on the PATH", install("pulumi")) from None
    except errors.InvalidVersionError:
        what = f"this Pulumi CLI is too old: {OLDEST_CLI} or newer is needed"
        raise OpsError(what, install("pulumi")) from None
    except errors.CommandError as error:
        # The text holds the command's whole output, so only its errors are passed on.
        raise explain(stack, str(error).partition("stderr: ")[2]) from None


def explain(stack: str, stderr: str) -> OpsError:
    if "currently locked by" in stderr or "Another update is currently in progress" in stderr:
        return LockedError(stack, re.findall(r"created by (.+? \(pid \d+\)) at (\S+)", stderr))
    if "passphrase" in stderr.lower():
        return PassphraseError(stack)
    for sign, what, fix in (
        (
            "no stack named",
            f"the backend that you are logged in to has no stack {stack}",
            "compare the name: pulumi stack ls; or log in to its backend: pulumi login\n"
            "       For a new stack: ops init\n"
            "       For a lost state, as docs/rebuild.md says: "
            f"pulumi stack init {stack} --secrets-provider passphrase",
        ),
        (
            "load checkpoint: EOF",
            f"a killed run left an empty file beside the state of the stack {stack}",
            f"delete that {stack}.json.attrs in the backend's folder",
        ),
        ("PULUMI_ACCESS_TOKEN", "nobody is logged in to Pulumi's backend", "pulumi login"),
    ):
        if sign in stderr:
            return OpsError(what, fix)
    message = " ".join(without_marks(stderr).rpartition("error: ")[2].split()) or "no reason"
    if re.search(r"dial tcp|timeout|EOF|unable to open (bucket|state)|\b50[0234]\b", stderr):
        what = f"Pulumi's backend does not answer: {message}"
        return UnreachableError(what, "check your network, then: pulumi whoami --verbose")
    return OpsError(f"Pulumi failed: {message}", f"try it by hand: pulumi stack --stack {stack}")


def without_marks(message: str) -> str:
    """Removes the engine's marks for colors, such as `<{%reset%}>`."""
    return re.sub(r"<\{%.*?%\}>", "", message).strip()
