"""`ops init` finds the operator's SSH key."""

from honeydue.ops.setup import answers
from tests.support import sample

KEY = sample.CONFIG["operator"]["sshPublicKey"]


def test_the_usual_key_is_taken_even_with_windows_line_endings(prod, monkeypatch, tmp_path):
    monkeypatch.setenv("HOME", str(tmp_path))
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/id_ed25519.pub").write_bytes(f"{KEY}\r\n".encode())
    assert answers.ssh_key(prod.stack) == KEY
