"""`make trial`: tests the program on real accounts, deletes what it has created, and reports.

It runs beside a live production, which it must never touch. So it works only on the stack `trial`,
refuses settings, a state or a Hetzner project that may be another stack's, and deletes only what
carries the trial's own marks. docs/trial.md describes the steps.
"""

import argparse
import json
import os
import platform
import re
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from textwrap import dedent, fill, indent
from typing import Final, NamedTuple

import httpx
from hcloud.servers import Server

from honeydue import __version__
from honeydue.advice import Step
from honeydue.clients.hetzner import LIMIT_EXCEEDED, RAISE_LIMITS, Resource, kind_of
from honeydue.config import overrides, stacks
from honeydue.config.changes import value
from honeydue.config.loading import stack_file
from honeydue.config.models.settings import Settings
from honeydue.diagnostics.urls import create_client
from honeydue.errors import OpsError
from honeydue.health.records import node_of_record, public_name
from honeydue.local import processes
from honeydue.local.masking import mask_of
from honeydue.local.waiting import wait_until
from honeydue.ops.pulumi import passphrase
from honeydue.ops.pulumi.stack import Stack
from honeydue.ops.runner import prepare_this_process
from honeydue.ops.setup.new_project import PACKAGE
from honeydue.ops.terminal import affirmed, report
from honeydue.ops.vendors import dns
from honeydue.ops.vendors.inventory import VENDORS
from honeydue.production.cloudflare.check_zone import Owner

CLUSTER: Final = stacks.cluster(stacks.TRIAL)
LABELS: Final = {"cluster": CLUSTER, "stack": stacks.TRIAL}
MESSAGE: Final = "honeydue:services.hello.environment.MESSAGE"
ENTRYPOINT: Final = "honeydue:services.hello.entrypoint"
REPORT: Final = "trial-report.txt"
NOT_TESTED: Final = (
    "mutual TLS and the zone's other settings, builds and your registry, the database and its "
    "backups, Redis, alerts, automatic DNS failover, `ops nodes`, a lost state, and the move"
)
COMMAND_SECONDS: Final = 30 * 60  # A command that hangs must not keep the servers billed.
WAIT_SECONDS: Final = 180  # for the page to respond, and for deleted resources to disappear
SLOW_SECONDS: Final = 5
RESPONSE_SECONDS: Final = 120  # Cloudflare waits for up to 90 s before it reports a dead node.
_START_OVER: Final = "rm Pulumi.trial.yaml && ops init --stack trial"
_KEY: Final = re.compile(r"(?=[\w+/]*\d)[\w+/=]{32,}")
"""Matches the keys and tokens that Pulumi generates, which are in no setting."""
_WARNING: Final = re.compile(
    r"""
    ^(?P<indent>\ *)warning:\ .*  #     warning: cx33 in nbg1 is listed as unavailable
    (\n(?P=indent)\ .*)*          #       fix: …, and further lines that are indented more
    """,
    re.MULTILINE | re.VERBOSE,
)
"""Matches a warning among the diagnostics with which Pulumi's output ends."""

Deletions = dict[str, Callable[[], None]]
"""Resources at a vendor, by their description, each with the call that deletes it."""


def say(text: str) -> None:
    """Print a line. A closed terminal must not stop the cleanup."""
    with suppress(OSError):
        print(text, flush=True)


