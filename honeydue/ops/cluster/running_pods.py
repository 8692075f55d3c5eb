"""Chooses the pod spec that a one-off command copies: that of the service's serving pods.

Pulumi's state only has what was last declared, which after a failed deploy is the rejected release.
So the spec comes from the ReplicaSet whose pods serve. If none serves, as with a scheduled job or a
service that crashes, it is a spec of the release that should run.
"""

import copy
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from lightkube.resources.apps_v1 import Deployment, ReplicaSet
from lightkube.resources.batch_v1 import CronJob

from honeydue import suggest
from honeydue.clients.kubernetes.client import TAG_ANNOTATION, Manifest, name_in
from honeydue.clients.kubernetes.cluster import Cluster
from honeydue.clients.kubernetes.objects import replicas_of
from honeydue.clients.pulumi.state import State
from honeydue.config.models.services import PRE_DEPLOY
from honeydue.errors import OpsError
from honeydue.production.application.annotations import read_revision
from honeydue.release.drift.detection import WORKLOADS
from honeydue.release.history.history import History
from honeydue.release.history.release import Release
from honeydue.release.history.revision import Revision
from honeydue.release.planning.targets import should_run
from honeydue.release.report.next_steps import find_recovery_command
from honeydue.release.workloads import rollout
from honeydue.release.workloads.pod_sets import list_pod_sets


class Template(NamedTuple):
    """The pod spec of a Deployment, ReplicaSet or CronJob, and what its annotations say of it."""

    spec: Manifest
    revision: int
    """The number of the revision that last changed it, or 0 if that is not recorded."""
    declared_commit: str
    """`kubectl set image` leaves this as it is, so it may not be the image's commit."""

    @staticmethod
    def of(workload: Manifest) -> "Template":
        annotations = workload["metadata"].get("annotations") or {}
        return Template(
            spec=workload["spec"].get("jobTemplate", workload)["spec"]["template"]["spec"],
            revision=read_revision(annotations),
            declared_commit=annotations.get(TAG_ANNOTATION, ""),
        )

    @property
    def image(self) -> str:
        return str(self.spec["containers"][0]["image"])


class Choice(NamedTuple):
    template: Template
    doubt: str = ""
    """Why the operator must confirm this choice, if that is necessary."""


def declared_workloads(state: State) -> dict[str, Manifest]:
    """Return each service's Deployment or CronJob as it was last declared, by name."""
    workloads = {}
    for entry in state.objects:
        manifest = entry["inputs"]
        is_a_workload = manifest.get("kind") in WORKLOADS and "Workloads$" in entry["urn"]
        if is_a_workload and not name_in(manifest).endswith(PRE_DEPLOY):
            workloads[name_in(manifest)] = manifest
    return workloads


def choose(cluster: Cluster, history: History, declared: Manifest) -> Choice:
    """Return the template for a service, given its entry of `declared_workloads`.

    Raises OpsError if no pod serves, and no template of the release that should run is left.
    """
    service = name_in(declared)
    replica_sets = rollout.replica_sets(cluster, service)[::-1]
    if serving := _list_serving_templates(cluster.find(Deployment, service), replica_sets):
        return _choose_among_serving(history, service, serving)

    # The declared and the verified template precede the ReplicaSets, which include manual changes.
    workloads = [declared]
    if declared["kind"] == "CronJob" and (cron_job := cluster.find(CronJob, service)):
        workloads.insert(0, cron_job.to_dict())  # Its next run gets this, even if it was edited.
    is_unfinished = Template.of(declared).revision in [run.number for run in history.unfinished]
    if declared["kind"] == "Deployment" and is_unfinished and service in history.verified:
        workloads.append(history.verified[service])
    templates = [Template.of(workload) for workload in workloads]
    older = [Template.of(replica_set.to_dict()) for replica_set in replica_sets]

    wanted = should_run(history)
    if not wanted or service not in wanted.images:
        return Choice(templates[0], f"no deploy of {service} has succeeded")
    template = _template_of(wanted, history, service, templates, older)
    if history.with_newest_in_cluster(max(item.revision for item in [*templates, *older])).is_stale:
        return Choice(template, f"no pod of {service} serves, and Pulumi's state is stale")
    return Choice(template)


def describe(history: History, service: str, template: Template) -> str:
    """Return `commit 237c6b8`, or `image NAME` for one that no revision has built."""
    commits = [
        run.commits[service]
        for run in history.revisions
        if service in run.commits
        if template.image.endswith((f"@{run.images[service]}", f":{run.commits[service]}"))
    ]
    if template.declared_commit in commits:  # Several commits can build the same image.
        return f"commit {template.declared_commit}"
    return f"commit {commits[0]}" if commits else f"image {template.image}"


