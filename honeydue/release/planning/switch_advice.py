"""What the operator can do while a database switch (history/switch.py) is unfinished."""

from collections.abc import Iterator

from honeydue import suggest
from honeydue.config import changes
from honeydue.errors import OpsError
from honeydue.release.history.history import History
from honeydue.release.history.switch import Progress, Switch
from honeydue.release.planning.advice import Advice, Step


def require_none(history: History) -> None:
    """Raise OpsError if a switch is unfinished."""
    if history.switch:
        what = "a database switch is unfinished, and only it may start the services"
        raise OpsError(what, ways_out(history, history.switch).render())


def ways_out(history: History, switch: Switch) -> Advice:
    if switch.awaits_a_deploy:
        return Advice(list(_ending_with_a_deploy(history, switch)))
    last_resort = Step(
        "if neither can work, let a deploy end the switch",
        suggest.ops("database switch", force_end=True, keep_redis=switch.keep_redis),
    )
    is_waiting = switch.progress is Progress.WAITING_FOR_THE_VENDOR
    return Advice([*ways_to_finish(switch), last_resort], is_decision=is_waiting)


def ways_to_finish(switch: Switch) -> list[Step]:
    resume = Step("to resume the switch", switch.command)
    if switch.progress is Progress.WAITING_FOR_THE_VENDOR:
        resume = Step("once your vendor has restored the data", switch.command)
    if switch.has_replaced_data:
        purpose = "if that revision cannot start, rerun it with another --to from this list"
        return [resume, Step(purpose, suggest.ops("releases"))]
    purpose = "to give up, and start the deployed release on unchanged data"
    return [resume, Step(purpose, suggest.ops("database switch", abort=True))]


def keeping_the_settings(switch: Switch) -> Step:
    command = switch.model_copy(update={"code_only": True}).command
    return Step("to run that code with today's settings", command)


def _ending_with_a_deploy(history: History, switch: Switch) -> Iterator[Step]:
    yield Step("first set any new address or password of the database in the stack file")
    if switch.kept_as:
        yield Step(f"if the switch has renamed the old database, it is now {switch.kept_as}")
    deployed, revision = history.kept[-1], history.revision(switch.revision)
    new, old = history.releases_of([deployed, revision])
    paths = changes.difference(new.settings, old.settings)
    if names := [changes.short_name(path) for path in paths if not changes.is_commit(path)]:
        yield Step(f"check these, which have changed since {revision}: {', '.join(names)}")
    running = deployed.images | deployed.commits
    for name, code in (revision.images | revision.commits).items():
        if code not in (revision.commit, running.get(name)):
            yield Step(f"in the stack file, also return {name} to {code}")
    deploy = suggest.ops("deploy", revision.commit, allow_danger=True)
    yield Step(f"then deploy {revision}, or a later commit that suits the data", deploy)
    if switch.restored and switch.progress < Progress.DATA_REPLACED:
        purpose = f"if {switch.restored} still exists, it is not in use. To switch to it"
        yield Step(purpose, keeping_the_settings(switch).command)
    yield Step("finally, so that the latest backup has this data", suggest.ops("database backup"))