def run(*command: str, must_fail: bool = False) -> str:
    """Run `pulumi` or `ops` on the trial's stack, and return its output. Raises OpsError."""
    words = [*command, "--stack", stacks.TRIAL]
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        # In its own session, the command gets no Ctrl-C from the terminal, but only ours.
        process = subprocess.Popen(
            words, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
        try:
            with suppress(subprocess.TimeoutExpired):
                process.wait(COMMAND_SECONDS)
        finally:
            has_hung = process.poll() is None
            _stop(process)
        log.seek(0)
        output = log.read()
    if has_hung or bool(process.returncode) != must_fail:
        ending = "timed out" if has_hung else f"exited with {process.returncode}"
        what = "\n".join([f"`{' '.join(words)}` {ending}:", *output.splitlines()[-80:]])
        if LIMIT_EXCEEDED in output:
            raise OpsError(what, Step(f"{RAISE_LIMITS}, then", "make trial"))
        raise OpsError(what)
    return output


def _stop(process: subprocess.Popen[bytes]) -> None:
    """End a command that still runs, so that it orders nothing behind the cleanup's back.

    Pulumi finishes its running requests after one Ctrl-C, and abandons them after a second one.
    """
    for number in (signal.SIGINT, signal.SIGINT, signal.SIGKILL):
        if process.poll() is None:
            with suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(process.pid, number)
                process.wait(30)


def refuse_other_stacks(stack: Stack, settings: Settings) -> None:
    """Raise OpsError if the settings, the state or the Hetzner project may be another stack's."""
    is_the_trials = (
        settings.cluster.name == CLUSTER
        and list(settings.services) == ["hello"]
        and settings.hosts == [f"{CLUSTER}.{settings.dns.zone}"]
    )
    shares_more = settings.dns.manage_zone or settings.move or settings.alerts
    if not is_the_trials or shares_more or settings.database.backups or settings.protect:
        what = "Pulumi.trial.yaml does not have the trial's settings, so it could affect production"
        raise OpsError(what, _START_OVER)
    for entry in stack.backend.state().resources:
        name = entry["inputs"].get("name")
        if entry["type"].startswith(VENDORS) and name and CLUSTER not in name:
            what = f"the state of the stack trial has {name}, which no trial has created"
            raise OpsError(what, "give that stack another name, with `pulumi stack rename`")
    servers = stack.settings.hetzner().servers().values()
    if others := [str(server.name) for server in servers if not _is_the_trials(server)]:
        raise OpsError(
            f"the Hetzner project has other servers ({', '.join(others)}), "
            "and the trial deletes servers",
            "create an empty project and a token for it, then: "
            "pulumi config set --stack trial --secret honeydue:hcloudToken",
        )


def _is_the_trials(resource: Resource) -> bool:
    return LABELS.items() <= (resource.labels or {}).items()


class Response(NamedTuple):
    method: str
    status: str
    started: int  # seconds after the first request
    seconds: float


def describe(responses: Sequence[Response]) -> Iterator[str]:
    """Yield a line for each method, with its statuses and its slow requests."""
    for method in ("GET", "POST"):
        own = [response for response in responses if response.method == method]
        statuses = Counter(response.status for response in own)
        line = f"{method}: " + ", ".join(f"{n} x {status}" for status, n in statuses.items())
        expected = "200" if method == "GET" else "501"  # The page's server implements no POST.
        slow = [response for response in own if response.seconds >= SLOW_SECONDS]
        line += f"; {len(slow)} slow, the longest {max(r.seconds for r in own):.1f} s"
        if bad := slow + [response for response in own if response.status != expected]:
            line += f"; the last slow or failed one began after {max(r.started for r in bad)} s"
        yield line


class Trial:
    """The steps, which return their notes for the report or raise an error, and the cleanup."""

    def __init__(self, stack: Stack, settings: Settings, watch_seconds: int) -> None:
        self.stack = stack
        self.hetzner = stack.settings.hetzner()
        self.cloudflare = stack.settings.cloudflare()
        self.host = settings.hosts[0]
        self.nodes = [node.name for node in settings.cluster.nodes]
        self.watch_seconds = watch_seconds

    def steps(self) -> dict[str, Callable[[], str | None]]:
        return {
            "pulumi up": self.create,
            "an empty preview": self.preview,
            "a change": self.change,
            "a crashing change, and its rollback": self.crash,
            "the export, and an audit": self.audit,
            "a node is powered off": self.power_off,
            "that node leaves DNS": self.take_out_of_dns,
            "a rebuild after the loss of every server": self.rebuild,
            "pulumi destroy": self.destroy,
        }

    def create(self) -> str:
        shipped = stack_file.load(PACKAGE / "ops/setup/Pulumi.trial.yaml")["config"]
        # An earlier trial has changed these two settings.
        self.stack.settings.write({path: value(shipped, path) for path in (MESSAGE, ENTRYPOINT)})
        run("pulumi", "up", "--yes", "--skip-preview")
        self._require_page("Hello")
        run("ops", "status")
        with create_client() as user:  # Cloudflare would cache a PDF, unless we forbid that.
            responses = [user.get(f"https://{self.host}/private.pdf") for _ in range(2)]
        cached = responses[-1].headers.get("cf-cache-status", "absent")
        if cached == "HIT":
            raise OpsError("Cloudflare has cached /private.pdf")
        return f"cf-cache-status of a PDF: {cached}"

    def preview(self) -> None:
        run("pulumi", "preview", "--refresh", "--diff", "--expect-no-changes")

    def change(self) -> None:
        self.stack.settings.write({MESSAGE: "Goodbye"})
        run("pulumi", "up", "--yes", "--skip-preview")
        self._require_page("Goodbye")

    def crash(self) -> None:
        self.stack.settings.write({ENTRYPOINT: ["/bin/false"]})
        output = run("pulumi", "up", "--yes", "--skip-preview", must_fail=True)
        if "code 1" not in output:
            raise OpsError(f"the deploy has failed, but not because of the crash:\n{output}")
        self._require_page("Goodbye")
        run("ops", "rollback", "--yes")
        self._require_page("Goodbye")

    def audit(self) -> str:
        export = self.stack.backend.export().text
        done = processes.run("jq", "-f", "scripts/audit/revisions.jq", stdin=export)
        if done.returncode:
            raise OpsError(done.stderr)
        statuses = [revision["status"] for revision in json.loads(done.stdout)]
        if statuses != ["deployed", "deployed", "failed", "deployed"]:
            raise OpsError(f"the history has unexpected revisions: {statuses}")
        return f"revisions: {', '.join(statuses)}"

    def power_off(self) -> str:
        self.hetzner.power(self._servers()[self.nodes[0]], "poweroff")
        return self._measure()

    def take_out_of_dns(self) -> str:
        """Do only the first step of `ops rebuild`, which would also power the node on."""
        self.stack.clear_cache()
        dns.take_out(self.stack, dead=self.nodes[:1], alive=self.nodes[1:])
        serving = [record for record in self.cloudflare.records() if record.name == self.host]
        if self.nodes[0] in map(node_of_record, serving):
            raise OpsError(f"{self.nodes[0]} is still in DNS")
        return self._measure()

    def rebuild(self) -> None:
        for server in self._servers().values():
            self.hetzner.delete(server)
        run("ops", "rebuild", "--yes")
        self._require_page("Goodbye")
        run("ops", "status")

    def destroy(self) -> None:
        run("pulumi", "destroy", "--yes", "--skip-preview")
        if left := wait_until(self.find_leftovers, WAIT_SECONDS):
            raise OpsError(f"it has left {', '.join(left)}")

    def _servers(self) -> dict[str, Server]:
        servers = self.hetzner.servers()
        return {name: server for name, server in servers.items() if _is_the_trials(server)}

    def _require_page(self, text: str) -> None:
        def find_problems() -> list[str]:
            try:
                with create_client() as user:
                    page = user.get(f"https://{self.host}")
            except httpx.HTTPError as error:
                return [repr(error)]
            # Cloudflare's Bot Fight Mode adds a script to the page.
            if page.is_success and text in page.text:
                return []
            return [f"{page.status_code} {page.text[:100]!r}"]

        if problems := wait_until(find_problems, WAIT_SECONDS):
            raise OpsError(f"the page does not say {text}: {problems[0]}")

    def _measure(self) -> str:
        """Send a GET and a POST each second, without waiting for the earlier responses."""

        def request(method: str, second: int) -> Response:
            began = time.monotonic()
            try:
                with create_client() as user:
                    response = user.request(
                        method, f"https://{self.host}", timeout=RESPONSE_SECONDS
                    )
                status = str(response.status_code)
            except httpx.HTTPError as error:
                status = type(error).__name__
            return Response(method, status, second, time.monotonic() - began)

        requests = []
        with ThreadPoolExecutor(2 * self.watch_seconds) as pool:
            for second in range(self.watch_seconds):
                requests += [pool.submit(request, method, second) for method in ("GET", "POST")]
                time.sleep(1)
        return "\n".join(describe([request.result() for request in requests]))

    def find_at_hetzner(self) -> Deletions:
        return {
            f"{kind_of(resource)} {resource.name}": partial(self.hetzner.delete, resource)
            for resource in self.hetzner.resources()
            if _is_the_trials(resource)
        }

    def find_at_cloudflare(self) -> Deletions:
        found: Deletions = {}
        for record in self.cloudflare.records():
            if Owner.of(record) == (CLUSTER, stacks.TRIAL) and public_name(record) == self.host:
                name = f"DNS record {record.name} ({record.content})"
                found[name] = partial(self.cloudflare.delete, record)
        for certificate in self.cloudflare.origin_certificates():
            if certificate.hostnames == [self.host]:
                name = f"origin certificate {certificate.id}"
                found[name] = partial(self.cloudflare.revoke, certificate)
        return found

    def find_leftovers(self) -> list[str]:
        return [*self.find_at_hetzner(), *self.find_at_cloudflare()]

    def find_earlier_trial(self) -> list[str]:
        """Return what an earlier trial has left.

        Hetzner bills its resources, so an error of Cloudflare is raised only if there are none.
        """
        left = list(self.find_at_hetzner())
        try:
            left += self.find_at_cloudflare()
        except OpsError as error:
            if not left:
                raise
            left.append(_describe_unlisted(error))
        return left

    def clean_up(self) -> str:
        """Delete the trial's resources until the vendors list none, and empty its state.

        This does not use `pulumi destroy`, which misses what an interrupted run has not recorded.
        """

        def delete_all() -> list[str]:
            found = []
            for find in (self.find_at_hetzner, self.find_at_cloudflare):
                try:
                    for name, delete in find().items():
                        found.append(name)
                        with suppress(OpsError):  # It may still be in use, so try again later.
                            delete()
                except OpsError as error:
                    found.append(_describe_unlisted(error))
            return found

        if left := wait_until(delete_all, WAIT_SECONDS):
            raise OpsError(f"these are left, and may be billed: {', '.join(left)}", "make trial")
        self.stack.backend.unlock()
        with self.stack.editing_the_state() as state:
            state.update(resources=[], pending_operations=[])
        return "nothing of the trial is left at Hetzner or Cloudflare"


def _describe_unlisted(error: OpsError) -> str:
    return f"whatever could not be listed ({error.what})"


def show_preview() -> None:
    """Print the warnings of `pulumi preview`, with their fixes, and the servers' price."""
    preview = run("pulumi", "preview")
    for warning in _WARNING.finditer(preview):
        say(dedent(warning[0]))
    price = re.search(r"The new servers will cost .*", preview)
    say(price[0] if price else "Hetzner's prices could not be read.")


def perform(title: str, step: Callable[[], str | None], lines: list[str]) -> bool:
    """Run a step, print its result and add that to `lines`. Return True if it has passed."""
    say(f"{title} ...")
    began = time.monotonic()
    try:
        result, notes = "passed", step()
    except KeyboardInterrupt:
        result, notes = "interrupted", None
    except Exception as error:  # Even after a bug, the cleanup and the report must follow.
        result, notes = "FAILED", str(error) if isinstance(error, OpsError) else repr(error)
    lines.append(f"{result} after {time.monotonic() - began:.0f} s: {title}")
    if notes:
        lines[-1] += "\n" + indent(notes, "    ")
    say(lines[-1])
    return result == "passed"


def _handle_signals(handler: Callable[[int, object], None] | signal.Handlers) -> None:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, handler)


