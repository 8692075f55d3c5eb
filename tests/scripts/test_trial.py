"""What `make trial` refuses, deletes and leaves alone. tests/e2e/test_trial.py runs its steps.

Production shares the zone in every test. `pulumi` and `ops` are scripts that only log their calls.
"""

from __future__ import annotations

import json
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

import httpx
import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from werkzeug.wrappers import Request, Response

from honeydue.config.changes import value
from scripts import trial
from tests.support import sample
from tests.support.fake_production import (
    CLOUDFLARE,
    CONFIG,
    HETZNER,
    RECORD,
    SECRETS,
    SERVER,
    FakeClouds,
    FakeProduction,
)
from tests.support.fake_pulumi import read_config, resource, secure, with_settings
from tests.support.shipped import TRIAL

HOST: Final = "honeydue-trial.myhoneydue.com"
NODES: Final = ["honeydue-trial-1", "honeydue-trial-2", "honeydue-trial-3"]
LABELS: Final = {"cluster": "honeydue-trial", "stack": "trial", "managed-by": "pulumi"}
KINDS: Final = ("servers", "primary_ips", "firewalls", "networks", "placement_groups", "ssh_keys")
TOKENS: Final = ("honeydue:hcloudToken", "honeydue:cloudflareToken")
PRICE: Final = "The new servers will cost EUR 26.97 a month"
PULUMI: Final = """echo "pulumi $*" >> calls
case $1 in
  preview) echo "{preview}";;
  up) {up};;
esac"""
PREVIEW: Final = f"""\
 +  pulumi:pulumi:Stack honeydue-trial create warning: K3s v1.31 has reached its end of life
Diagnostics:
  pulumi:pulumi:Stack (honeydue-trial):
    warning: cx33 in nbg1 is listed as unavailable for honeydue-trial-1
      fix: to order another for honeydue-trial-1, set one of these, and rerun the command:
           cx43 in nbg1: pulumi config set --path honeydue:cluster.serverType cx43
    warning: K3s v1.31 has reached its end of life
    {PRICE}

Resources:
    + 80 to create"""
UP: Final = "if grep -q /bin/false Pulumi.trial.yaml; then echo exited with code 1; exit 1; fi"
REVISIONS: Final = [{"status": word} for word in ("deployed", "deployed", "failed", "deployed")]
_WITHOUT_SLEEP: Final = SimpleNamespace(**vars(time) | {"sleep": lambda _: None})


