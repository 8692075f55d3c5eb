"""`ops deploy` skips Pulumi's preview only if nothing but commits has changed."""

from __future__ import annotations

import re
import sysconfig
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any, Final
from unittest import mock

import pytest

from honeydue.clients.cloudflare import CREATED_BY
from honeydue.errors import OpsError
from ops.commands.deploy import deploy
from rehearsal.clouds.cloudflare import public
from tests.support.fake_stack import fake_stack
from tests.support.releases import scaled
from tests.support.state import entry

pytestmark = pytest.mark.usefixtures("vendors")


class Laptop:
    """A clone that has just deployed the commit bbbbbbb."""

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.folder, self.patch = folder, monkeypatch
        self.write("infra/honeydue/redis.sh")
        self.stack = stack = fake_stack(folder / "infra", monkeypatch)
        self.state = stack.backend.state()
        self.state["resources"] = [entry("hcloud:index/server:Server", "a", name="honeydue-1")]
        self.preview = mock.Mock(return_value=[])
        monkeypatch.setattr(stack.backend, "state", lambda: self.state)
        monkeypatch.setattr(stack.engine, "preview", self.preview)
        monkeypatch.setattr(sysconfig, "get_path", lambda _: folder / "packages")
        monkeypatch.setenv("XDG_STATE_HOME", str(folder / "local"))
        assert self.previews("bbbbbbb")

    def previews(self, commit: str, **options: Any) -> bool:
        self.preview.reset_mock()
        deploy(self.stack, commit, yes=True, allow_danger=True, **options)
        return self.preview.called

    def write(self, name: str, text: str = "") -> None:
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(text)

    def scale_manually(self) -> None:
        fake = self.stack.fake
        fake.production = replace(fake.production, drifts=(scaled("worker", 0),))

    def fail_a_deploy(self) -> None:
        with pytest.raises(OpsError):
            self.previews("badbad0", no_rollback=True)

    def roll_back_an_update(self) -> None:
        """The automatic rollback skips Hetzner, so a part of the update may be outstanding."""
        self.write("infra/__main__.py")
        self.previews("badbad0")

    def deploy_with_a_node_out_of_dns(self) -> None:
        record = {"name": "honeydue-1.api.example.com", "comment": f"honeydue-1{CREATED_BY}prod"}
        self.state["resources"].append(entry("cloudflare:index/dnsRecord:DnsRecord", "a", **record))
        self.previews("ccccccc")

    def edit_during_a_deploy_and_revert(self) -> None:
        self.stack.fake.meanwhile = lambda: self.write("infra/honeydue/redis.sh", "edited")
        self.state["resources"].clear()
        self.previews("ccccccc")
        self.write("infra/honeydue/redis.sh")


@pytest.fixture
def laptop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Laptop:
    return Laptop(tmp_path, monkeypatch)


def test_new_code_gets_the_summary_without_a_preview(
    laptop: Laptop, capsys: pytest.CaptureFixture[str]
) -> None:
    laptop.stack.release("bbbbbbb", {"alerts": None})
    capsys.readouterr()
    for name in (".git/index", "honeydue/__pycache__/a.pyc", "Pulumi.staging.yaml"):
        laptop.write(f"infra/{name}")
    assert not laptop.previews("ccccccc")
    printed = capsys.readouterr().out
    for line in ("commit +bbbbbbb → ccccccc", "code +ccccccc", "restart +api", "alerts are"):
        assert re.search(line, printed)
    assert not laptop.previews("ddddddd")
    assert laptop.stack.running() == "ddddddd"


def test_without_a_preview_it_still_stops_at_a_danger_and_asks(laptop: Laptop) -> None:
    laptop.preview.reset_mock()
    with pytest.raises(OpsError, match="--allow-danger"):
        deploy(laptop.stack, "aaaaaaa", yes=True)
    laptop.patch.setattr("sys.stdin.isatty", lambda: True)
    laptop.patch.setattr("builtins.input", lambda *_: "no")
    assert deploy(laptop.stack, "ccccccc") == 1
    assert (laptop.stack.running(), laptop.preview.called) == ("bbbbbbb", False)


def test_a_dry_run_always_previews_and_records_nothing(laptop: Laptop) -> None:
    assert laptop.previews("ccccccc", dry_run=True)
    laptop.write("infra/__main__.py")
    assert laptop.previews("ccccccc", dry_run=True)
    assert laptop.previews("ccccccc")


MOVE: Final = {"users": "new", "worker": "new", "kubeconfig": "old.yaml"}
CHANGES: Final[dict[str, Callable[[Laptop], object]]] = {
    "a variable": lambda laptop: laptop.stack.edit({"environment.EMAIL_PORT": "2525"}),
    "the firewall": lambda laptop: laptop.stack.edit({"operator.sshCidrs": []}),
    "an edited file": lambda laptop: laptop.write("infra/honeydue/redis.sh", "edited"),
    "a new file": lambda laptop: laptop.write("infra/manifests/quota.yaml"),
    "Pulumi.yaml": lambda laptop: laptop.write("infra/Pulumi.yaml"),
    "a package": lambda laptop: laptop.write("packages/pulumi_hcloud-9.0.dist-info/METADATA"),
    "the CLI": lambda laptop: laptop.patch.setattr(laptop.stack.engine, "version", lambda: "4.0"),
    "the state": lambda laptop: laptop.state["resources"][0].update(taint=True),
    "no record": lambda laptop: laptop.patch.setenv("XDG_STATE_HOME", str(laptop.folder)),
    "a lost node": lambda laptop: laptop.stack.api.listed.pop("honeydue-1"),
    "IP ranges": lambda laptop: laptop.patch.setattr(public, "IPV4_CIDRS", public.IPV4_CIDRS[1:]),
    "the move": lambda laptop: laptop.stack.release("ccccccc", {"move": MOVE}),
    "drift": Laptop.scale_manually,
    "a failed deploy": Laptop.fail_a_deploy,
    "a rolled-back update": Laptop.roll_back_an_update,
    "a node out of DNS": Laptop.deploy_with_a_node_out_of_dns,
    "an edit during a deploy": Laptop.edit_during_a_deploy_and_revert,
}


@pytest.mark.parametrize("change", CHANGES)
def test_any_other_change_needs_a_preview(laptop: Laptop, change: str) -> None:
    CHANGES[change](laptop)
    assert laptop.previews("ddddddd")
