"""A Pulumi stack, through Pulumi's Automation API. Everything in ops that needs Pulumi comes here.

    stack = Stack.open()                       # --stack, PULUMI_STACK, the selected one, or prod
    stack.preview()                            # Pulumi prints it; the planned steps come back
    stack.up(message="deploy 237c6b8")

It works with every backend (a folder, a bucket, Pulumi Cloud) and reads no backend's files.
Everything that can go wrong is an `OpsError`.
"""

from __future__ import annotations

import copy
import difflib
import json
import os
import re
import runpy
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import chdir, contextmanager, suppress
from datetime import datetime, timedelta
from functools import cache, cached_property
from itertools import pairwise
from pathlib import Path
from typing import Any, Final

import yaml
from pulumi import RunError, automation, log
from pulumi.automation import errors, events
from ruamel.yaml import YAML
from ruamel.yaml.comments import CommentedMap, CommentedSeq
from ruamel.yaml.scalarstring import DoubleQuotedScalarString, LiteralScalarString

from honeydue.clients import processes
from honeydue.clients.cluster import Cluster
from honeydue.clients.state import ROOT, SECRET
from honeydue.config import stacks
from honeydue.config.messages import SettingsError
from honeydue.config.settings import Settings, parse
from honeydue.errors import OpsError
from honeydue.release.record import History
from honeydue.release.store import read_history
from ops.pulumi.failures import (
    OLDEST_CLI,
    LockedError,
    UpdateError,
    explain,
    explained,
    without_marks,
)

PROJECT: Final = Path(__file__).resolve().parents[2]  # the folder of Pulumi.yaml
DEFAULT: Final = "prod"
_PLAIN: Final = ("honeydue:release", "honeydue:images")
"""Settings without secrets, which each release writes."""

Step = events.StepEventMetadata  # op, urn, type, old, new, diffs
Update = automation.UpdateSummary  # version, kind, result, start_time, message, config
_connect: Final = cache(Cluster)  # a client remembers which manager answers
OnEvent = Callable[[events.EngineEvent], None]


class _Command(automation.PulumiCommand):
    def run(self, args: list[str], *rest: Any, **options: Any) -> Any:
        return super().run(["--non-interactive", *args], *rest, **options)


class Exported(dict[str, Any]):
    """The state's deployment, to be edited. `text`: what Pulumi had when it was exported."""

    def __init__(self, text: str) -> None:
        # A run can be killed before there is any.
        super().__init__({"resources": []} | (json.loads(text)["deployment"] or {}))
        self.text = text


class _Workspace(automation.LocalWorkspace):
    def select_stack(self, stack_name: str) -> None:
        """Does nothing: every command names its stack, and `pulumi stack select` stays the
        operator's own choice."""

    def stack_outputs(self, stack_name: str) -> automation.OutputMap:  # noqa: ARG002
        """Skips a two-second call: `Stack` reads the outputs from the state."""
        return {}


