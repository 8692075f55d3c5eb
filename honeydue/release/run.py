"""The way of `pulumi up`.

    build → backup → migration → rollout, the primary first → smoke test → record → prune

Each step returns something that the next resources depend on. A step that raises ends the run
between two of Pulumi's operations, so none is left pending. A preview runs no step.
"""

from __future__ import annotations

import asyncio
import getpass
import socket
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from datetime import UTC, datetime
from functools import partial
from typing import Any, Final

import pulumi
from lightkube.resources.networking_v1 import Ingress

from honeydue.application import database_runs, pre_deploy, rollout
from honeydue.application.ingress import TRAEFIK_SECONDS
from honeydue.application.rollout import After
from honeydue.clients import jobs, state
from honeydue.clients.cluster import Cluster
from honeydue.clients.kubernetes import name_in
from honeydue.clients.waiting import Report
from honeydue.config import middlewares, mode, sides
from honeydue.config.parsing import read_table
from honeydue.config.services import Service
from honeydue.errors import OpsError
from honeydue.release import begin, drift, pruning, smoke_test, store, succession
from honeydue.release.background import Background
from honeydue.release.history import History
from honeydue.release.plan import Plan
from honeydue.release.release import Release
from honeydue.release.resources import Resources

_WHOLE_RUN: Final = "run `pulumi up` without other options"
_INCOMPLETE: Final = "a resource has failed or was left out, so nothing in the cluster is changed"
_UNPREPARED: Final = (
    "no service is changed: this release needs its backup or its migration first, and a resource "
    "that they may need has failed or was left out"
)


