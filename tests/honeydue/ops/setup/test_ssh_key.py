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


@pytest.mark.parametrize("suffix", ["", ".pub"])
def test_a_file_with_the_clusters_name_is_kept_and_another_key_is_asked_for(
    prod, monkeypatch, tmp_path, capsys, suffix
):
    """Hetzner already has the usual key under another name, and would reject it."""
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_text(KEY)
    with prod.clouds.hetzner.store.transaction() as state:
        state["ssh_keys"].clear()
    prod.clouds.request("POST", "/v1/ssh_keys", name="laptop", public_key=KEY)
    existing = tmp_path / f".ssh/honeydue{suffix}"
    existing.write_text(KEY)
    other = tmp_path / "other"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", other], check=True)

    monkeypatch.setattr("sys.stdin", io.StringIO(f"\n{other}.pub\n"))
    assert answers.ssh_key(prod.stack) == other.with_suffix(".pub").read_text().strip()
    assert "is already in this Hetzner project" in capsys.readouterr().out
    assert existing.read_text() == KEY
