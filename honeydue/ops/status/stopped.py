"""Reports a site that its settings keep stopped, with the fix that starts it again."""

from collections.abc import Iterator, Sequence

from honeydue import suggest
from honeydue.advice import Fix, Step, advise, choices
from honeydue.config import changes
from honeydue.config.changes import SERVICES, STOPPED, Config
from honeydue.config.loading.parsing import read_services
from honeydue.config.models.services import Services, stopped_sites
from honeydue.health.findings import Kind, warning_about
from honeydue.ops.status.readings import Line, Readings
from honeydue.release.history.history import History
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
        return

    to_start, edits = list(public), []
    if has_the_setting:
        about, cause = "the site", f"`{STOPPED}` is true"
        edits.append(suggest.pulumi("config rm", STOPPED))
        if any(service.hosts and not service.is_stopped for service in services.values()):
            to_start = []  # The site runs without them, so those stops have their own reasons.
    else:
        about, cause = ", ".join(public), "the settings have `replicas: 0`"
    edits += [_command_to_start(stack.name, name, configs) for name in to_start]
    stopped = [name for name, service in services.items() if service.is_stopped]
    fix = _advise_starting(history, edits)
    if others := [name for name in stopped if name not in to_start]:
        fix = advise(fix, _name_the_others(others))
    cause += ", and without pods users get error 503"
    yield warning_about(about, "stopped", cause, fix, kind=Kind.STOPPED)


def _advise_starting(history: History, edits: Sequence[str]) -> Fix:
    """Advise these edits of the stack file and a deploy, and other code if a start has failed."""
    start = " && ".join([*edits, suggest.ops("deploy --settings-only")])
    worked = find_code_before_a_failed_start(history)
    if not worked:
        return advise(Step("to start it", start))
    rollback = suggest.ops(f"rollback {worked.number}", code_only=True)
    fixed = " && ".join([*edits, suggest.ops("deploy")])
    steps = [
        Step(f"to start the code of {worked}, which ran last", f"{rollback} && {start}"),
        Step("to start a fix, commit it, then", fixed),
        Step("if its code was not why the last start failed", start),
    ]
    return choices(steps)


def _services_as_written(stack: str, config: Config) -> Services:
    """Return the services as they would be without `honeydue:stopped`."""
    return read_services(stack, changes.apply_change(config, {STOPPED: None}))


def _name_the_others(names: Sequence[str]) -> Step:
    return Step(
        f"that leaves {', '.join(names)} stopped, which you may have paused on purpose. "
        "See docs/services.md#stop-a-service-or-the-whole-site"
    )


def _command_to_start(stack: str, name: str, oldest_first: Sequence[Config]) -> str:
    """Return the edit that gives a service its last number of replicas."""
    count = 1
    for config in reversed(oldest_first):
        service = _services_as_written(stack, config).get(name)
        if service and service.replicas:
            count = service.replicas
            break
    return suggest.pulumi("config set --path", f"{SERVICES}.{name}.replicas", str(count))