class Stack:
    """One stack, with its settings file. It caches what it has read until `forget`."""

    def __init__(self, name: str, folder: Path, *, named: bool = False) -> None:
        self.name = name
        self.named = named
        """The operator has typed its name."""
        self.folder = folder
        self.file = folder / f"Pulumi.{name}.yaml"
        self.warnings: list[str] = []
        """The warnings that quiet runs did not print."""
        self.changes: list[str] = []
        """What this command has changed in production. Its drafts share the list."""
        # Each costs a process of Pulumi that decrypts for a second, and they are read often.
        self._config: dict[str, Any] | None = None
        self._state: dict[str, Any] | None = None

    @property
    def cluster(self) -> str:
        """The name of its cluster, after which its servers and images are named."""
        cluster = self.config().get("honeydue:cluster") or {}
        return str(cluster.get("name") or stacks.cluster(self.name))

    @staticmethod
    def open(name: str | None = None, folder: Path | None = None) -> Stack:
        folder = folder or PROJECT
        return Stack(
            name or os.environ.get("PULUMI_STACK") or _selected(folder), folder, named=bool(name)
        )

    def addressed(self, fix: str) -> str:
        """The fix, so that its commands work on this stack, and in this folder, when pasted."""
        if self.named:
            commands = r"(?<![`/\w-])(?=ops |pulumi (up|config|refresh)\b)"
            fix = re.sub(commands, f"PULUMI_STACK={self.name} ", fix)
        if Path.cwd() == self.folder:
            return fix
        commands = r"(?<![`/\w-])(pulumi|make)(?= (?:up|config|refresh|stack|update|rehearse)\b)"
        return re.sub(commands, lambda match: f"{match[1]} -C {shlex.quote(str(self.folder))}", fix)

    def backend(self) -> str:
        """Where Pulumi keeps the state."""
        return str(json.loads(_pulumi(self.folder, "whoami", "--json").stdout)["url"])

    @cached_property
    def log(self) -> Path:
        """The file with Pulumi's own text of quiet runs."""
        return keep(f"{self.name}.log", "")

    @cached_property
    def _stack(self) -> automation.Stack:
        """Made when it is needed, since it asks Pulumi for its version."""
        with explained(self.name):
            command = _Command(version=OLDEST_CLI)
            workspace = _Workspace(work_dir=str(self.folder), pulumi_command=command)
            return automation.Stack.select(self.name, workspace)

    # What the stack would do, and what it does

    def preview(self, *, quiet: bool = False, on_event: OnEvent | None = None) -> list[Step]:
        """The steps that `up` would take. An unchanged resource has the `op` "same"."""
        steps: list[Step] = []

        def collect(event: events.EngineEvent) -> None:
            if event.resource_pre_event:
                steps.append(event.resource_pre_event.metadata)
            if on_event:
                on_event(event)

        self._run(
            self._stack.preview,
            collect,
            quiet=quiet,
            program=self._program,
            config_file=str(self.file),
        )
        # Pulumi creates and deletes default providers by itself. They are no real changes.
        return [step for step in steps if not re.search(r":providers:\w+::default", step.urn)]

    def up(
        self,
        *,
        message: str,
        exclude: Sequence[str] = (),
        on_event: OnEvent | None = None,
        quiet: bool = False,
    ) -> None:
        """Applies the program without asking. `message` stays in the history."""

        def note(event: events.EngineEvent) -> None:
            self.changes += _change_in(event)
            if on_event:
                on_event(event)

        self._state = None
        self._run(
            self._stack.up,
            note,
            quiet=quiet,
            message=message,
            exclude=[*exclude],
            program=self._program,
            config_file=str(self.file),
            show_secrets=False,  # in a summary that nobody reads: it would take a second
        )

    def refresh(self, *, urns: list[str] | None = None, quiet: bool = False) -> None:
        """Reads what the vendors have into the state: of all resources, or of `urns` alone."""
        self._state = None
        self._run(self._stack.refresh, None, quiet=quiet, target=urns)

    def planned(self) -> list[dict[str, Any]]:
        """The resources that `up` would create, as entries of the state, secrets encrypted."""
        steps, plans = self._plan()
        # The list of steps has everything but secrets; the plan has the inputs, secrets encrypted.
        return [
            step["newState"] | {"inputs": plans[step["urn"]]["goal"]["inputDiff"].get("adds", {})}
            for step in steps
            if step["op"] in ("create", "create-replacement")
        ]

    def planned_outputs(self, component: str) -> dict[str, Any]:
        """The outputs that this type of component would have after `up`. `reveal` opens secrets."""
        _, plans = self._plan()
        return next(p["state"] for urn, p in plans.items() if f"{component}::" in urn)

    def _plan(self) -> tuple[list[dict[str, Any]], dict[str, Any]]:
        """The steps of a preview, and the plan of each resource by its URN."""
        with tempfile.TemporaryDirectory() as folder:
            plan = Path(folder) / "plan.json"
            preview = self._stack.preview
            options = {"json": True, "plan": str(plan), "config_file": str(self.file)}
            shown = self._run(preview, None, quiet=True, **options)
            return json.loads(shown.stdout)["steps"], json.loads(plan.read_text())["resourcePlans"]

    def reveal(self, secret: dict[str, str]) -> Any:
        """The value of a secret of a plan or the state. `pulumi config get` is the one command that
        decrypts, and it reads settings."""
        settings = yaml.safe_load(self.file.read_text())
        settings["config"] = {"honeydue:secret": {"secure": secret["ciphertext"]}}
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            json.dump(settings, file)  # JSON is YAML
            file.flush()
            return json.loads(
                self._cli("config", "get", "honeydue:secret", "--config-file", file.name)
            )

    def _program(self) -> None:
        """The stack's own program, in this process: Pulumi would start another one for the preview
        and for `up`, and each would take seconds to import the providers' types."""
        with chdir(self.folder):
            try:
                runpy.run_path("__main__.py")
            except RunError as error:
                # Pulumi prints twice what ends a program, and this can be a page of wrong settings.
                log.error(str(error))
                raise RunError("the program has stopped") from None

    def _run(
        self,
        run: Callable[..., Any],
        on_event: OnEvent | None,
        *,
        quiet: bool,
        **options: Any,
    ) -> Any:
        """One run of the engine. Its text goes to the terminal, or if it is `quiet` to the log."""
        failures: list[tuple[str, str]] = []

        def watch(event: events.EngineEvent) -> None:
            diagnostic = event.diagnostic_event
            if diagnostic and diagnostic.severity == "error":
                failures.append((diagnostic.urn or "", without_marks(diagnostic.message)))
            elif quiet and diagnostic and diagnostic.severity == "warning":
                self.warnings.append(without_marks(diagnostic.message))
            if on_event:
                on_event(event)

        def show(line: str) -> None:
            with suppress(OSError):  # a full disk must not end the way back
                if quiet:
                    with self.log.open("a") as file:
                        print(line, file=file)
                else:
                    print(line, flush=True)

        colored = not quiet and sys.stdout.isatty() and "NO_COLOR" not in os.environ
        color = "always" if colored else "never"
        with explained(self.name), _pulumi_ends_first():
            try:
                return run(on_event=watch, on_output=show, on_error=show, color=color, **options)
            except errors.CommandError as error:
                if isinstance(error, errors.ConcurrentUpdateError) or not failures:
                    raise
                raise UpdateError(failures) from None

    # What the stack knows

    def history(self, limit: int) -> list[Update]:
        """Past updates, newest first."""
        with explained(self.name):
            return self._stack.history(page_size=limit, show_secrets=False)

    def outputs(self) -> dict[str, Any]:
        """The program's exports, secrets in clear. Empty before the first `up`."""
        roots = [entry for entry in self.state()["resources"] if entry["type"] == ROOT]
        return roots[0].get("outputs") or {} if roots else {}

    def releases(self) -> History:
        return read_history(self.state()["resources"])

    def state(self) -> dict[str, Any]:
        """The state's deployment with its secrets in clear, to be read. `export` is for edits."""
        if self._state is None:
            self._state = _revealed(Exported(self._cli("stack", "export", "--show-secrets")))
        return self._state

    def connect(self) -> Cluster:
        """The client of its cluster, with the program's own certificate."""
        if "adminKubeconfig" not in self.outputs():
            raise OpsError(f"the state of {self.name} has no cluster", "ops status")
        return _connect(self.outputs()["adminKubeconfig"])

    def export(self) -> Exported:
        """The state's deployment (`resources`, `pending_operations`), secrets encrypted."""
        # Not by the Automation API, which exports and imports every secret in clear.
        return Exported(self._cli("stack", "export"))

    def replace_state(self, edited: Exported) -> None:
        """`pulumi stack import`: makes it the stack's state. Pulumi clears the list of pending
        operations."""
        self.must_be_free()
        if self.export().text != edited.text:
            raise OpsError(
                f"the state of the stack {self.name} has changed since it was read, and stays",
                "run the same again",
            )
        self._state = None
        self._cli("stack", "import", stdin=json.dumps({"version": 3, "deployment": edited}))

    def create(self) -> None:
        """`pulumi stack init`, unless the backend has this stack. Pulumi Cloud would encrypt with a
        key of its own, and then the passphrase alone would open nothing."""
        try:
            self._cli("stack", "init", "--no-select", "--secrets-provider", "passphrase")
        except OpsError as error:
            if "already exists" not in error.what:
                raise

    # Who works on it

    def must_be_free(self) -> None:
        """Refuses while a run of Pulumi holds its lock. A killed run can leave it locked."""
        self.create()  # in a folder or a bucket, this takes the lock before it looks
        # Pulumi Cloud says it here.
        if update := re.search(r"Started: (.+)\n\s*Requested By: (.+)", self._cli("stack")):
            raise LockedError(self.name, [(update[2], update[1])])

    def locked(self) -> LockedError | None:
        try:
            self.must_be_free()
        except LockedError as locked:
            return locked
        return None

    def unlock(self) -> None:
        """`pulumi cancel`: removes the lock of a run that was killed."""
        with explained(self.name):
            self._stack.cancel()

    # Its settings, in Pulumi.<stack>.yaml

    def config(self, *, secrets: bool = False) -> dict[str, Any]:
        """All settings, as `honeydue:release`. Secrets stay encrypted, as `{"secure": "v1:…"}`,
        unless `secrets`."""
        if not secrets:
            return self._written()
        if self._config is None:
            entries = json.loads(self._settings("--json", "--show-secrets"))
            self._config = {
                key: entry.get("objectValue", entry["value"]) for key, entry in entries.items()
            }
            cluster = self._config.get("honeydue:cluster") or {}
            self._config["honeydue:cluster"] = {"name": stacks.cluster(self.name), **cluster}
        return self._config

    def settings(self) -> Settings:
        """All settings, checked as the program checks them."""
        try:
            return parse(self.name, self.config(secrets=True))
        except SettingsError as error:
            raise OpsError(str(error)) from None

    def _written(self) -> dict[str, Any]:
        try:
            with self.file.open() as file:
                return (yaml.safe_load(file) or {}).get("config") or {}
        except FileNotFoundError:
            known = [file.stem.partition(".")[2] for file in self.folder.glob("Pulumi.*.yaml")]
            close = difflib.get_close_matches(self.name, known or [DEFAULT], n=1, cutoff=0)[0]
            what = f"there is no stack {self.name}: {self.file.name} is missing"
            raise OpsError(what, f"run the same with --stack {close}") from None
        except yaml.YAMLError as error:
            why = " ".join(str(error).split())
            raise OpsError(f"{self.file.name} is not valid YAML", f"edit it: {why}") from None

    def set(self, path: str, value: Any, *, secret: bool = False) -> None:
        """`honeydue:release`, `honeydue:environment.EMAIL_PORT`, or a whole section. A secret goes
        by standard input, where no list of processes shows it."""
        config = self._config
        with self._new_file() as file:
            if secret:  # Pulumi removes one line break from the end
                words = ("config", "set", "--secret", "--path", path, f"--config-file={file}")
                self._cli(*words, stdin=f"{value}\n")
            else:
                _edit(file, path, value)
        if config is not None and path in _PLAIN:  # To decrypt again takes half a second.
            self._config = {key: config[key] for key in config if key != path}
            self._config |= {} if value is None else {path: copy.deepcopy(value)}

    def unset(self, path: str) -> None:
        self.set(path, None)

    @contextmanager
    def _new_file(self) -> Iterator[Path]:
        """A copy of the settings file, which replaces it when it is complete. So a full disk or a
        kill leaves the old file."""
        self._written()  # refuses a file that is missing or no YAML
        self._config = None
        new = self.file.with_name(f".new-{os.getpid()}-{self.file.name}")
        try:
            shutil.copy(self.file, new)
            yield new
            with new.open("ab") as written:
                os.fsync(written)
            new.replace(self.file)
        except OSError as error:
            what = f"{self.file.name} cannot be written, and is as before: {error.strerror}"
            raise OpsError(what, "correct that, then run the same again") from None
        finally:
            new.unlink(missing_ok=True)

    @contextmanager
    def draft(self, *, empty: bool = False) -> Iterator[Stack]:
        """The same stack with a copy of its settings file. So a run that fails or is killed leaves
        the operator's own file as it was. An `empty` one says only how secrets are encrypted."""
        with tempfile.TemporaryDirectory(prefix="honeydue-settings-") as folder:
            draft = copy.copy(self)
            draft.file = Path(folder, self.file.name)
            if empty:
                draft.file.write_text(json.dumps(_encryption(self.state()["secrets_providers"])))
            else:
                shutil.copy(self.file, draft.file)
            yield draft

    def forget(self) -> None:
        """Reads settings and outputs again when they are needed: they may have changed."""
        self._config = None
        self._state = None

    def _settings(self, *arguments: str, stdin: str | None = None) -> str:
        return self._cli("config", *arguments, "--config-file", str(self.file), stdin=stdin)

    def _cli(self, *arguments: str, stdin: str | None = None) -> str:
        done = _pulumi(self.folder, *arguments, "--stack", self.name, stdin=stdin)
        if done.returncode:
            raise explain(self.name, done.stderr)
        return done.stdout


