"""Which images may run in the cluster, as CEL that every API server evaluates itself: plain data.

The last check (docs/decisions.md): whoever asks, what runs is from our registry and named by
digest, or stands in the table of services, or is Redis, or saves the database.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import Any, Final

from honeydue.config.versions import DATABASE_IMAGES, REDIS_IMAGE
from honeydue.kubernetes.manifests import labels

Manifest = dict[str, Any]

NAME: Final = "honeydue-images-pods"
# What has pods in it, too: so `kubectl set image` is refused at once, and not as a rollout that is
# stuck for ten minutes. `kubectl debug` adds ephemeral containers.
RESOURCES: Final = {
    "": ["pods", "pods/ephemeralcontainers", "replicationcontrollers"],
    "apps": ["daemonsets", "deployments", "replicasets", "statefulsets"],
    "batch": ["cronjobs", "jobs"],
}


def binding() -> Manifest:
    """Puts the policy into force."""
    return {
        "metadata": {"name": NAME, "labels": labels("admission")},
        "spec": {"policyName": NAME, "validationActions": ["Deny"]},
    }


def policy(images: str, foreign: Sequence[str] = ()) -> Manifest:
    """`images`: what the names of our own begin with, or "". `foreign`: exact names."""
    ours = json.dumps(f"^{re.escape(images)}-[a-z0-9._-]+@sha256:[a-f0-9]{{64}}$")
    others = json.dumps([REDIS_IMAGE, *DATABASE_IMAGES.values(), *foreign])
    wanted = f"only {images}-<service>@sha256:… run in this cluster: push it there, and name it so"
    if not images:
        ours = '"^$"'
        wanted = "only the images of honeydue:services run in this cluster"
    return {
        "metadata": {"name": NAME, "labels": labels("admission")},
        "spec": {
            # Also when the expressions fail: evaluated in the API server's own process, they
            # cannot be unreachable, so this cannot deadlock a cold start as a webhook does.
            "failurePolicy": "Fail",
            # With everything that the API server would fill in: this field is owned as a whole,
            # so a policy that is taken over (state lost, snapshot restored) would conflict.
            "matchConstraints": {
                "matchPolicy": "Equivalent",
                # There K3s runs its own images, and a newer K3s may bring others.
                "namespaceSelector": {
                    "matchExpressions": [
                        {
                            "key": "kubernetes.io/metadata.name",
                            "operator": "NotIn",
                            "values": ["kube-system"],
                        }
                    ]
                },
                "objectSelector": {},
                "resourceRules": [
                    {
                        "apiGroups": [group],
                        "apiVersions": ["v1"],
                        "resources": resources,
                        "operations": ["CREATE", "UPDATE"],
                        "scope": "*",
                    }
                    for group, resources in RESOURCES.items()
                ],
            },
            "matchConditions": [
                {
                    # Pulumi previews by dry-run. When the registry changes, today's policy would
                    # refuse the next release there, and no `up` would ever get beyond its preview.
                    "name": "not-a-dry-run",
                    "expression": "!request.?dryRun.orValue(false)",
                },
                {
                    # What they make repeats a template that was admitted, or is older than the
                    # policy. When a node is lost they create the running release's pods again, and
                    # that must work even while `up` has changed the policy but not the release.
                    "name": "not-made-by-kubernetes-own-controllers",
                    "expression": "!request.userInfo.username.matches("
                    '"^system:serviceaccount:kube-system:[a-z-]+-controller$")',
                },
            ],
            "variables": [
                {"name": "images", "expression": _images("object")},
                {
                    # What was there before the change stays allowed: a Deployment that is older
                    # than the policy can be scaled, and a pod lose its finalizers.
                    "name": "before",
                    "expression": f'request.operation == "UPDATE" ? {_images("oldObject")} : []',
                },
                {
                    "name": "refused",
                    "expression": "variables.images.filter("
                    f"i, !(i in variables.before || i in {others} || i.matches({ours})))",
                },
            ],
            "validations": [
                {
                    "expression": "size(variables.refused) == 0",
                    "messageExpression": '"image " + variables.refused[0] + " is refused: " + '
                    + json.dumps(wanted, ensure_ascii=False),
                    "message": f"an image is refused: {wanted}",  # when the other gets too long
                    # As RBAC and Pod Security answer; without it "Invalid" would make a refusal
                    # look like a mistake in the manifest.
                    "reason": "Forbidden",
                }
            ],
        },
    }


def _images(what: str) -> str:
    """Every image that is pulled for it. Each kind has the pod's spec in one of three places."""
    spec = f"dyn({what}).spec"
    places = (f"{spec}.?jobTemplate.spec.template.spec", f"{spec}.?template.spec")
    pod = f"{places[0]}.orValue({places[1]}.orValue({spec}))"
    containers = " + ".join(
        f"{pod}.?{field}.orValue([]).map(c, c.?image.orValue(''))"
        for field in ("containers", "initContainers", "ephemeralContainers")
    )
    # Volumes of type `image` mount what somebody else has built.
    volumes = f"{pod}.?volumes.orValue([]).filter(v, has(v.image)).map(v, v.image.?reference"
    return f"{containers} + {volumes}.orValue(''))"
