"""`ops init` finds the operator's SSH key."""

import io
import subprocess

import pytest

from honeydue.ops.setup import answers
from tests.support import sample

KEY = sample.CONFIG["operator"]["sshPublicKey"]


def test_the_usual_key_is_taken_even_with_windows_line_endings(prod, monkeypatch, tmp_path):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_bytes(f"{KEY}\r\n".encode())
    assert answers.ssh_key(prod.stack) == KEY


@pytest.fixture
def other_key(prod, monkeypatch, tmp_path):
    """Return a key's file that Hetzner lacks. It has the usual key, and would reject that."""
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_text(KEY)
    with prod.clouds.hetzner.store.transaction() as state:
        state["ssh_keys"].clear()
    prod.clouds.request("POST", "/v1/ssh_keys", name="laptop", public_key=KEY)
    other = tmp_path / "other"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", other], check=True)
    return other.with_suffix(".pub")


@pytest.mark.parametrize("suffix", ["", ".pub"])
def test_a_file_with_the_clusters_name_is_kept_and_another_key_is_asked_for(
    prod, monkeypatch, capsys, other_key, suffix
):
    existing = other_key.parent / f".ssh/honeydue{suffix}"
    existing.write_text(KEY)
    monkeypatch.setattr("sys.stdin", io.StringIO(f"\n{other_key}\n"))
    assert answers.ssh_key(prod.stack) == other_key.read_text().strip()
    assert "is already in this Hetzner project" in capsys.readouterr().out
    assert existing.read_text() == KEY


@pytest.mark.parametrize("suffix", ["", ".pub"])
def test_no_key_is_written_through_a_dangling_link(prod, monkeypatch, tmp_path, other_key, suffix):
    (tmp_path / f".ssh/honeydue{suffix}").symlink_to(tmp_path / "elsewhere")
    monkeypatch.setattr("sys.stdin", io.StringIO(f"{other_key}\n"))
    assert answers.ssh_key(prod.stack) == other_key.read_text().strip()
    assert not (tmp_path / "elsewhere").exists()


def test_if_no_key_can_be_created_the_cause_is_shown_and_another_is_asked_for(
    prod, monkeypatch, capsys, other_key
):
    prod.install_tool("ssh-keygen", "echo 'Saving key failed: Permission denied' >&2; exit 1")
    monkeypatch.setattr("sys.stdin", io.StringIO(f"{other_key}\n"))
    assert answers.ssh_key(prod.stack) == other_key.read_text().strip()
    assert "Permission denied" in " ".join(capsys.readouterr().out.split())


def test_a_path_that_lacks_the_slash_after_its_tilde_is_asked_for_again(
    prod, monkeypatch, tmp_path, other_key
):
    (tmp_path / ".ssh/id_ed25519.pub").unlink()
    monkeypatch.setattr("sys.stdin", io.StringIO("~other.pub\n~/other.pub\n"))
    assert answers.ssh_key(prod.stack) == other_key.read_text().strip()
