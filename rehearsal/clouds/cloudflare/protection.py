"""Access applications (/zones/<id>/access/apps) and rate limits (/zones/<id>/rulesets).

Access applications are stored but not enforced. The http_ratelimit phase has the Free plan's
limits: one rule that matches on the path and counts by IP over ten seconds
(developers.cloudflare.com/waf/rate-limiting-rules, "Availability").
"""

import re
import uuid
from typing import Any, Final, Literal, NotRequired, Unpack

from typing_extensions import TypedDict

from rehearsal.clouds.cloudflare.dialect import PAGES, page, success, timestamp
from rehearsal.clouds.cloudflare.zones import Record, register_get_and_delete, zone_of
from rehearsal.clouds.http import Call, Refusal, Reply, RestApi

APPS: Final = "/zones/<zone_id>/access/apps"
RULESETS: Final = "/zones/<zone_id>/rulesets"
PHASE: Final = "http_ratelimit"
FREE: Final = {"characteristics": ["cf.colo.id", "ip.src"], "period": 10, "mitigation_timeout": 10}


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


class Ruleset(TypedDict):
    name: str
    kind: str
    phase: str
    description: NotRequired[str]
    rules: NotRequired[list[dict[str, Any]]]


def declare(app: RestApi) -> None:
    _declare_rulesets(app)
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


def _declare_rulesets(app: RestApi) -> None:
    find = register_get_and_delete(
        app, "rulesets", RULESETS, 404, "10001", "could not find ruleset"
    )

    @app.route("POST", RULESETS)
    def create_ruleset(call: Call, **body: Unpack[Ruleset]) -> Reply:
        _reject_paid_features(body)
        if _entrypoint(call) is not None:
            message = f"exceeded maximum number of zone rulesets for phase {PHASE}"
            raise Refusal(400, "20217", message)
        record = _stamped(call, body) | {"id": uuid.uuid4().hex}
        call.state["rulesets"][record["id"]] = record
        return success(record)

    @app.route("GET", f"{RULESETS}/phases/<phase>/entrypoint")
    def get_entrypoint(call: Call) -> Reply:
        ruleset, phase = _entrypoint(call), call.matched["phase"]
        if ruleset is None or phase != PHASE:
            message = f"could not find entrypoint ruleset in the {phase} phase"
            raise Refusal(404, "10003", message)
        return success(ruleset)

    @app.route("PUT", f"{RULESETS}/<id>")
    def change_ruleset(call: Call, **body: Unpack[Ruleset]) -> Reply:
        _reject_paid_features(body)
        ruleset = find(call)
        ruleset.update(_stamped(call, body))
        return success(ruleset)


def _entrypoint(call: Call) -> Record | None:
    """Return the zone's rate limit ruleset, or None. The fake stores at most one ruleset."""
    zone_of(call)
    return next(iter(call.state["rulesets"].values()), None)


def _stamped(call: Call, ruleset: Ruleset) -> Record:
    stamp = {"version": "1", "last_updated": timestamp(call.now)}
    return {**ruleset, **stamp, "rules": [rule | stamp for rule in ruleset.get("rules", [])]}


def _reject_paid_features(ruleset: Ruleset) -> None:
    if (ruleset["kind"], ruleset["phase"]) != ("zone", PHASE):
        raise Refusal(400, "20119", f"the fake Cloudflare supports only the zone phase {PHASE}")
    rules = ruleset.get("rules", [])
    for rule in rules:
        unquoted = re.sub('"[^"]*"', "", rule["expression"])
        fields = set(re.findall(r"[a-z_]+(?:\.[a-z_]+)+", unquoted))
        free = all(rule["ratelimit"].get(name) == value for name, value in FREE.items())
        if len(rules) > 1 or not free or fields != {"http.request.uri.path"}:
            raise Refusal(403, "20120", "not entitled to use this in the phase http_ratelimit")