def _encryption(provider: dict[str, Any]) -> dict[str, str]:
    """Return the head of a settings file for the secrets provider that the state names."""
    if provider["type"] == "cloud":
        state = provider["state"]
        return {"secretsprovider": state["url"], "encryptedkey": state["encryptedkey"]}
    return {"encryptionsalt": provider["state"]["salt"]} if provider["type"] == "passphrase" else {}


def _revealed(value: Any) -> Any:
    if isinstance(value, list):
        return [_revealed(item) for item in value]
    if not isinstance(value, dict):
        return value
    if SECRET.items() <= value.items():
        return _revealed(json.loads(value["plaintext"]))
    return {key: _revealed(item) for key, item in value.items()}


def _change_in(event: events.EngineEvent) -> list[str]:
    """The name of the resource that this event says is changed. Pods change as soon as their step
    begins. A configuration changes nothing until a pod or a route names it."""
    begun, done = event.resource_pre_event, event.res_outputs_event
    if begun and begun.metadata.type.endswith(":Deployment"):
        step = begun.metadata
    elif done and done.metadata.type.startswith(("hcloud:", "cloudflare:", "kubernetes:")):
        step = done.metadata
    else:
        return []
    is_unused = (
        step.type.endswith((":ConfigMap", ":Secret", ":Middleware")) and step.op.value != "update"
    )
    return [] if step.op.value == "same" or is_unused else [step.urn.rpartition("::")[2]]


