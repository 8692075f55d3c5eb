"""Access applications (/zones/<id>/access/apps). They are stored, but not enforced."""

import uuid
from typing import Any, Final, Literal, NotRequired, Unpack

from typing_extensions import TypedDict

from rehearsal.clouds.cloudflare.dialect import PAGES, page, success
from rehearsal.clouds.cloudflare.zones import Record, register_get_and_delete, zone_of
from rehearsal.clouds.http import Call, Refusal, Reply, RestApi

APPS: Final = "/zones/<zone_id>/access/apps"


class Policy(TypedDict):
    name: str
    decision: str
    precedence: NotRequired[int | float]
    include: list[dict[Literal["ip", "email"], dict[str, Any]]]


class AccessApplication(TypedDict):
    """The request body that creates or updates a Cloudflare Access application.

    The Pulumi provider sends the last five fields even if the program does not set them (modifyPlan
    in terraform-provider-cloudflare), so the fake API must accept them.
    """

    name: NotRequired[str]
    domain: str
    type: str
    policies: NotRequired[list[Policy]]
    app_launcher_visible: NotRequired[bool]
    http_only_cookie_attribute: NotRequired[bool]
    session_duration: NotRequired[str]
    self_hosted_domains: NotRequired[list[str]]
    destinations: NotRequired[list[dict[Literal["type", "uri"], str]]]


def declare(app: RestApi) -> None:
    missing = (404, "11021", "access.api.error.unknown_application")
    find = register_get_and_delete(app, "access_apps", APPS, *missing)

    @app.route("POST", APPS)
    def create_app(call: Call, **body: Unpack[AccessApplication]) -> Reply:
        zone_of(call)
        applications = call.state["access_apps"]
        if any(existing["domain"] == body["domain"] for existing in applications.values()):
            raise Refusal(409, "11010", "access.api.error.application_already_exists")
        id_ = str(uuid.uuid4())
        applications[id_] = {"id": id_, "aud": uuid.uuid4().hex, **_with_destinations(body)}
        return success(applications[id_], 201)

    @app.route("GET", APPS, query={"domain", *PAGES})
    def list_apps(call: Call) -> Reply:
        zone_of(call)
        applications, domain = call.state["access_apps"].values(), call.args.get("domain", "")
        return page(call, [existing for existing in applications if domain in existing["domain"]])

    @app.route("PUT", f"{APPS}/<id>")
    def change_app(call: Call, **body: Unpack[AccessApplication]) -> Reply:
        record = find(call)
        record.update(_with_destinations(body))
        return success(record)


def _with_destinations(body: AccessApplication) -> Record:
    """Return the Access application with `self_hosted_domains` and `destinations` filled in.

    Cloudflare repeats the application's domain in both fields.
    """
    domain = body["domain"]
    places = [{"type": "public", "uri": domain}]
    return {**body, "self_hosted_domains": [domain], "destinations": places}
