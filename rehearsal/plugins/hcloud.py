"""The fake `hcloud` provider, built on Hetzner's official API client.

Requests, their order and replacement rules follow terraform-provider-hcloud, which the official
provider wraps. As there, a create whose response is lost leaves nothing in the state, deleting an
externally removed server fails until `pulumi refresh`, and delete protection is never lifted
automatically.
"""

from dataclasses import dataclass
from ipaddress import ip_network
from typing import Any, ClassVar

from hcloud import APIException, Client
from hcloud.actions import BoundAction

from rehearsal.plugins.provider import (
    NotFoundError,
    PartialCreateError,
    Properties,
    Provider,
    ProviderError,
    Resource,
    Step,
)
from rehearsal.plugins.rest import camel, endpoint, snake

Record = dict[str, Any]


class HetznerApi:
    def __init__(self, token: str) -> None:
        url = endpoint("HCLOUD_ENDPOINT")
        self._client = Client(token, url, timeout=60, poll_interval=0.2)

    def request(self, method: str, path: str, body: Record | None = None) -> Record:
        try:
            return self._client.request(method, path, json=body)
        except APIException as error:
            if error.code == "not_found":
                raise NotFoundError(error) from None
            raise

    def act(self, path: str, action: str, body: Record | None = None) -> None:
        self.wait(self.request("POST", f"{path}/actions/{action}", body))

    def wait(self, response: Record) -> None:
        """Wait for all actions (asynchronous operations) in a Hetzner API response to finish."""
        started = (
            response.get("action"),
            *response.get("actions", ()),
            *response.get("next_actions", ()),
        )
        for action in started:
            if action:
                BoundAction(self._client.actions, action).wait_until_finished()


@dataclass(frozen=True)
class HetznerObject(Resource):
    """A Pulumi resource type managed through a Hetzner REST collection, such as `servers`."""

    path: str

    def body(self, inputs: Properties) -> Record:
        """Return the body of the create request."""
        fields = {name: inputs[name] for name in inputs if not name.endswith("Protection")}
        return dict(snake(fields))

    def finish(self, api: HetznerApi, at: str, old: Properties, new: Properties) -> None:
        """Apply the inputs that need a separate Hetzner action, such as delete protection.

        `at` is the resource's API path. `old` and `new` are its previous and desired inputs, and
        `old` is empty for a resource that was just created.
        """
        guards = [name for name in self.changes if name.endswith("Protection")]
        if any(bool(old.get(name)) != bool(new.get(name)) for name in guards):
            body = {name.removesuffix("Protection"): bool(new.get(name)) for name in guards}
            api.act(at, "change_protection", body)

    def properties(self, record: Record) -> Properties:
        """Convert an API object to Pulumi properties."""
        named = {"location", "server_type", "image"} & record.keys()
        names = {name: record[name]["name"] for name in named}
        guards = {f"{what}_protection": on for what, on in record.get("protection", {}).items()}
        return dict(camel(record | names | guards))

    def create(self, api: HetznerApi, step: Step) -> tuple[str, Properties]:
        response = api.request("POST", f"/{self.path}", self.body(step.new))
        id_ = str(response[self.path[:-1]]["id"])
        try:
            api.wait(response)
            self.finish(api, f"/{self.path}/{id_}", {}, step.new)
            return id_, self._get(api, id_)
        except Exception as error:
            raise PartialCreateError(error, id_, step.new) from None

    def _get(self, api: HetznerApi, id_: str) -> Properties:
        return self.properties(api.request("GET", f"/{self.path}/{id_}")[self.path[:-1]])

    def read(self, api: HetznerApi, step: Step) -> Properties:
        return self._get(api, step.id)

    def update(self, api: HetznerApi, step: Step) -> Properties:
        at = f"/{self.path}/{step.id}"
        fields = {"name", "labels", "autoDelete"}.intersection(step.changed)
        if fields:
            api.request("PUT", at, snake({name: step.new.get(name) for name in fields}))
        self.finish(api, at, step.old, step.new)
        return self._get(api, step.id)

    def delete(self, api: HetznerApi, step: Step) -> None:
        try:
            api.wait(api.request("DELETE", f"/{self.path}/{step.id}"))
        except NotFoundError:
            if self.path == "servers":
                raise


class PrimaryIp(HetznerObject):
    def properties(self, record: Record) -> Properties:
        address = ip_network(record["ip"])[0]  # an IPv6 one is a whole network
        return super().properties(record) | {"ipAddress": str(address)}