def _interrupt_once(*_: object) -> None:
    _handle_signals(signal.SIG_IGN)  # A second Ctrl-C must not leave servers behind.
    say("Stopping, and then deleting the trial. This may take a few minutes.")
    raise KeyboardInterrupt


def run_trial(stack: Stack, watch_seconds: int) -> bool:
    """Check, ask, run the steps, clean up and write the report. Return True if all have passed."""
    overrides.refuse_for_a_real_stack(stack.name)
    if not stack.settings.file.exists():
        raise OpsError("the trial has no settings yet", "ops init --stack trial && make trial")
    processes.require("jq")
    settings = stack.settings.checked()
    refuse_other_stacks(stack, settings)
    trial = Trial(stack, settings, watch_seconds)
    lines: list[str] = []

    if (left := trial.find_earlier_trial()) or stack.backend.state().resources:
        say("An earlier trial has left:\n" + indent("\n".join(left) or "its state", "    "))
        if not affirmed("Has that trial ended, so that this can be deleted?", "make trial"):
            return False
        say(trial.clean_up())

    show_preview()
    if not affirmed("Hetzner bills by the hour. Order them for about an hour?", "make trial"):
        return False

    pulumi = processes.run("pulumi", "version").stdout.strip()
    lines += [
        f"Trial of {datetime.now(UTC):%Y-%m-%d %H:%M} UTC, against "
        + ("a rehearsal" if "HCLOUD_ENDPOINT" in os.environ else "Hetzner and Cloudflare"),
        f"honeydue {__version__}, Pulumi {pulumi}, K3s {stack.settings.k3s.version}",
        f"Python {platform.python_version()} on {platform.platform()}",
        f"{settings.cluster.server_type} in {settings.cluster.location}, SSL {settings.dns.ssl}\n",
    ]
    tokens = (settings.hcloud_token, settings.cloudflare_token)
    mask = mask_of([*(token.get_secret_value() for token in tokens), passphrase.given() or ""])
    processes.keep_awake()
    try:
        _handle_signals(_interrupt_once)
        has_passed = all(perform(title, step, lines) for title, step in trial.steps().items())
    finally:
        _handle_signals(signal.SIG_IGN)
        is_clean = perform("the cleanup", trial.clean_up, lines)
        text = "\n".join([*lines, "", fill(f"Not tested: {NOT_TESTED}.", 100), ""])
        (stack.folder / REPORT).write_text(_KEY.sub("[secret]", mask(text)), "utf-8")
        say(f"The report has no secrets, so you can send it to us: {REPORT}")
    return has_passed and is_clean


def main(arguments: Sequence[str]) -> int:
    parser = argparse.ArgumentParser(prog="make trial", description=__doc__)
    parser.add_argument("--watch", type=int, default=120, help="the seconds of each measurement")
    watch_seconds = max(1, parser.parse_args(arguments).watch)
    prepare_this_process()
    stack = Stack(stacks.TRIAL, Path.cwd(), named=True)
    try:
        with stack.in_advice():
            return 0 if run_trial(stack, watch_seconds) else 1
    except OpsError as error:
        report(error)
        return 1
    except KeyboardInterrupt:
        return 130


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
