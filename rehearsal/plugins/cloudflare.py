"""The `cloudflare` plugin: what production has at Cloudflare, through its official client.

What replaces follows terraform-provider-cloudflare, which the official plugin wraps. As with that
one, deleting a setting changes nothing in the zone, and what was deleted elsewhere cannot be
deleted until `pulumi refresh`.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar

import cloudflare
import httpx

from rehearsal.plugins.provider import (
    NotFoundError,
    Properties,
    Provider,
    Resource,
    Step,
)
from rehearsal.plugins.rest import camel, endpoint, snake


class CloudflareApi:
    def __init__(self, token: str) -> None:
        url = endpoint("CLOUDFLARE_BASE_URL")
        # A create whose answer is lost would be asked for again, also after Pulumi was killed.
        self._client = cloudflare.Cloudflare(api_token=token, base_url=url, max_retries=0)
        # This process has the environment of the shell that started the rehearsal, not Pulumi's.
        self._client.api_email = self._client.api_key = None

    def ask(self, method: str, path: str, body: Properties | None = None) -> Any:
        """The result of one request, in Pulumi's names."""
        given = {} if body is None else {"body": snake(body)}
        try:
            answer = getattr(self._client, method)(path, cast_to=httpx.Response, **given)
        except cloudflare.NotFoundError as error:
            raise NotFoundError(error) from None
        return camel(answer.json()["result"]) if answer.content else None


@dataclass(frozen=True)
class CloudflareObject(Resource):
    """What is made, changed and deleted. `path` is its collection in the API; the inputs that it
    names are no fields of the requests."""

    path: str

    def at(self, properties: Properties) -> str:
        return self.path.format(**properties)

    def body(self, inputs: Properties) -> Properties:
        return {name: inputs[name] for name in inputs if f"{{{name}}}" not in self.path}

    def create(self, api: CloudflareApi, step: Step) -> tuple[str, Properties]:
        record = api.ask("post", self.at(step.new), self.body(step.new))
        return record["id"], record | step.new

    def read(self, api: CloudflareApi, step: Step) -> Properties:
        record = dict(api.ask("get", f"{self.at(step.outputs)}/{step.id}"))
        for rule in record.get("rules", ()):  # Cloudflare's own additions are no change
            del rule["version"], rule["lastUpdated"]
        return record

    def update(self, api: CloudflareApi, step: Step) -> Properties:
        return (
            dict(api.ask("put", f"{self.at(step.new)}/{step.id}", self.body(step.new))) | step.new
        )

    def delete(self, api: CloudflareApi, step: Step) -> None:
        api.ask("delete", f"{self.at(step.outputs)}/{step.id}")


class Setting(CloudflareObject):
    """What every zone has: it is changed, and never made or deleted."""

    def create(self, api: CloudflareApi, step: Step) -> tuple[str, Properties]:
        record = api.ask("patch", self.at(step.new), self.body(step.new))
        return record["id"], record

    def read(self, api: CloudflareApi, step: Step) -> Properties:
        return dict(api.ask("get", self.at(step.outputs)))

    def update(self, api: CloudflareApi, step: Step) -> Properties:
        return self.create(api, step)[1]

    def delete(self, api: CloudflareApi, step: Step) -> None: ...


class CloudflareProvider(Provider):
    resources: ClassVar = {
        "DnsRecord": CloudflareObject(
            "/zones/{zoneId}/dns_records",
            changes={"name", "content", "proxied", "ttl", "comment"},
            replaces={"zoneId", "type"},
        ),
        "ZoneSetting": Setting(
            "/zones/{zoneId}/settings/{settingId}",
            changes={"value"},
            replaces={"zoneId", "settingId"},
        ),
        "OriginCaCertificate": CloudflareObject(
            "/certificates",
            replaces={"csr", "hostnames", "requestType", "requestedValidity"},
            outputs={"certificate"},
        ),
        "ZeroTrustAccessApplication": CloudflareObject(
            "/zones/{zoneId}/access/apps",
            changes={"name", "domain", "policies"},
            replaces={"zoneId", "type"},
        ),
        "Ruleset": CloudflareObject(
            "/zones/{zoneId}/rulesets",
            changes={"name", "rules"},
            replaces={"zoneId", "kind", "phase"},
        ),
    }

    def __init__(self, inputs: Properties) -> None:
        self.api = CloudflareApi(inputs["apiToken"])

    def invoke(self, token: str, args: Mapping[str, Any]) -> Properties:
        """Only earlier versions of the program ask this, in the test of an upgrade."""
        if token != "cloudflare:index/getIpRanges:getIpRanges":
            return super().invoke(token, args)
        return dict(self.api.ask("get", "/ips"))
