"""The steps of `pulumi up`, in the order of the methods below.

    start → build → backup → migration → canary → rollout → routes
          → smoke test → observation → record → prune

Each step returns an input that the following resources depend on. A step that raises stops the run
between two Pulumi operations, so none is left pending. A preview runs no step.

Neither does a run with `--target`, which changes only the infrastructure. In any other run, a
resource that Pulumi has skipped is an error.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from typing import Any

import pulumi
from lightkube.resources.networking_v1 import Ingress

from honeydue import suggest
from honeydue.application import database_runs, pre_deploy, rollout
from honeydue.application.ingress import TRAEFIK_SECONDS
from honeydue.application.rollout import After, Done
from honeydue.clients.kubernetes import jobs
from honeydue.clients.kubernetes.client import name_in
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import filled
from honeydue.clients.pulumi.internals import value_of
from honeydue.config import operation, release_settings
from honeydue.config.models import middlewares
from honeydue.config.models.services import Service
from honeydue.diagnostics.urls import UrlCheck
from honeydue.errors import OpsError, PlatformError, UnreachableError
from honeydue.local.waiting import Report
from honeydue.release.drift import detection, revert
from honeydue.release.history.history import Phase
from honeydue.release.planning.next_steps import Situation, next_steps, render_tracks
from honeydue.release.planning.summary import without_smoke_test
from honeydue.release.run import old_workloads, pruning
from honeydue.release.run.announcement import announce
from honeydue.release.run.background import Background
from honeydue.release.run.inputs import Inputs
from honeydue.release.run.inspection import (
    cluster_of,
    inspect_cluster,
    require_current_state,
    require_no_drift,
)
from honeydue.release.run.recorder import Recorder
from honeydue.release.run.replacement import ReplacementGuard
from honeydue.release.run.resources import Resources, SkippedError
from honeydue.release.verification import evidence, smoke_test
from honeydue.release.verification.observation import Verification


class ReleaseRun:
    """Coordinates the release steps of one Pulumi run. Create it before declaring any resource.

    Two arguments matter only during a move from an old cluster. `parked` lists the hostnames
    that the old cluster still serves, which the smoke test skips. `expected` adjusts each manifest
    before it is checked for drift.
    """

    # Both are set by `enter_cluster`, on which every later step depends.
    _cluster: Cluster
    _verification: Verification

    def __init__(
        self, inputs: Inputs, parked: Collection[str], expected: detection.Expected
    ) -> None:
        self._previous = previous = inputs.previous
        self._is_from_ops = inputs.is_from_ops
        self._inspection = inspect_cluster(
            previous, expected, inputs.inspection, ignores_lock=inputs.ignores_lock
        )
        history = inputs.plan.history.with_newest_in_cluster(self._inspection.newest_revision)
        self._plan = plan = replace(inputs.plan, history=history, drifts=self._inspection.drifts)
        self._expected = expected
        self._hosts = plan.release.hosts - set(parked)
        in_dns = {record["name"] for record in previous.of_type(":DnsRecord")}
        self._new_hosts = self._hosts - in_dns
        self._has_cluster = False
        self._built = plan
        """The plan with the digests of its images, after the build."""
        self._drifts: list[detection.Drift] = []
        """The drift that is still to be reverted."""
        self._generations: revert.Generations = {}
        self._rollouts: dict[str, list[str]] = {}

        announce(plan, with_dangers=not inputs.is_from_ops)
        self._has_dead_nodes = not all((self.node_readiness or {}).values())
        if (
            self._has_dead_nodes
            and plan.operation.action == "deploy"
            and (cluster := cluster_of(previous))
        ):
            rollout.require_replaceable(cluster, *plan.restarts)
        failing, logins = ([], []) if pulumi.runtime.is_dry_run() else self._measure_urls()
        self._required_logins = plan.required_logins(logins)
        self._failing_before = plan.failing_before(failing)
        self._resources = Resources(plan, previous)
        self._recorder = Recorder(plan, previous, failing)
        is_targeted = asyncio.ensure_future(self._recorder.start())
        self._steps = Background(is_targeted, self._record_failure)

    @property
    def node_readiness(self) -> Mapping[str, bool] | None:
        """Whether each node was Ready when this run began. None if that is unknown."""
        return self._inspection.node_readiness

    def _measure_urls(self) -> tuple[list[str], list[str]]:
        """Return the URLs that are already failing, and those that accept the login.

        Hosts that this deploy adds are skipped, because they may have no DNS record yet. A resolver
        would cache the failed lookup, which could make the smoke test fail later.
        """
        plan = self._plan
        services = plan.deployed_services or plan.settings.services
        hosts = self._hosts - self._new_hosts
        checks = smoke_test.checks(services, hosts, plan.settings.login_header)

        @cache
        def report(line: str) -> None:
            pulumi.log.info(f"before any change, {line}", ephemeral=True)

        if checks and plan.operation.action == "deploy":
            results = smoke_test.run(checks, report, has_dead_nodes=self._has_dead_nodes)
        else:
            results = smoke_test.sample_twice(checks)
        failing = sorted(result.url for result in results if result.error and result.connected)
        passed = {result.url for result in results if not (result.error or result.blocked)}
        return failing, [check.url for check in checks if check.logs_in and check.url in passed]

    def _checks(self, hosts: Collection[str]) -> list[UrlCheck]:
        settings = self._plan.settings
        return [
            replace(check, login_must_work=check.url in self._required_logins)
            for check in smoke_test.checks(settings.services, hosts, settings.login_header)
        ]

    # Start

    def start(self) -> pulumi.ResourceOptions:
        """Return options that make a provider wait until this run's revision is saved."""
        nothing: Sequence[pulumi.Resource] = []
        saved = self._steps.add("infrastructure", asyncio.sleep(0), nothing)
        return pulumi.ResourceOptions(depends_on=saved)

    def enter_cluster(
        self, api: pulumi.Output[Cluster], nodes: pulumi.Input[Sequence[pulumi.Resource]]
    ) -> pulumi.Input[Sequence[pulumi.Resource]]:
        """Prepare for changes inside the cluster, once the cloud infrastructure is up to date.

        This saves the infrastructure settings in Pulumi's state, and reverts the drift that would
        block the update. Return an input that resolves to `nodes` afterwards.
        """
        ReplacementGuard(api, self._previous, self._plan.drifts)
        at_vendors = self._resources.of("hcloud", "cloudflare")
        settings = json.dumps(
            release_settings.infrastructure_of(self._plan.settings.config), sort_keys=True
        )

        async def wait_for_vendors() -> None:
            if not self._plan.is_rollback:  # It excludes Hetzner's resources.
                await self._resources.require_applied(at_vendors)

        async def refuse_a_release() -> None:
            await value_of([resource.urn for resource in at_vendors])
            if self._plan.deploys:
                raise OpsError(
                    "--target cannot deploy the release in your settings, so the cluster and DNS "
                    "were not changed. Other targets, such as the firewall, were applied",
                    f"to deploy the release: {suggest.pulumi('up')}",
                )
            pulumi.log.warn("This run has --target, so it will verify nothing.")

        applied = pulumi.Output.secret(
            self._steps.add("infrastructure", wait_for_vendors(), settings)
        )
        stash = pulumi.Stash("infrastructure", input=applied)

        async def enter() -> None:
            if not (known := await value_of(pulumi.Output.all(api, nodes, stash.urn))):
                raise SkippedError("a key, an address or a server")
            self._cluster = known[0]
            paths = smoke_test.required_paths(self._checks(self._hosts - self._new_hosts))
            working = [check for check in paths if check.url not in self._failing_before]
            self._verification = Verification(self._cluster, self._plan, working)
            self._has_cluster = True
            if self._plan.reverts_drift:
                await self._steps.run(self._prepare_cluster)

        return self._steps.add("infrastructure", enter(), nodes, if_targeted=refuse_a_release)

    def _prepare_cluster(self, report: Report) -> None:
        plan = self._plan
        if not self._inspection.is_complete:
            require_current_state(self._cluster, plan.history)
            require_no_drift(self._cluster, self._previous, self._expected)
        revert.require_unchanged(self._cluster, self._inspection.generations)
        self._verification.start(report)
        self._drifts = revert.prepare(self._cluster, plan.drifts)
        self._generations = revert.generations(revert.workloads(self._cluster))

    async def _revert_drift(self, resources: Sequence[pulumi.Resource]) -> None:
        """Wait for these resources, and revert the drift of those that Pulumi did not update."""
        untouched = await self._resources.untouched(
            resources, {drift.urn for drift in self._drifts}
        )
        due = [drift for drift in self._drifts if drift.urn in untouched]
        self._drifts = [drift for drift in self._drifts if drift not in due]
        await asyncio.to_thread(revert.restore, self._cluster, due)

    # Build and backup

    def back_up(self, digests: Mapping[str, pulumi.Output[str]], last: pulumi.Resource) -> Done:
        """Back up the database if this deploy needs a backup.

        The backup waits for the image builds and for the Kubernetes resources declared so far.
        It also waits for the resource `last`. Return an input that resolves to that resource once
        the backup is done, for use in `depends_on`.
        """
        resources = self._resources.of("command", "kubernetes")
        earlier_steps = self._steps.scheduled()

        async def step() -> None:
            await asyncio.gather(*earlier_steps, value_of(last.urn))
            await self._resources.require_applied(resources)
            self._built = replace(self._plan, built=await value_of(digests))
            await self._revert_drift(resources)
            backup = ""
            if self._plan.deploys:
                backup = await self._steps.run(self._take_backup)
            migrations = tuple(job.service_name for job in self._built.migrations)
            await self._recorder.prepare(
                self._built.release,
                backup=backup,
                phase="migration" if migrations else "rollout",
                migrations=migrations,
                baseline=await asyncio.to_thread(self._verification.measure_baseline),
            )

        return self._steps.add("backup", step(), last)

    def _take_backup(self, report: Report) -> str:
        """Back up the database and return the backup's ID. Return "" if no backup is needed."""
        plan = self._plan
        jobs.wait_for_pre_deploy(self._cluster, report)
        if not plan.takes_a_backup:
            return ""
        purpose = f"before {self._recorder.history.revisions[-1]}"
        try:
            return database_runs.back_up(self._cluster, plan.settings, purpose, report)
        except OpsError as error:
            assert isinstance(plan.operation, operation.Deploy)  # A restore takes no backup.
            command = plan.operation.command or suggest.pulumi("up")
            raise PlatformError(
                f"no service was changed, because the backup failed: {error.what}",
                f"{error.fix or suggest.ops('status')}\n"
                "       The backup lets you restore data that this release damages. "
                f"Without a backup: {operation.NO_BACKUP}=1 {command}",
            ) from None

    # Migration

    def migrate(self, job: Service, after: After) -> Done:
        """Run a service's `preDeploy` job if its image, command or database has changed."""

        def work(report: Report) -> None:
            if job in self._plan.migrations and job in self._built.migrations:
                pre_deploy.run(self._cluster, job, report)

        return self._steps.add_blocking("migration", work, after)

    # Canary and rollout

    def is_urgent(self, name: str) -> bool:
        """Return True if this is a restore and the service has no available pod.

        Such a service is rolled out immediately, without waiting for other services.
        """
        return bool(self._plan.target) and name in self._inspection.unavailable

    def revision_annotation(
        self, name: str, spec_hash: pulumi.Input[str]
    ) -> Mapping[str, pulumi.Input[str]]:
        """Return the annotation that records which deploy last changed this Deployment's spec.

        Its value is a revision number from the release history.
        """
        old = rollout.declared_metadata(self._previous, name).get("annotations", {})
        if not self._plan.deploys:
            if rollout.CHANGED_BY in old:
                return {rollout.CHANGED_BY: old[rollout.CHANGED_BY]}
            return {}

        def number(new_hash: str) -> str:
            if new_hash == old.get(rollout.SPEC_HASH):
                return str(old.get(rollout.CHANGED_BY, 0))
            return str(self._plan.history.next_number)

        return {rollout.CHANGED_BY: pulumi.Output.from_input(spec_hash).apply(number)}

    def prepare_rollout(self, service: Service, after: After) -> Done:
        """Schedule the checks that run just before Pulumi updates a service's workload.

        They fail the deploy if the workload was changed manually since the deploy started.

        A scheduled or single-instance service must never run twice at once. If such a service may
        have been renamed, the workload with the old name is also stopped here.
        """

        def work(report: Report) -> None:
            own = {
                key: number for key, number in self._generations.items() if key[1] == service.name
            }
            revert.require_unchanged(self._cluster, own)
            if not self._plan.deploys or not (service.singleton or service.schedule):
                return
            old = old_workloads.predecessors(self._cluster, service, self._plan.settings.services)
            old_workloads.stop_predecessors(self._cluster, service, old, report)

        return self._steps.add_blocking("rollout", work, after)

    def roll_out(self, name: str, deployment: pulumi.Resource) -> Done:
        """Return an input that resolves to `deployment` once its new pods are available."""

        async def step() -> None:
            await self._resources.require_applied([deployment])
            is_reverted = any(drift.name == name for drift in self._drifts)
            await self._revert_drift([deployment])
            if is_reverted or all(drift.name != name for drift in self._plan.drifts):
                await self._steps.run(partial(self._roll_out, name, is_reverted))

        return self._steps.add("rollout", step(), deployment)

    def _roll_out(self, name: str, is_reverted: bool, report: Report) -> None:
        """Wait for the Deployment, unless it has not changed since its last verified rollout."""
        history = self._plan.history
        verified = history.rollouts.get(name, [])
        live = rollout.observed(self._cluster, name, report)
        now = rollout.identity(live)
        is_updated = now[:2] != rollout.declared_identity(self._previous, name)
        is_unverified = now != verified if history.unfinished_deploys else now[:2] != verified[:2]
        if is_updated or is_reverted or is_unverified:
            if self._plan.target:  # Users are waiting for these pods.
                rollout.start_all_pods(self._cluster, live)
            live = self._verification.roll_out(name, report)
            report(f"{name} is rolled out" if filled(live.spec).replicas else f"{name} is stopped")
            self._rollouts[name] = rollout.identity(live)
            self._recorder.note_live(rollout.live_revisions([live]))

    # Routes

    def route(self, ingress: pulumi.Resource) -> Done:
        """Return a Pulumi input that resolves to `ingress` once that Ingress is up to date.

        Any drift of the Ingress is reverted first. The input is used to order a host's Ingresses:
        the one for `/` waits for the one for `/api`, or it would briefly receive the requests for
        `/api`.
        """

        async def step() -> None:
            await value_of(ingress.urn)
            await self._revert_drift([ingress])

        return self._steps.add("rollout", step(), ingress)

    # Smoke test, observation, record and prune

    def finish(self) -> None:
        """Add the final step, which verifies the release, records it and prunes old releases.

        Call this after all resources are declared.
        """
        # The loop starts after the program's last line, which may be the operator's.
        asyncio.get_event_loop().call_soon(self._resources.warn_of_foreign)
        earlier_steps = self._steps.scheduled()

        async def step() -> None:
            await asyncio.gather(*earlier_steps)
            resources = self._resources.of("command", "kubernetes", "cloudflare")
            await self._resources.require_applied(resources)
            declared = await self._resources.object_names()
            await self._revert_drift(resources)
            await asyncio.to_thread(revert.delete_left_over, self._cluster, self._drifts, declared)
            self._recorder.note_live([self._plan.history.next_number])
            await self._remove_old_routes(declared)
            try:
                results = await self._steps.run(self._verify)
            except OpsError:
                if self._plan.target:  # Pulumi will not delete what the failed deploy has added.
                    await self._steps.run(partial(self._retire, declared))
                raise
            rollouts = self._plan.history.rollouts | self._rollouts
            await self._recorder.succeed(self._built.release, rollouts, **results)
            await self._steps.run(partial(self._prune, declared))
            if (failing := results["failing_services"]) and not self._is_from_ops:
                deployed = self._recorder.history.deployed
                raise OpsError(f"{deployed} is deployed, but requests to {failing[0]} still fail")

        self._steps.add("verification", step(), None)

    async def _remove_old_routes(self, declared: set[tuple[str, str]]) -> None:
        services = self._plan.settings.services
        old_routes = pruning.replaced_ingresses(
            self._previous.objects, declared, self._plan.settings
        )
        for name in old_routes:  # Pulumi would delete them after the test, and only if it passes.
            await asyncio.to_thread(self._cluster.delete, Ingress, name)
        old_chains = middlewares.chains(self._plan.deployed_services or services)
        if old_routes or middlewares.chains(services) != old_chains:
            await asyncio.sleep(TRAEFIK_SECONDS)  # The old routes would pass the test.

    def _verify(self, report: Report) -> dict[str, Any]:
        """Run the smoke test and the observation, and return the revision's results.

        Raises OpsError if this release has broken something.
        """
        plan, checks = self._built, self._checks(self._hosts)
        request = partial(smoke_test.run, checks, report, has_dead_nodes=self._has_dead_nodes)
        anyway = evidence.how_to_skip(plan)
        responses = request(new_hosts=self._new_hosts)
        notes = smoke_test.judge(responses, self._failing_before, anyway)
        verified = self._verification.finish(report)
        if plan.verify_seconds and any(check.is_required for check in checks):
            responses = request()  # now without old pods
            notes = smoke_test.judge(responses, self._failing_before, anyway)
        for note in notes:
            pulumi.log.warn(note)
        if caveat := without_smoke_test(plan):
            verified += f". Note: {caveat}"
        failing = smoke_test.failing_required(responses) & set(plan.affected_services)
        return {
            "verification": verified,
            "notes": tuple(notes),
            "failing_urls": tuple(response.url for response in responses if response.error),
            "failing_services": tuple(sorted(failing.union(self._verification.failing_services))),
        }

    async def _record_failure(self, error: OpsError, phase: Phase) -> OpsError:
        """Mark the revision `failed`, and save pod logs. Return the error with the next steps."""
        with suppress(Exception):  # Pulumi may be stopping. The revision then stays `pending`.
            reason = error.what.partition("\n")[0]
            await self._recorder.stop(
                reason, error.cause, phase=phase, failed_service=error.service
            )
        what = error.what
        if self._has_cluster:
            if file := await asyncio.to_thread(self._verification.save_evidence, what):
                what += f"\n  logs and events: {file}"
            await asyncio.to_thread(self._verification.wait_for_canaries)
        fix = "" if isinstance(error, UnreachableError) else error.fix  # The next step is a retry.
        if self._is_from_ops:  # It may roll back first.
            return OpsError(what, fix)
        plan = self._plan
        drifts = self._drifts if self._generations else plan.drifts
        history, settings = self._recorder.history, plan.settings
        situation = Situation(settings.stack, history, (), drifts, settings.config, plan.origin)
        return OpsError(what, render_tracks(next_steps(situation), fix) or suggest.ops("status"))

    def _retire(self, declared: set[tuple[str, str]], report: Report) -> None:
        objects = [entry["outputs"] for entry in self._previous.objects]
        removed = [item for item in objects if (item.get("kind"), name_in(item)) not in declared]
        old_workloads.retire(self._cluster, removed, self._plan.deployed_services, report)

    def _prune(self, declared: set[tuple[str, str]], report: Report) -> None:
        plan = self._plan
        history = self._recorder.history
        if plan.deploys:  # First, because the cleanup can fail.
            pulumi.log.info(
                f"Production runs {history.deployed}. {history.revisions[-1].verification}."
            )
        self._retire(declared, report)
        if not plan.deploys:
            return
        try:
            pruning.prune_cluster(self._cluster, declared)
            if not plan.is_rollback:
                pruning.prune_images(self._cluster, plan.settings, history)
        except OpsError as error:
            pulumi.log.warn(f"{error.what}. The next deploy will retry the cleanup.")
