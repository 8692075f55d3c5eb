"""The rows of the table: a Deployment or a CronJob each, and a Service for those with a port."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import pulumi
from pulumi_kubernetes.apps import v1 as apps
from pulumi_kubernetes.batch import v1 as batch
from pulumi_kubernetes.core import v1 as core
from pulumi_kubernetes.meta.v1 import ObjectMetaArgsDict
from pulumi_kubernetes.rbac import v1 as rbac

from honeydue.application.configuration import Configuration
from honeydue.application.pods import pod_spec
from honeydue.application.rollout import SKIP_AWAIT, Steps, workload_annotations
from honeydue.clients.kubernetes import NAME, TAG_ANNOTATION
from honeydue.config import services
from honeydue.config.services import Service
from honeydue.config.settings import Settings
from honeydue.config.timeouts import rollout_seconds
from honeydue.kubernetes.manifests import labels, metadata, strategy
from honeydue.kubernetes.namespace import Namespace

After = Sequence[pulumi.Input[pulumi.Resource]]


@dataclass(frozen=True, kw_only=True)
class WorkloadsArgs:
    namespace: Namespace
    settings: Settings
    images: Mapping[str, pulumi.Output[str]]
    """Built row → its image, by digest."""
    configuration: Configuration
    stopped: Sequence[str]
    """The rows that get no pods for now."""
    steps: Steps
    after: After
    """What must work before the first pod starts."""


class Workloads(pulumi.ComponentResource):
    """First every `preDeploy`, then the primary, and the others when that is healthy. So a release
    that fails early leaves the rest as it is."""

    services: dict[str, core.Service]
    """Row → its Service, which exists once the row's pods are ready."""

    def __init__(
        self, name: str, args: WorkloadsArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("honeydue:kubernetes:Workloads", name, None, opts)
        self._name, self._args, self.services = name, args, {}
        settings = args.settings
        # As a whole, since pull secret and PriorityClass are used by name only.
        before: list[pulumi.Input[pulumi.Resource]] = [
            args.namespace,
            args.configuration,
            *args.after,
        ]
        for service in settings.services.values():
            before += self._grant_pod_access(service) if service.reads_pods else ()
        for job in services.pre_deploy_jobs(settings.services):
            self._cron_job(job, before)
        options = pulumi.ResourceOptions(parent=self, depends_on=list(before))
        ready = pulumi.ComponentResource("honeydue:kubernetes:Prerequisites", name, None, options)
        before.append(args.steps.migrate(ready))
        for service in settings.services.values():
            if service.schedule:
                self._cron_job(service, before)
                continue
            deployment = args.steps.roll_out(service.name, self._deployment(service, before))
            if service.port:
                self.services[service.name] = self._service(service, deployment)
            if service.primary:
                before.append(deployment)
        self.register_outputs({})

    def _options(self, after: After) -> pulumi.ResourceOptions:
        return pulumi.ResourceOptions(
            parent=self,
            depends_on=list(after),
            # Dies with the namespace; a destroy, or a rebuild, need not reach for it first.
            deleted_with=self._args.namespace.resource,
        )

    def _image(self, service: Service) -> pulumi.Input[str]:
        return service.image or self._args.images[service.image_row]

    def _pod(self, service: Service) -> core.PodTemplateSpecArgsDict:
        spec = pod_spec(service, self._image(service), self._args.configuration.of(service))
        return {"metadata": {"labels": labels(service.name)}, "spec": spec}

    def _metadata(self, service: Service, spec: Mapping[str, Any]) -> ObjectMetaArgsDict:
        # `kubectl rollout history` lists the change cause beside each revision.
        annotations = workload_annotations(spec)
        annotations["kubernetes.io/change-cause"] = self._image(service)
        if build := self._args.settings.builds.get(service.image_row):
            annotations[TAG_ANNOTATION] = str(build.commit)
        about = metadata(service.name, self._args.namespace.namespace, service.name)
        return {**about, "annotations": annotations}

    def _replicas(self, service: Service) -> int:
        return 0 if service.name in self._args.stopped else service.replicas

    def _deployment(self, service: Service, after: After) -> apps.Deployment:
        spec: apps.DeploymentSpecArgsDict = {
            "replicas": self._replicas(service),
            "revision_history_limit": 10,
            "progress_deadline_seconds": rollout_seconds(service.start_seconds),
            # Without a port nothing can be probed. This keeps a pod that crashes at its start
            # from counting as a finished rollout.
            "min_ready_seconds": 5 if service.port else 10,
            "selector": {"match_labels": {NAME: service.name}},
            "strategy": strategy(singleton=service.singleton),
            "template": self._pod(service),
        }
        return apps.Deployment(
            f"{self._name}-{service.name}",
            metadata=self._metadata(service, spec),
            spec=spec,
            opts=self._options(after),
        )

    def _service(self, service: Service, deployment: pulumi.Input[pulumi.Resource]) -> core.Service:
        about = metadata(service.name, self._args.namespace.namespace, service.name)
        about["annotations"] = SKIP_AWAIT
        ports = {"http": 80}
        is_called = any(service.name in row.calls for row in self._args.settings.services.values())
        if is_called and service.port and service.port != 80:  # `http://api:8000` works, too.
            ports["own"] = service.port
        return core.Service(
            f"{self._name}-{service.name}-service",
            metadata=about,
            spec={
                "type": "ClusterIP",
                "selector": {NAME: service.name},
                "ports": [
                    {"name": name, "port": port, "target_port": "http", "protocol": "TCP"}
                    for name, port in ports.items()
                ],
            },
            opts=self._options([deployment]),
        )

    def _cron_job(self, service: Service, after: After) -> None:
        """That of a `preDeploy` is suspended. It only holds the template of its Jobs."""
        pod = self._pod(service)
        batch.CronJob(
            f"{self._name}-{service.name}",
            metadata=self._metadata(service, pod),
            spec={
                "schedule": service.schedule or "0 0 1 1 *",
                "time_zone": "Etc/UTC",
                "concurrency_policy": "Forbid",
                "suspend": not service.schedule or service.name in self._args.stopped,
                "job_template": {
                    "metadata": {"labels": labels(service.name)},
                    # Nobody knows whether the command may run twice. The schedule tries again.
                    "spec": {"backoff_limit": 0, "template": pod},
                },
            },
            opts=self._options(after),
        )

    def _grant_pod_access(self, service: Service) -> list[pulumi.Resource]:
        """A ServiceAccount that may list this namespace's pods and read their logs."""
        name, namespace = f"{service.name}-reads-pods", self._args.namespace.namespace
        about, options = metadata(name, namespace, service.name), self._options([])
        role = rbac.Role(
            f"{self._name}-{name}",
            metadata=about,
            rules=[
                {"api_groups": [""], "resources": ["pods"], "verbs": ["get", "list", "watch"]},
                {"api_groups": [""], "resources": ["pods/log"], "verbs": ["get"]},
            ],
            opts=options,
        )
        binding = rbac.RoleBinding(
            f"{self._name}-{name}",
            metadata=about,
            role_ref={"api_group": "rbac.authorization.k8s.io", "kind": "Role", "name": name},
            subjects=[{"kind": "ServiceAccount", "name": name, "namespace": namespace}],
            opts=options,
        )
        account = core.ServiceAccount(f"{self._name}-{name}", metadata=about, opts=options)
        return [role, binding, account]