class Accounts:
    """An empty Hetzner project and production's zone, after `ops init --stack trial`."""

    def __init__(self, prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> None:
        self.prod, self.clouds, self._monkeypatch = prod, prod.clouds, monkeypatch
        self.file = prod.folder / "Pulumi.trial.yaml"
        self.clouds.datacenter.reset_mock(side_effect=True)
        with self.clouds.hetzner.store.transaction() as state:
            for kind in KINDS:
                state[kind].clear()
        prod.pulumi.resources = []
        shipped = yaml.safe_load(TRIAL.read_text())["config"]
        self.file.write_text(json.dumps({"encryptionsalt": "v1:salt", "config": shipped}))
        copied = ("honeydue:operator", "honeydue:k3s", "honeydue:dns.zone", "honeydue:dns.zoneId")
        self.edit({path: value(CONFIG, path) for path in copied})
        self.edit({path: secure(SECRETS[path]) for path in TOKENS})
        self.add_certificate("*.myhoneydue.com", "myhoneydue.com")
        self.on_up(UP)
        prod.install_tool("ops", 'echo "ops $*" >> calls')
        prod.install_tool("jq", f"cat > /dev/null; echo '{json.dumps(REVISIONS)}'")
        prod.network.apps[HOST] = Request.application(self._serve_the_page)
        monkeypatch.chdir(prod.folder)
        monkeypatch.setattr(trial, "WAIT_SECONDS", 6)  # three attempts
        for module in ("scripts.trial", "honeydue.clients.hetzner", "cloudflare._base_client"):
            monkeypatch.setattr(f"{module}.time", _WITHOUT_SLEEP)

    def _serve_the_page(self, request: Request) -> Response:
        if request.method == "POST":
            return Response(status=501)
        return Response(value(read_config(self.file), trial.MESSAGE))

    def edit(self, change: dict[str, Any]) -> None:
        document = yaml.safe_load(self.file.read_text())
        document["config"] = with_settings(document["config"], change)
        self.file.write_text(json.dumps(document))

    def on_up(self, script: str, preview: str = PRICE) -> None:
        self.prod.install_tool("pulumi", PULUMI.format(preview=preview, up=script))

    def add_certificate(self, *hosts: str) -> None:
        builder = x509.CertificateSigningRequestBuilder(x509.Name.from_rfc4514_string("CN=test"))
        csr = builder.sign(ec.generate_private_key(ec.SECP256R1()), hashes.SHA256())
        self.clouds.request(
            "POST",
            "/client/v4/certificates",
            csr=csr.public_bytes(serialization.Encoding.PEM).decode(),
            hostnames=hosts,
            request_type="origin-ecc",
            requested_validity=5475,
        )

    def create_the_trial(self) -> None:
        """Create what `pulumi up` would. The state has only a part, as after an interruption."""

        def add(kind: str, name: str = "honeydue-trial", **body: Any) -> int:
            reply = self.clouds.request("POST", f"/v1/{kind}s", name=name, labels=LABELS, **body)
            return int(reply[kind]["id"])

        add("ssh_key", public_key=sample.SSH_KEY)
        add("network", ip_range="10.10.0.0/16")
        shared = {
            "firewalls": [{"firewall": add("firewall")}],
            "placement_group": add("placement_group", type="spread"),
        }
        for name in NODES:
            address = add("primary_ip", f"{name}-ipv4", type="ipv4", location="nbg1")
            self.clouds.add_server(name, LABELS, public_net={"ipv4": address}, **shared)
            self.clouds.add_record(
                HOST, f"192.0.2.1{name[-1]}", f"{name}, made by Pulumi stack trial"
            )
        self.add_certificate(HOST)
        self.prod.pulumi.resources = [resource(SERVER, NODES[0], {"name": NODES[0]}, id="1")]

    def run(self, *answers: str, meanwhile: Callable[[], object] = lambda: None) -> int:
        """Run the trial. `meanwhile` happens once the price has been accepted."""
        typed = list(answers)

        def answer(question: str) -> str:
            if "Order them" in question and typed[0] == "yes":
                self.create_the_trial()
                meanwhile()
            return typed.pop(0)

        self._monkeypatch.setattr("builtins.input", answer)
        code = trial.main(["--watch", "2"])
        assert not typed
        return code

    def snapshot(self) -> dict[str, Any]:
        hetzner = self.clouds.hetzner.store.snapshot()
        cloudflare = self.clouds.cloudflare.store.snapshot()
        return {
            **{kind: hetzner[kind] for kind in KINDS},
            **{kind: cloudflare[kind] for kind in ("records", "certificates", "settings")},
            "state": json.dumps(self.prod.pulumi.resources),
            "production's file": self.prod.file.read_text(),
        }

    @property
    def calls(self) -> list[str]:
        log = self.prod.folder / "calls"
        return log.read_text().splitlines() if log.exists() else []

    @property
    def report(self) -> str:
        return (self.prod.folder / "trial-report.txt").read_text()


@pytest.fixture(scope="module")
def clouds(tmp_path_factory: pytest.TempPathFactory) -> FakeClouds:
    return FakeClouds(tmp_path_factory.mktemp("clouds"))


@pytest.fixture
def accounts(
    clouds: FakeClouds, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Accounts]:
    numbers = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
    handlers = {number: signal.getsignal(number) for number in numbers}
    yield Accounts(FakeProduction(tmp_path, clouds, monkeypatch), monkeypatch)
    for number, handler in handlers.items():
        signal.signal(number, handler)


def refusal(accounts: Accounts, capsys: pytest.CaptureFixture[str]) -> str:
    """Run a trial that must ask nothing, run nothing and change nothing, and return its error."""
    before = accounts.snapshot()
    assert accounts.run() == 1
    assert (accounts.snapshot(), accounts.calls) == (before, [])
    return capsys.readouterr().err


@pytest.mark.parametrize(
    ("name", "labels"),
    [
        ("honeydue-1", {"cluster": "honeydue", "stack": "prod"}),
        ("honeydue-trial-1", {}),
        ("honeydue-trial-1", LABELS | {"stack": "prod"}),
        ("shop-trial-1", LABELS | {"cluster": "shop-trial"}),
    ],
)
def test_a_project_with_any_other_server_is_refused(
    accounts: Accounts, capsys: pytest.CaptureFixture[str], name: str, labels: dict[str, str]
) -> None:
    accounts.clouds.add_server(name, labels, start_after_create=False)
    assert f"has other servers ({name})" in refusal(accounts, capsys)


@pytest.mark.parametrize(
    "change",
    [
        {"honeydue:cluster": {"name": "honeydue"}},
        {"honeydue:services.hello.hosts": ["honeydue", "api.myhoneydue.com"]},
        {"honeydue:dns.suffix": ""},
        {"honeydue:dns.manageZone": True},
        {"honeydue:protect": True},
        {
            "honeydue:alerts": {
                "urgentUrl": secure("https://hc-ping.com/urgent"),
                "warningUrl": secure("https://hc-ping.com/warning"),
            }
        },
    ],
    ids=lambda change: next(iter(change)),
)
def test_settings_that_could_affect_production_are_refused(
    accounts: Accounts, capsys: pytest.CaptureFixture[str], change: dict[str, Any]
) -> None:
    accounts.edit(change)
    assert "does not have the trial's settings" in refusal(accounts, capsys)


@pytest.mark.parametrize(("type_", "name"), [(SERVER, "honeydue-1"), (RECORD, "myhoneydue.com")])
def test_a_state_with_productions_resources_is_refused(
    accounts: Accounts, capsys: pytest.CaptureFixture[str], type_: str, name: str
) -> None:
    accounts.prod.pulumi.resources = [resource(type_, "imported", {"name": name}, id="1")]
    assert f"has {name}, which no trial has created" in refusal(accounts, capsys)


def test_without_settings_it_names_ops_init(
    accounts: Accounts, capsys: pytest.CaptureFixture[str]
) -> None:
    accounts.file.unlink()
    assert "ops init --stack trial" in refusal(accounts, capsys)


def test_a_declined_price_orders_nothing(
    accounts: Accounts, capsys: pytest.CaptureFixture[str]
) -> None:
    assert accounts.run("no") == 1
    assert PRICE in capsys.readouterr().out
    assert accounts.calls == ["pulumi preview --stack trial"]


def test_the_previews_warnings_and_their_fixes_are_shown_once_before_the_question(
    accounts: Accounts, capsys: pytest.CaptureFixture[str]
) -> None:
    accounts.on_up(UP, preview=PREVIEW)
    assert accounts.run("no") == 1
    assert capsys.readouterr().out.splitlines()[:5] == [
        "warning: cx33 in nbg1 is listed as unavailable for honeydue-trial-1",
        "  fix: to order another for honeydue-trial-1, set one of these, and rerun the command:",
        "       cx43 in nbg1: pulumi config set --path honeydue:cluster.serverType cx43",
        "warning: K3s v1.31 has reached its end of life",
        PRICE,
    ]


@pytest.mark.parametrize("limit", ["server", "Primary IP", "shared core"])
def test_a_limit_of_the_account_is_reported_with_the_page_that_lists_all_three(
    accounts: Accounts, limit: str
) -> None:
    refused = f"error: {limit} limit exceeded (resource_limit_exceeded, 971c2996)"
    accounts.on_up(f"echo '{refused}'; exit 1")
    assert accounts.run("yes") == 1
    fix = accounts.report.partition(refused)[2].partition("fix: ")[2]
    assert "under Limits" in fix
    assert "docs/trial.md#hetzners-limits" in fix
    assert "make trial" in fix


def test_a_page_to_which_cloudflare_has_added_a_script_passes(accounts: Accounts) -> None:
    script = "<script>a.src='/cdn-cgi/challenge-platform/scripts/jsd/main.js'</script>"

    @Request.application
    def page(_: Request) -> Response:
        return Response(f"{value(read_config(accounts.file), trial.MESSAGE)}\n{script}")

    accounts.prod.network.apps[HOST] = page
    accounts.run("yes")
    assert accounts.report.count("passed after") == 9


@pytest.mark.parametrize(("status", "text"), [(200, "Goodbye"), (502, "Hello is unreachable")])
def test_another_page_fails_and_so_does_an_error_that_has_the_word(
    accounts: Accounts, status: int, text: str
) -> None:
    accounts.prod.network.apps[HOST] = Response(text, status)
    assert accounts.run("yes") == 1
    assert f"the page does not say Hello: {status}" in accounts.report


def test_a_measurement_waits_until_cloudflare_gives_up_on_a_dead_node(
    accounts: Accounts, monkeypatch: pytest.MonkeyPatch
) -> None:
    send = httpx.HTTPTransport.handle_request

    def respond_after_90_seconds(transport: Any, request: httpx.Request) -> httpx.Response:
        if (request.method, request.url.host) != ("POST", HOST):
            return send(transport, request)
        if request.extensions["timeout"]["read"] <= 90:
            raise httpx.ReadTimeout("timed out")
        return httpx.Response(522)

    monkeypatch.setattr(httpx.HTTPTransport, "handle_request", respond_after_90_seconds)
    accounts.run("yes")
    assert "POST: 2 x 522" in accounts.report


def test_every_step_and_the_cleanup_leave_alone_what_is_not_the_trials(accounts: Accounts) -> None:
    """PULUMI_STACK is prod. The scripted `pulumi destroy` deletes nothing, so it alone fails."""
    clouds = accounts.clouds
    clouds.request("POST", "/v1/primary_ips", name="honeydue-trial", type="ipv4", location="nbg1")
    clouds.request("POST", "/v1/firewalls", name="honeydue", labels=LABELS | {"stack": "prod"})
    clouds.add_record(HOST, "192.0.2.21", "")
    clouds.add_record(HOST, "192.0.2.22", "honeydue-1, made by Pulumi stack prod")
    clouds.add_record("api", "192.0.2.23", "honeydue-trial-1, made by Pulumi stack trial")
    clouds.add_record("shop-trial", "192.0.2.24", "shop-trial-1, made by Pulumi stack trial")
    accounts.add_certificate(HOST, "api.myhoneydue.com")
    before = accounts.snapshot()

    def add_a_server() -> None:
        clouds.add_server("latecomer", {}, public_net={"enable_ipv4": False})

    assert accounts.run("yes", meanwhile=add_a_server) == 1
    assert accounts.prod.server("latecomer")["power"] == "on"
    clouds.request("DELETE", f"/v1/servers/{accounts.prod.server('latecomer')['id']}")
    assert accounts.snapshot() == before
    assert [call for call in accounts.calls if not call.endswith(" --stack trial")] == []
    assert accounts.report.count("passed after") == 9
    assert "pulumi destroy\n    it has left primary_ip honeydue-trial-1-ipv4" in accounts.report
    assert "POST: 2 x 501; 0 slow" in accounts.report


def test_after_an_error_everything_is_deleted_although_the_stack_is_locked(
    accounts: Accounts,
) -> None:
    before = accounts.snapshot()
    accounts.on_up("echo the servers are sold out; exit 1")
    assert accounts.run("yes", meanwhile=lambda: setattr(accounts.prod.pulumi, "lock", "me")) == 1
    assert accounts.snapshot() == before
    assert accounts.calls[-1].startswith("pulumi up")
    for text in ("FAILED after", "sold out", "nothing of the trial is left", "Not tested: mutual"):
        assert text in accounts.report


@pytest.mark.parametrize("name", ["INT", "TERM", "HUP"])
def test_after_repeated_interruptions_pulumi_ends_and_everything_is_deleted(
    accounts: Accounts, name: str
) -> None:
    before, interrupt = accounts.snapshot(), f"kill -{name} $PPID"
    ending = f"{interrupt}; sleep 0.2; echo ended >> calls; exit 1"
    accounts.on_up(f"trap '{ending}' INT; sleep 0.2; {interrupt}; while :; do sleep 0.1; done")
    assert accounts.run("yes") == 1
    assert (accounts.snapshot(), accounts.calls[-1]) == (before, "ended")
    assert "interrupted after" in accounts.report


def test_a_command_that_hangs_is_ended(accounts: Accounts, monkeypatch: pytest.MonkeyPatch) -> None:
    before = accounts.snapshot()
    accounts.on_up("exec sleep 1000")
    accounts.run("yes", meanwhile=lambda: monkeypatch.setattr(trial, "COMMAND_SECONDS", 0))
    assert "timed out" in accounts.report
    assert accounts.snapshot() == before


@pytest.mark.parametrize(("down", "kept"), [(CLOUDFLARE, "records"), (HETZNER, "servers")])
def test_what_an_outage_has_left_is_reported_and_the_next_run_deletes_it(
    accounts: Accounts, down: str, kept: str
) -> None:
    before, apps = accounts.snapshot(), accounts.prod.network.apps
    vendor = apps[down]
    accounts.on_up("exit 1")
    assert accounts.run("yes", meanwhile=lambda: apps.pop(down)) == 1
    assert "these are left, and may be billed" in accounts.report
    left = accounts.snapshot()
    assert [kind for kind in ("records", "servers") if left[kind] != before[kind]] == [kept]

    apps[down] = vendor
    assert (accounts.run("no"), accounts.snapshot()) == (1, left), "that trial may still be running"
    accounts.run("y", "no")
    assert accounts.snapshot() == before


def test_a_second_run_deletes_the_servers_while_cloudflare_is_still_down(
    accounts: Accounts, capsys: pytest.CaptureFixture[str]
) -> None:
    before, apps = accounts.snapshot(), accounts.prod.network.apps
    accounts.create_the_trial()
    left, cloudflare = accounts.snapshot(), apps.pop(CLOUDFLARE)
    assert (accounts.run("no"), accounts.snapshot()) == (1, left)

    assert accounts.run("yes") == 1
    assert [kind for kind in KINDS if accounts.snapshot()[kind]] == []
    assert "Cloudflare" in capsys.readouterr().err
    assert accounts.calls == [], "no new trial begins"

    apps[CLOUDFLARE] = cloudflare
    accounts.run("yes", "no")
    assert accounts.snapshot() == before


def test_an_outage_of_cloudflare_is_not_taken_for_an_earlier_trial(
    accounts: Accounts, capsys: pytest.CaptureFixture[str]
) -> None:
    del accounts.prod.network.apps[CLOUDFLARE]
    assert "Cloudflare" in refusal(accounts, capsys)


def test_a_second_trial_does_not_begin_with_the_first_ones_crash(accounts: Accounts) -> None:
    accounts.edit({trial.ENTRYPOINT: ["/bin/false"], trial.MESSAGE: "Goodbye"})
    accounts.run("yes")
    assert accounts.report.count("passed after") == 9


def test_a_deploy_that_fails_for_another_reason_is_not_taken_for_the_crash(
    accounts: Accounts,
) -> None:
    accounts.on_up(UP.replace("exited with code 1", "the backend is down"))
    assert accounts.run("yes") == 1
    assert "not because of the crash" in accounts.report


def test_the_report_has_no_secret_that_a_command_has_printed(
    accounts: Accounts, monkeypatch: pytest.MonkeyPatch
) -> None:
    token = "cloudflare-token-" + "with-hyphens-" * 3
    accounts.edit({"honeydue:cloudflareToken": secure(token)})
    monkeypatch.setenv("PULUMI_CONFIG_PASSPHRASE", "a passphrase of some words")
    secrets = [
        *(SECRETS["honeydue:hcloudToken"], token, "a passphrase of some words"),
        "MHcCAQEEIIrYSSNQFaA2Hwf1duRSxKtLYX5CB04fSeQ6tF1aY/PuoAoGCCqGSM49",  # a line of a key
        "K10" + "0f" * 32,  # the start of a join token
    ]
    accounts.on_up("".join(f"echo 'rejected: {secret}'; " for secret in secrets) + "exit 1")
    accounts.run("yes")
    assert accounts.report.count("rejected: [secret]\n") == len(secrets)


def test_a_measurement_says_when_the_last_slow_or_failed_request_began() -> None:
    responses = [
        trial.Response("GET", "200", 0, 19.2),
        trial.Response("GET", "200", 7, 19.4),
        trial.Response("GET", "200", 8, 0.1),
        trial.Response("POST", "522", 3, 0.2),
        trial.Response("POST", "501", 4, 0.1),
    ]
    assert list(trial.describe(responses)) == [
        "GET: 3 x 200; 2 slow, the longest 19.4 s; the last slow or failed one began after 7 s",
        "POST: 1 x 522, 1 x 501; 0 slow, the longest 0.2 s; "
        "the last slow or failed one began after 3 s",
    ]
