"""Config changes in a full rehearsal, applied with `pulumi up`."""

from __future__ import annotations

import pytest

from tests.support.actions import SET
from tests.support.operator import Operator

pytestmark = [pytest.mark.cluster, pytest.mark.long]


def test_a_new_token_overwrites_a_manually_edited_secret(operator: Operator) -> None:
    create = (
        "create secret docker-registry gitea-credentials --docker-username=a --docker-password=b"
    )
    manual = f"kubectl -n honeydue {create} --dry-run=client -o yaml | kubectl apply -f -"
    operator.must("sh", "-c", manual)
    operator.must(*SET, "--secret", "docker:registryAuth[0].password", typed="a-newer-token")
    operator.up()
    operator.must("pulumi", "preview", "--refresh", "--expect-no-changes")