class Firewall(HetznerObject):
    def finish(self, api: HetznerApi, at: str, old: Properties, new: Properties) -> None:
        if old and old["rules"] != new["rules"]:
            api.act(at, "set_rules", {"rules": snake(new["rules"])})

    def properties(self, record: Record) -> Properties:
        properties = super().properties(record)
        rules = [{name: rule[name] for name in rule if rule[name]} for rule in properties["rules"]]
        return properties | {"rules": rules}


class Server(HetznerObject):
    def body(self, inputs: Properties) -> Record:
        fields = ("name", "serverType", "image", "location", "labels", "sshKeys", "userData")
        (public,) = inputs["publicNets"]
        return super().body({name: inputs[name] for name in fields}) | {
            "firewalls": [{"firewall": id_} for id_ in inputs["firewallIds"]],
            "placement_group": inputs["placementGroupId"],
            "public_net": {
                "enable_ipv4": public["ipv4Enabled"],
                "enable_ipv6": public["ipv6Enabled"],
                "ipv4": public["ipv4"],
                "ipv6": public["ipv6"],
            },
        }

    def finish(self, api: HetznerApi, at: str, old: Properties, new: Properties) -> None:
        for name in ("serverType", "firewallIds", "publicNets", "placementGroupId"):
            if old and old[name] != new[name]:
                raise ProviderError(
                    f"the rehearsal's fake provider cannot change a server's {name}"
                )
        # The private network is attached after the server has booted with its public addresses.
        for network in new["networks"]:
            if network not in old.get("networks", []):
                place = {"ip": network["ip"], "alias_ips": network["aliasIps"]}
                api.act(at, "attach_to_network", {"network": network["networkId"], **place})
        super().finish(api, at, old, new)

    def properties(self, record: Record) -> Properties:
        public, group = record["public_net"], record["placement_group"]
        return super().properties(record) | {
            "firewallIds": [firewall["id"] for firewall in public["firewalls"]],
            "placementGroupId": group["id"] if group else None,
            "networks": [
                {
                    "networkId": attachment["network"],
                    "ip": attachment["ip"],
                    "aliasIps": attachment["alias_ips"],
                }
                for attachment in record["private_net"]
            ],
        }


class Subnet(Resource):
    """A network's subnet; its id is `<network id>-<ip range>`."""

    def create(self, api: HetznerApi, step: Step) -> tuple[str, Properties]:
        network, fields = step.new["networkId"], ("type", "ipRange", "networkZone")
        body = snake({name: step.new[name] for name in fields})
        api.act(f"/networks/{network}", "add_subnet", body)
        return f"{network}-{body['ip_range']}", {}

    def read(self, api: HetznerApi, step: Step) -> Properties:
        network, _, ip_range = step.id.partition("-")
        subnets = api.request("GET", f"/networks/{network}")["network"]["subnets"]
        if ip_range not in {subnet["ip_range"] for subnet in subnets}:
            raise NotFoundError(f"network {network} has no subnet {ip_range}")
        return step.outputs

    def delete(self, api: HetznerApi, step: Step) -> None:
        network, _, ip_range = step.id.partition("-")
        api.act(f"/networks/{network}", "delete_subnet", {"ip_range": ip_range})


class HcloudProvider(Provider):
    resources: ClassVar = {
        "Network": HetznerObject(
            "networks",
            changes={"name", "labels", "deleteProtection"},
            replaces={"ipRange"},
            deletes_first=True,
        ),
        "NetworkSubnet": Subnet(replaces={"networkId", "type", "networkZone", "ipRange"}),
        "PlacementGroup": HetznerObject(
            "placement_groups", changes={"name", "labels"}, replaces={"type"}, deletes_first=True
        ),
        "SshKey": HetznerObject("ssh_keys", changes={"name", "labels"}, replaces={"publicKey"}),
        "PrimaryIp": PrimaryIp(
            "primary_ips",
            changes={"name", "labels", "autoDelete", "deleteProtection"},
            replaces={"type", "location"},
            outputs={"ipAddress"},
        ),
        "Firewall": Firewall("firewalls", changes={"name", "labels", "rules"}),
        "Server": Server(
            "servers",
            changes={
                *("name", "labels", "serverType", "networks"),
                *("deleteProtection", "rebuildProtection"),
                "shutdownBeforeDeletion",
                *("firewallIds", "publicNets", "placementGroupId"),
            },
            replaces={"image", "location", "userData", "sshKeys"},
            deletes_first=True,
        ),
    }

    def __init__(self, inputs: Properties) -> None:
        self.api = HetznerApi(inputs["token"])