def _edit(file: Path, path: str, value: Any) -> None:
    """Sets one value, or removes it (None). Keeps the comments, and needs no passphrase."""
    editor = YAML()
    editor.preserve_quotes, editor.width = True, 100_000
    editor.indent(mapping=2, sequence=4, offset=2)
    document = editor.load(file)
    *parents, last = (int(key) if key.isdigit() else key for key in re.findall(r"[^.\[\]]+", path))
    section = document["config"]
    for key, below in pairwise([*parents, last]):
        if isinstance(section, dict) and section.get(key) in (None, []):
            section[key] = [None] if below == 0 else {}
        section = section[key]
    if value is None:
        section.pop(last, None)
    else:
        section[last] = _quoted(value)
    with file.open("w") as out:
        editor.dump(document, out)


def _quoted(value: Any, depth: int = 0) -> Any:
    """Without quotes, Pulumi would read the commit 12e4567 as a number. A short field of a row
    stays on one line."""
    if isinstance(value, dict | list):
        node: Any = (
            CommentedMap({key: _quoted(item, depth + 1) for key, item in value.items()})
            if isinstance(value, dict)
            else CommentedSeq([_quoted(item, depth + 1) for item in value])
        )
        if depth > 1 and len(text := json.dumps(value)) < 80 and "\\n" not in text:
            node.fa.set_flow_style()
        return node
    if isinstance(value, str) and "\n" in value.strip() and re.fullmatch(r"\S[ -~\n]*", value):
        return LiteralScalarString(value)
    return DoubleQuotedScalarString(value) if isinstance(value, str) else value


