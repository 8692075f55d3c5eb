"""Reports a site that its settings keep stopped, with the one fix that starts all of it again."""

from collections.abc import Iterator, Sequence
from itertools import pairwise

from honeydue import suggest
from honeydue.config import changes
from honeydue.config.changes import SERVICES, STOPPED, Config
from honeydue.config.loading.parsing import read_services
from honeydue.config.models.services import Services, stopped_sites
from honeydue.health.findings import Kind, warning_about
from honeydue.ops.status.readings import Line, Readings
from honeydue.release.history.history import History
from honeydue.release.planning.advice import Advice, Step
from honeydue.release.planning.targets import find_code_before_a_failed_start


def check(readings: Readings) -> Iterator[Line]:
    """Report the stop. No other check notices it, because no stopped service's URL is requested."""
    history, stack = readings.history, readings.stack
    configs: list[Config] = [release.settings for release in history.releases_of(history.kept)]
    if not configs:
        configs = [stack.settings.written()]
    services = _services_as_written(stack.name, configs[-1])
    public, has_the_setting = stopped_sites(services), changes.is_site_stopped(configs[-1])
    if not public and not has_the_setting:
        return  # This spares a running site the time for reading every earlier release.

    oldest_first = [_services_as_written(stack.name, config) for config in configs]
    edits = [_command_to_start(name, oldest_first) for name in _stopped_with_the_site(oldest_first)]
    if has_the_setting:
        about, cause = "the site", f"`{STOPPED}` is true"
        if any(service.hosts and not service.is_stopped for service in services.values()):
            edits = []  # The site runs without the setting, so other stops have their own reasons.
        edits.insert(0, suggest.pulumi("config rm", STOPPED))
    else:
        about, cause = ", ".join(public), "the settings have `replicas: 0`"
    cause += ", and without pods users get error 503"
    fix = _advise_starting(history, edits).render()
    yield warning_about(about, "stopped", cause, fix, kind=Kind.STOPPED)


def _advise_starting(history: History, edits: Sequence[str]) -> Advice:
    """Advise these edits of the stack file and a deploy, and other code if a start has failed."""
    start = " && ".join([*edits, suggest.ops("deploy --settings-only")])
    worked = find_code_before_a_failed_start(history)
    if not worked:
        return Advice([Step("to start it", start)])
    rollback = suggest.ops(f"rollback {worked.number}", code_only=True)
    fixed = " && ".join([*edits, suggest.ops("deploy")])
    steps = [
        Step(f"to start the code of {worked}, which ran last", f"{rollback} && {start}"),
        Step("to start a fix, commit it, then", fixed),
        Step("if its code was not why the last start failed", start),
    ]
    return Advice(steps, is_decision=True)


def _services_as_written(stack: str, config: Config) -> Services:
    """Return the services as they would be without `honeydue:stopped`."""
    return read_services(stack, changes.apply_change(config, {STOPPED: None}))


def _stopped_with_the_site(oldest_first: Sequence[Services]) -> list[str]:
    """Return the stopped public services, and the workers and jobs that were stopped with them.

    Those were stopped by the same revision, or while no public service ran. Any other worker or
    job was stopped for a reason of its own, so starting the site must not start it.
    """
    public = stopped_sites(oldest_first[-1])
    if not public:
        return []
    chosen: set[str] = set()
    for before, after in pairwise([{}, *oldest_first]):
        stopped = {name for name in after if after[name].is_stopped}
        were_stopped = {name for name in before if before[name].is_stopped}
        were_running = before.keys() - were_stopped
        stops_a_public_service = bool(stopped & were_running & set(public))
        is_site_down = all(service.is_stopped for service in after.values() if service.hosts)
        chosen &= stopped  # Only a service's last stop counts.
        if stops_a_public_service or is_site_down:
            chosen |= stopped - were_stopped
    return [name for name in oldest_first[-1] if name in chosen or name in public]


def _command_to_start(name: str, oldest_first: Sequence[Services]) -> str:
    """Return the edit that resumes a job, or gives a service its last number of replicas."""
    if oldest_first[-1][name].suspend:
        return suggest.pulumi("config rm --path", f"{SERVICES}.{name}.suspend")
    count = 1
    for services in reversed(oldest_first):
        if name in services and services[name].replicas:
            count = services[name].replicas
            break
    return suggest.pulumi("config set --path", f"{SERVICES}.{name}.replicas", str(count))
