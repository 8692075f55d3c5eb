"""`ops deploy` skips Pulumi's preview only if nothing but commits has changed."""

from __future__ import annotations

import re
import shutil
import sysconfig
from collections.abc import Callable
from typing import Final

import pytest

from rehearsal.clouds.cloudflare import public
from tests.support.fake_production import DECLINED, HOST, RECORD, FakeProduction
from tests.support.fake_program import FakeProgram
from tests.support.fake_pulumi import resource
from tests.support.fake_workloads import add_deployment


class Laptop:
    """A clone that has just deployed the commit bbbbbbb."""

    def __init__(self, prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> None:
        self.prod, self.patch = prod, monkeypatch
        self.program = FakeProgram(prod)
        self.write("honeydue/redis.sh")
        monkeypatch.setattr(sysconfig, "get_path", lambda _: prod.folder / ".packages")
        monkeypatch.setenv("XDG_STATE_HOME", str(prod.folder / ".local"))
        assert self.previews("bbbbbbb")

    def previews(self, arguments: str, code: int = 0) -> bool:
        before = self.prod.pulumi.previews
        assert self.prod.ops(f"deploy {arguments} --yes --allow-danger") == code
        return self.prod.pulumi.previews > before

    def write(self, name: str, text: str = "") -> None:
        file = self.prod.folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def upgrade_pulumi(self) -> None:
        self.prod.pulumi.version = "v3.999.0"

    def scale_manually(self) -> None:
        add_deployment(self.prod, "api")["spec"]["replicas"] = 0

    def roll_back_an_update(self) -> None:
        """The automatic rollback skips Hetzner, so a part of the update may be outstanding."""
        self.write("honeydue/new.py")
        self.previews("badbad0", code=3)

    def deploy_with_a_node_out_of_dns(self) -> None:
        record = {"name": f"honeydue-1.{HOST}", "comment": "honeydue-1, made by Pulumi stack prod"}
        self.prod.pulumi.resources.append(resource(RECORD, "parked", record, id="1"))
        self.previews("ccccccc")

    def edit_during_a_deploy_and_revert(self) -> None:
        self.program.meanwhile = lambda: self.write("honeydue/redis.sh", "edited")
        self.previews("ccccccc")
        self.write("honeydue/redis.sh")


@pytest.fixture
def laptop(prod: FakeProduction, monkeypatch: pytest.MonkeyPatch) -> Laptop:
    return Laptop(prod, monkeypatch)


def test_new_code_gets_the_summary_without_a_preview(laptop: Laptop) -> None:
    laptop.program.edit({"alerts": None})
    assert laptop.previews("bbbbbbb")
    for name in (".git/index", "honeydue/__pycache__/a.pyc", "Pulumi.staging.yaml"):
        laptop.write(name)
    assert not laptop.previews("ccccccc")
    for line in ("commit +bbbbbbb → ccccccc", "code +ccccccc", "restart +api", "alerts are"):
        assert re.search(line, laptop.prod.output)
    assert not laptop.previews("ddddddd")
    assert laptop.program.running() == "ddddddd"


def test_without_a_preview_it_still_stops_at_a_danger_and_asks(laptop: Laptop) -> None:
    laptop.prod.refuses("deploy aaaaaaa --yes", "ops deploy aaaaaaa --allow-danger")
    laptop.prod.refuses("deploy ccccccc", DECLINED, ["no"])
    assert laptop.prod.pulumi.previews == 1


def test_a_dry_run_always_previews_and_records_nothing(laptop: Laptop) -> None:
    assert laptop.previews("ccccccc --dry-run")
    laptop.write("honeydue/new.py")
    assert laptop.previews("ccccccc --dry-run")
    assert laptop.previews("ccccccc")


MOVE: Final = {"users": "new", "worker": "new", "kubeconfig": "old.yaml"}
CHANGES: Final[list[tuple[str, Callable[[Laptop], object]]]] = [
    ("the settings", lambda laptop: laptop.program.edit({"environment.EMAIL_PORT": "2525"})),
    ("the settings", lambda laptop: laptop.program.edit({"operator.sshCidrs": ["192.0.2.1/32"]})),
    ("repository", lambda laptop: laptop.write("honeydue/redis.sh", "edited")),
    ("repository", lambda laptop: laptop.write("Pulumi.yaml")),
    ("repository", Laptop.roll_back_an_update),
    ("version", lambda laptop: laptop.write(".packages/pulumi_hcloud-9.0.dist-info/METADATA")),
    ("version", Laptop.upgrade_pulumi),
    ("Pulumi state", lambda laptop: laptop.prod.pulumi.resources[3].update(taint=True)),
    ("Pulumi state", Laptop.edit_during_a_deploy_and_revert),
    ("no record", lambda laptop: shutil.rmtree(laptop.prod.folder / ".local")),
    ("not Ready", lambda laptop: laptop.prod.cluster.listed.pop("honeydue-1")),
    ("IP ranges", lambda laptop: laptop.patch.setattr(public, "IPV4_CIDRS", public.IPV4_CIDRS[1:])),
    ("honeydue:move", lambda laptop: laptop.program.up({"release": "ccccccc", "move": MOVE})),
    ("drifted", Laptop.scale_manually),
    ("did not finish", lambda laptop: laptop.previews("badbad0 --no-rollback", code=4)),
    ("out of DNS", Laptop.deploy_with_a_node_out_of_dns),
]


@pytest.mark.parametrize(("reason", "change"), CHANGES)
def test_any_other_change_needs_a_preview(
    laptop: Laptop, reason: str, change: Callable[[Laptop], object]
) -> None:
    change(laptop)
    laptop.prod.refuses("deploy ddddddd --allow-danger", DECLINED, ["n"])
    assert re.search(f"preview +needed, because .*{reason}", laptop.prod.output)