# While pods serve


def _list_serving_templates(
    live: Deployment | None, replica_sets: Iterable[ReplicaSet]
) -> list[Template]:
    """Return the template of each ReplicaSet that has a ready pod, other than a canary's."""
    if not live:
        return []
    return [
        Template.of(pods.replica_set.to_dict())
        for pods in list_pod_sets(live, replica_sets)
        if pods.ready and replicas_of(pods.replica_set) and not pods.is_canary
    ]


def _choose_among_serving(history: History, service: str, serving: Sequence[Template]) -> Choice:
    """Choose the newest serving template, preferring one that no unfinished deploy has brought.

    `serving` is sorted newest first.
    """
    verified = [
        template for template in serving if not _find_unfinished_deploy(history, service, template)
    ]
    chosen = (verified or serving)[0]
    # A restart also has two ReplicaSets, but they differ only in an annotation.
    if others := [template for template in serving if template.spec != chosen.spec]:
        names = list(
            dict.fromkeys(describe(history, service, template) for template in [chosen, *others])
        )
        difference = f": {' and '.join(names)}" if len(names) > 1 else " in their settings"
        return Choice(chosen, f"the serving pods of {service} differ{difference}")
    if failed := _find_failed_deploy(history, service, chosen):
        return Choice(chosen, f"{service} has kept the pods of {failed}, which has failed")
    return Choice(chosen)


def _find_unfinished_deploy(history: History, service: str, template: Template) -> Revision | None:
    """Return the unfinished run that brought these pods, unless they are those that should run."""
    run = next((run for run in history.unfinished if run.number == template.revision), None)
    if not run or run.source:  # A redeploy applies a release that has succeeded before.
        return None
    wanted = should_run(history)
    if wanted and _have_the_same_pods(*history.releases_of([run, wanted]), service=service):
        return None
    return run


def _find_failed_deploy(history: History, service: str, template: Template) -> Revision | None:
    """Return a deploy that has failed with these pods.

    The annotation names only the first attempt, because a retry does not change the Deployment.
    """
    first = _find_unfinished_deploy(history, service, template)
    if not first:
        return None
    for run in reversed(history.started):
        is_an_attempt = _have_the_same_pods(*history.releases_of([run, first]), service=service)
        if run.has_failed and run.number >= first.number and is_an_attempt:
            return run
    return None


def _have_the_same_pods(one: Release, other: Release, *, service: str) -> bool:
    """Return True if both releases have the service, and `one` would not replace its pods."""
    has_both = service in one.pods and service in other.pods
    return has_both and not one.replaces_pods_of(other, service)


# While none serves


def _template_of(
    wanted: Revision,
    history: History,
    service: str,
    current: Sequence[Template],
    older: Sequence[Template],
) -> Template:
    """Return a template with the image, variables and secrets of the revision `wanted`.

    `older` has the templates of the ReplicaSets. A CronJob keeps no earlier template, so one that
    differs only in its image gets the wanted image. Raises OpsError if there is none of either.
    """
    releases = {run.number: history.releases.get(run.release) for run in history.revisions}
    unfinished = {run.number for run in history.unfinished}
    candidates: list[tuple[Template, Release]] = []
    for template in current:  # Later deploys that have left it unchanged are not in its annotation.
        release = history.deployed_release
        if template.revision in unfinished:
            release = releases[template.revision]
        if release:
            candidates.append((template, release))
    for template in older:
        if release := releases.get(template.revision):
            candidates.append((template, release))

    target = history.release_of(wanted)
    for template, release in candidates:
        if _have_the_same_pods(release, target, service=service):
            return template
    for template, release in candidates:
        if release.pods.get(service) == target.pods[service]:
            return _with_the_image_of(target, service, template)
    what = f"{service} has no serving pod, and no longer has the settings of {wanted}"
    command = find_recovery_command(history)
    raise OpsError(what, f"first return to it: {command}" if command else suggest.ops("status"))


def _with_the_image_of(release: Release, service: str, template: Template) -> Template:
    image = release.images[service]
    if service in release.commits:  # Of a built image, the release has only the digest.
        image = f"{template.image.partition('@')[0]}@{image}"
    spec = copy.deepcopy(template.spec)
    spec["containers"][0]["image"] = image
    return template._replace(spec=spec, declared_commit=release.commits.get(service, ""))