@contextmanager
def variables(**values: str) -> Iterator[None]:
    """Environment variables for the program, which runs in this process or in Pulumi's."""
    before = {name: os.environ.get(name) for name in values}
    os.environ.update(values)
    try:
        yield
    finally:
        for name, value in before.items():
            if value is None:
                del os.environ[name]
            else:
                os.environ[name] = value


def local_folder() -> Path:
    """For this machine's own files, outside of the repository."""
    folder = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local" / "state") / "honeydue"
    folder.mkdir(parents=True, exist_ok=True)
    return folder


def keep(name: str, text: str) -> Path:
    """Writes a new file that the operator may need later. Copies of the settings stay for ever."""
    _delete_old_logs()
    prefix = f"{datetime.now():%Y-%m-%dT%H-%M-%S}-"
    descriptor, file = tempfile.mkstemp(f"-{name}", prefix, local_folder())
    with open(descriptor, "w") as written:
        written.write(text)
    return Path(file)


def _delete_old_logs() -> None:
    """Those of the last month stay, and the newest hundred whatever their age."""
    for file in sorted(local_folder().glob("*.log"))[:-100]:
        with suppress(OSError):  # Another command may be as fast.
            if datetime.now() - datetime.fromtimestamp(file.stat().st_mtime) > timedelta(days=30):
                file.unlink()


def _selected(folder: Path) -> str:
    """The stack that `pulumi stack select` chose, or else production."""
    done = _pulumi(folder, "stack", "--show-name")
    if done.returncode and "no stack selected" not in done.stderr:
        raise explain(DEFAULT, done.stderr)
    return done.stdout.strip() or DEFAULT


def _pulumi(
    folder: Path, *arguments: str, stdin: str | None = None
) -> subprocess.CompletedProcess[str]:
    return processes.run("pulumi", *arguments, "--non-interactive", stdin=stdin, folder=folder)


@contextmanager
def _pulumi_ends_first() -> Iterator[None]:
    """Ctrl-C reaches Pulumi by the terminal, and Pulumi finishes what it has begun. Leaving before
    that would lose resources, so the interrupt is raised here only when Pulumi has ended. A closed
    terminal ends neither: Pulumi inherits that SIGHUP is ignored."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    interrupted = False

    def remember(_number: int, _frame: object) -> None:
        nonlocal interrupted
        interrupted = True
        with suppress(OSError):
            os.write(2, b"\nPulumi first finishes what it has begun.\n")

    before = {
        signal.SIGINT: signal.signal(signal.SIGINT, remember),
        signal.SIGTERM: signal.signal(signal.SIGTERM, remember),
        signal.SIGHUP: signal.signal(signal.SIGHUP, signal.SIG_IGN),
    }
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
        if interrupted:
            raise KeyboardInterrupt
