"""The order of a release in the real `__main__.py`, and what it records."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import pytest

from honeydue.application.traefik_middlewares import ANNOTATION
from honeydue.errors import OpsError
from honeydue.release.history.history import History
from honeydue.release.history.store import read_history
from honeydue.release.planning.plan import Plan
from honeydue.release.verification.observation import Verification
from tests.support import sample
from tests.support.program import rerun, run
from tests.support.provider_outputs import vendor
from tests.support.recording import Recorded, Recording
from tests.support.releases import PASSWORD, USERS
from tests.support.sample import EVERYTHING, config, env, with_service
from tests.support.steps import Steps

pytestmark = pytest.mark.usefixtures("vendors")

MIGRATES: Final = with_service("api", preDeploy=["migrate"])
COMMIT: Final = config("release", "bbbbbbb")
ORDER: Final = [
    *("release", "backup", "revision-prepared", "api-pre-deploy"),
    *("workloads-api", "canary of api", "api is ready"),
    *("room for worker", "workloads-worker", "worker is ready"),
    *("smoke test", "observation", "revision-finished", "retirement", "pruning"),
]
LATER_STEPS: Final = (
    "canary of api",
    "api is ready",
    "worker is ready",
    "smoke test",
    "observation",
)


def history_of(recording: Recording) -> History:
    return read_history(map(vars, recording))


def release(monkeypatch: pytest.MonkeyPatch, steps: Steps, left_out: str = "") -> Recording:
    """Run a second release. As with `--exclude`, `left_out` keeps its old outputs."""
    before = run(EVERYTHING, MIGRATES)

    def on_create(resource: Recorded) -> Mapping[str, Any]:
        if not resource.custom:
            return {}
        steps.done.append(resource.name)
        return before.named(left_out).outputs if resource.name == left_out else vendor(resource)

    changes = (
        EVERYTHING,
        with_service("api", preDeploy=["migrate", "up"]),
        COMMIT,
        env("EMAIL_PORT", "2525"),
    )
    return rerun(monkeypatch, *changes, state=before, outputs=on_create, steps=steps)


def test_a_release_takes_its_steps_in_order_and_is_recorded(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    steps = Steps()
    history = history_of(release(monkeypatch, steps))
    assert [step for step in steps.done if step in ORDER] == ORDER
    assert steps.done.index("revision-started") < min(
        map(steps.done.index, ("hcloud", "cloudflare"))
    )
    assert [str(record) for record in history.revisions] == [
        "revision 1 (237c6b8)",
        "revision 2 (bbbbbbb)",
    ]
    assert history.revisions[1].changed == (
        "environment.EMAIL_PORT",
        "release",
        "services.api.preDeploy",
    )
    assert (history.revisions[1].backup, history.revisions[1].migrations) == ("1234abcd", ("api",))
    assert not history.unfinished_deploys
    assert "canary of admin" in steps.done
    assert "all pods at once" not in steps.done, "only a rollback may"


@pytest.mark.parametrize(
    "failing",
    [
        "backup",
        "api-pre-deploy",
        *(pytest.param(step, marks=pytest.mark.gate) for step in LATER_STEPS),
    ],
)
def test_nothing_follows_a_step_that_fails(monkeypatch: pytest.MonkeyPatch, failing: str) -> None:
    steps = Steps(failing)
    with pytest.raises(OpsError, match=f"{failing} has failed"):
        release(monkeypatch, steps)
    expected = [*ORDER[: ORDER.index(failing)], "revision-finished"]
    assert [step for step in steps.done if step in ORDER] == expected


@pytest.mark.parametrize("left_out", ["revision-started", "release", "configuration-config-api"])
def test_a_targeted_run_rolls_nothing_out_without_its_migration(
    monkeypatch: pytest.MonkeyPatch, left_out: str
) -> None:
    steps = Steps()
    cause = "--target cannot deploy" if left_out == "revision-started" else f"{left_out} failed"
    with pytest.raises(OpsError, match=cause):
        release(monkeypatch, steps, left_out)
    assert not {"workloads-api", "workloads-worker"} & set(steps.done)


@pytest.mark.parametrize(
    "change",
    [
        with_service("admin", replicas=3),
        with_service("api", replicas=9),
        with_service("worker", memory="1Gi"),
        with_service("admin", calls=["api"]),
        config("secrets.B2_KEY_ID", "another-key"),
        config("redis.memory", "1Gi"),
        with_service("api", hosts=["www", "api"]),
    ],
)
@pytest.mark.gate
def test_the_summary_lists_services_whose_pod_templates_change(change: sample.Change) -> None:
    before = run(EVERYTHING)
    changed = {
        new.inputs["metadata"]["name"]
        for new in run(EVERYTHING, change).all("Deployment")
        if new.inputs["spec"]["template"] != before.named(new.name).inputs["spec"]["template"]
    }
    changed.discard("redis-standby")  # It follows redis.
    assert set(Plan(history_of(before), sample.settings(EVERYTHING, change)).restarts) == changed


@pytest.mark.gate
def test_a_release_whose_service_still_fails_is_recorded_but_does_not_exit_with_0(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class StillFailing(Steps):
        def install(self, monkeypatch: pytest.MonkeyPatch) -> None:
            def finish(verification: Verification, _: object) -> str:
                verification.failing_services.append("api")
                return ""

            super().install(monkeypatch)
            monkeypatch.setattr(Verification, "finish", finish)

    with pytest.raises(
        OpsError, match=r"revision 2 .* is deployed, but requests to api still fail"
    ):
        release(monkeypatch, StillFailing())


@pytest.mark.gate
def test_a_password_comes_before_its_route_which_keeps_its_name() -> None:
    guarded = run(with_service("admin", middlewares=PASSWORD), config("secrets.USERS", USERS))
    (route,) = (r for r in guarded.all("networking.k8s.io/v1:Ingress") if "admin." in str(r.inputs))
    middleware = next(
        resource for resource in guarded.all("Middleware") if "basicauth" in resource.name
    )
    users = guarded.named(middleware.inputs["spec"]["basicAuth"]["secret"])
    assert middleware.name in route.inputs["metadata"]["annotations"][ANNOTATION]
    assert {middleware.urn, users.urn} <= guarded.closure(route)
    assert middleware.urn in guarded.closure(guarded.named("workloads-api")), "it may be invalid"
    assert run().named(route.name)
    for ingress in guarded.all("networking.k8s.io/v1:Ingress"):
        last = ingress.inputs["metadata"]["annotations"][ANNOTATION].split(",")[-1]
        assert "-retry-" in last, "a protected path could fall through to this route"


def test_a_run_that_is_killed_after_any_checkpoint_loses_no_revision(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    before = run(EVERYTHING, MIGRATES)
    checkpoints = [
        resource
        for resource in release(monkeypatch, Steps())
        if resource.name.startswith("revision-")
    ]
    results = [("pending", ""), ("pending", "1234abcd"), ("deployed", "1234abcd")]
    for written, expected in enumerate(results, start=1):
        history = read_history(map(vars, [*before, *checkpoints[:written]]))
        first, second = history.revisions
        assert (second.status, second.backup) == expected
        assert len(history.releases_of([first, second])) == 2