class ReleaseRun:
    """One run of the program. Create it before the first resource.

    `parked`: the hosts that an old cluster still serves. `expected`: see drift.py.
    """

    _cluster: Cluster
    """Set by `enter_cluster`, on which every later step depends."""

    def __init__(self, plan: Plan, parked: Collection[str], expected: drift.Expected) -> None:
        self._plan = plan
        self._expected = expected
        self._is_preview = pulumi.runtime.is_dry_run()
        self._hosts = plan.release.hosts - {*parked}
        self._new_hosts = self._hosts - {record["name"] for record in state.of_type(":DnsRecord")}
        self._old_table = read_table(plan.settings.stack, plan.history.config)[0]
        self._drifts: list[drift.Drift] = []
        self._pending_migrations: list[Service] = []
        self._is_partial = False
        self._rollouts: dict[str, list[str]] = {}
        self._steps: list[asyncio.Future[Any]] = []
        has_a_way_back = plan.history.records and plan.is_an_attempt and not plan.rollback_to
        self._background = Background("ops rollback" if has_a_way_back else "ops status")

        begin.announce(plan)
        self._resources = Resources(begin.inspect_cluster(expected))
        failing = [] if self._is_preview else self._failing_urls()
        self._failing_before = plan.failing_before(failing)
        self._attempt = plan.attempt(failing)
        note = self._attempt.model_dump(by_alias=True, exclude_none=True)
        self._note = pulumi.Stash("attempt", input=note)

    def _failing_urls(self) -> list[str]:
        """Ask no new host, because a resolver would remember that it does not exist."""
        table = self._old_table or self._plan.settings.services
        return smoke_test.failing_urls(table, self._hosts - self._new_hosts)

    def _after(self, step: Coroutine[Any, Any, None], result: Any) -> Any:
        """Return an input that resolves to `result` when the step has ended."""
        if self._is_preview:
            step.close()
            return result
        self._steps.append(asyncio.ensure_future(step))
        return pulumi.Output.from_input(self._steps[-1]).apply(lambda _: result)

    def _step(self, work: Callable[[Report], None], after: After) -> pulumi.Input[pulumi.Resource]:
        """Do the work after these steps, unless this run leaves the release as it is."""

        async def run() -> None:
            await pulumi.Output.all(*after).future()
            if self._plan.is_an_attempt:
                await self._background.run(work)

        done: pulumi.Input[pulumi.Resource] = self._after(run(), after[-1])
        return done

    async def _is_targeted(self, resources: Sequence[pulumi.Resource]) -> bool:
        """Wait for these resources. Return True when this run leaves one of them out."""
        noted = await self._note.input.future() or {}
        is_noted = noted.get("number") == self._attempt.number
        return not (is_noted and await self._resources.are_applied(resources))

    # Before the first object in the cluster

    def enter_cluster(
        self, api: pulumi.Output[Cluster], nodes: pulumi.Input[Sequence[pulumi.Resource]]
    ) -> pulumi.Input[Sequence[pulumi.Resource]]:
        """Remember the infrastructure, and restore what was changed by hand. Return `nodes`."""
        at_vendors = self._resources.of("hcloud", "cloudflare")
        settings = store.as_secret(sides.infrastructure_of(self._plan.settings.config))

        async def wait_for_vendors() -> None:
            await self._note.urn.future()
            if not await self._resources.are_applied(at_vendors) and not self._plan.rollback_to:
                raise OpsError(_INCOMPLETE, _WHOLE_RUN)

        stash = pulumi.Stash("infrastructure", input=self._after(wait_for_vendors(), settings))

        async def enter() -> None:
            known: Any = await pulumi.Output.all(api, nodes, stash.urn).future()
            if not known:
                raise OpsError(_INCOMPLETE, _WHOLE_RUN)
            self._cluster = known[0]
            await self._background.run(partial(self._restore_objects, state.objects()))

        ready: pulumi.Input[Sequence[pulumi.Resource]] = self._after(enter(), nodes)
        return ready

    def _restore_objects(self, declared: list[dict[str, Any]], report: Report) -> None:
        if self._plan.changes_the_release and not self._plan.rollback_to:
            for name in self._plan.restarts:
                rollout.require_no_singleton_on_lost_node(self._cluster, name)
        self._drifts = drift.compare(self._cluster, declared, self._expected)
        for drifted in self._drifts:
            report(f"{drifted.name} is made as declared: {drifted}")
        drift.prepare(self._cluster, self._drifts)

    # Backup and migration

    def back_up(self, last: pulumi.Resource) -> pulumi.Input[pulumi.Resource]:
        """Take the backup, after all that is declared by now. Return `last`."""
        resources = self._resources.of("command", "kubernetes")
        steps = list(self._steps)

        async def run() -> None:
            await asyncio.gather(*steps)
            await last.urn.future()
            if not self._plan.is_an_attempt:
                return
            self._is_partial = await self._is_targeted(resources)
            if not self._is_partial:
                await self._restore_workloads(resources)
                await self._background.run(self._prepare_migrations)
            elif self._plan.takes_a_backup or self._plan.migrations:
                raise OpsError(_UNPREPARED, _WHOLE_RUN)

        done: pulumi.Input[pulumi.Resource] = self._after(run(), last)
        return done

    def _prepare_migrations(self, report: Report) -> None:
        plan = self._plan
        jobs.wait_for_pre_deploy(self._cluster, report)
        pending = [job for job in plan.migrations if not pre_deploy.is_done(self._cluster, job)]
        if plan.takes_a_backup and (pending or not plan.migrations):
            self._back_up(report)
        self._pending_migrations = pending

    def _back_up(self, report: Report) -> None:
        purpose = f"before {self._plan.release.commit or 'a release'}"
        try:
            database_runs.run(self._cluster, self._plan.settings, "backup", report, PURPOSE=purpose)
        except OpsError as error:
            raise OpsError(
                f"no service was changed, because the backup failed: {error.what}",
                f"{error.fix}\n       Without a backup: {mode.NO_BACKUP}=1 pulumi up; "
                "or: ops deploy --no-backup",
            ) from None

    def migrate(self, job: Service, after: After) -> pulumi.Input[pulumi.Resource]:
        """Run a `preDeploy`, if it is due."""

        def work(report: Report) -> None:
            if job in self._pending_migrations:
                pre_deploy.run(self._cluster, job, report)

        return self._step(work, after)

    # Rollout

    def make_room(self, row: Service, after: After) -> pulumi.Input[pulumi.Resource]:
        """Stop whatever does the work of this singleton or scheduled row under another name."""

        def work(report: Report) -> None:
            old = succession.predecessors(self._cluster, row, self._plan.settings.services)
            if old and self._is_partial:
                what = f"{row.name} may replace {old[0]}, which needs a run with every resource"
                raise OpsError(what, _WHOLE_RUN)
            succession.make_room(self._cluster, row, old, report)

        return self._step(work, after)

    def roll_out(self, name: str, deployment: pulumi.Resource) -> pulumi.Input[pulumi.Resource]:
        """Wait until the Deployment's new pods are available. Return it."""
        before = {name_in(item): item["metadata"] for item in state.of_type(":Deployment")}

        async def run() -> None:
            if await self._resources.are_applied([deployment]):
                is_drifted = any(drifted.name == name for drifted in self._drifts)
                await self._restore_workloads([deployment])
                old = {} if is_drifted else before.get(name, {})
                await self._background.run(partial(self._roll_out, name, old))

        done: pulumi.Input[pulumi.Resource] = self._after(run(), deployment)
        return done

    def _roll_out(self, name: str, old: Mapping[str, Any], report: Report) -> None:
        """Wait for it, unless it is as in its last good rollout. `old`: the state's metadata."""
        history = self._plan.history
        good = history.rollouts.get(name, [])
        live = rollout.observed(self._cluster, name, report)
        now = rollout.identity(live)
        declared = [old.get("uid"), old.get("annotations", {}).get(rollout.SPEC_HASH)]
        is_unchanged = now[:2] == good[:2] == declared
        if not is_unchanged or (history.is_unfinished and now != good):
            if self._plan.rollback_to:  # Users wait for these pods.
                rollout.start_all_pods(self._cluster, live)
            good = rollout.identity(rollout.wait(self._cluster, name, report))
        self._rollouts[name] = good

    async def _restore_workloads(self, resources: Sequence[Any]) -> None:
        """Restore those of them that were changed by hand, unless Pulumi has just updated them."""
        before = {entry["urn"]: entry["outputs"] for entry in state.resources()}
        for resource in resources:
            urn = await resource.urn.future()
            for drifted in [d for d in self._drifts if d.urn == urn and d.kind in drift.WORKLOADS]:
                self._drifts.remove(drifted)
                version = (await resource.metadata.future()).resource_version
                if version == before[urn]["metadata"]["resourceVersion"]:
                    await asyncio.to_thread(drift.restore, self._cluster, drifted)

    # Smoke test, record and pruning

    def finish(self, digests: Mapping[str, pulumi.Output[str]]) -> None:
        """Record the release when every resource and every check has passed. Call it last."""
        if self._is_preview:
            pulumi.Stash("releases", input=store.releases_input(self._plan.history))
            return
        history = asyncio.ensure_future(self._verify(digests))

        async def stored() -> dict[str, Any]:
            return store.releases_input(await history)

        stash = pulumi.Stash("releases", input=stored())
        pruned: Any = self._prune(history, stash)
        pulumi.Output.from_input(pruned)  # Pulumi waits for every output.

    async def _verify(self, digests: Mapping[str, pulumi.Output[str]]) -> History:
        plan = self._plan
        await asyncio.gather(*self._steps)
        if await self._is_targeted(self._resources.of("command", "kubernetes", "cloudflare")):
            pulumi.log.warn(
                "This run has left a resource out, so it is not tested and is not recorded."
            )
            return plan.history
        await self._restore_workloads(self._resources.of("kubernetes"))
        declared = await self._resources.object_names()
        await asyncio.to_thread(drift.delete_left_over, self._cluster, self._drifts, declared)
        old_routes = pruning.replaced_ingresses(state.objects(), declared, plan.settings)
        failing_urls = await self._smoke_test(old_routes)
        built = {key: str(await digest.future()) for key, digest in digests.items()}
        begun = {"attempt": self._attempt, "rollouts": self._rollouts}
        return plan.history.model_copy(update=begun).completed(
            Release.of(plan.settings, built),
            failing_urls=failing_urls,
            who=f"{getpass.getuser()}@{socket.gethostname()}",
            time=datetime.now(UTC).isoformat(timespec="seconds"),
        )

    async def _smoke_test(self, old_routes: list[str]) -> list[str]:
        """Return the URLs that fail through no fault of this run. Raises OpsError for others."""
        table = self._plan.settings.services
        for name in old_routes:  # Pulumi would delete them after the test, and only if it passes.
            await asyncio.to_thread(self._cluster.delete, Ingress, name)
        if old_routes or middlewares.chains(table) != middlewares.chains(self._old_table or table):
            await asyncio.sleep(TRAEFIK_SECONDS)  # The old routes would pass the test.

        def test(report: Report) -> list[str]:
            answers = smoke_test.run(table, self._hosts, self._new_hosts, report)
            for warning in smoke_test.judge(answers, self._failing_before):
                pulumi.log.warn(warning)
            return [answer.url for answer in answers if answer.wrong]

        return await self._background.run(test)

    async def _prune(self, verified: asyncio.Future[History], stash: pulumi.Stash) -> None:
        history = await verified
        stored = await stash.input.future() or {}
        if history.unverified:
            pulumi.log.warn("The release runs. The next `up` records it, if all its URLs answer.")
        if history is self._plan.history:  # The run was targeted.
            return
        declared = await self._resources.object_names()
        objects = [entry["outputs"] for entry in state.objects()]
        going = [item for item in objects if (item.get("kind"), name_in(item)) not in declared]
        await self._background.run(
            partial(succession.retire, self._cluster, going, self._old_table)
        )
        if stored.get("completedAttempt") == self._plan.history.completed_attempt:
            return
        if not history.unverified:
            pulumi.log.info(f"Production runs {history.records[0]}.")
        try:
            await asyncio.to_thread(pruning.prune_cluster, self._cluster, declared)
            if not self._plan.rollback_to:
                settings = self._plan.settings
                await asyncio.to_thread(pruning.prune_images, self._cluster, settings, history)
        except OpsError as error:
            pulumi.log.warn(f"{error.what}. The next release tries it again.")
