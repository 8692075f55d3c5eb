"""What a production can lose."""

from tests.support.fake_production import FakeProduction


def lose_the_state(prod: FakeProduction) -> None:
    prod.pulumi.declared = [
        entry | {"outputs": {}}
        for entry in prod.clouds.resources
        if "hcloud" in entry["type"] or not entry["custom"]
    ]
    prod.pulumi.resources = []
