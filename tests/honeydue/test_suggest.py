"""A suggested command gives each of its arguments to the tool as it is."""

import ast
import subprocess

import pytest

from honeydue import suggest
from rehearsal.home import REPOSITORY

TEXTS = ["fix(api)/$(id)", "it's", "two words", "a;b", "`id`", "*", "nodes[0]", "~", "ü\\n", '"']


def received(command):
    """Return the stack and the arguments that the tool gets from a real shell."""
    tools = [
        f'{tool}() {{ printf "%s\\0" "$PULUMI_STACK" "$@"; }};' for tool in ("ops", "pulumi", "git")
    ]
    done = subprocess.run(["bash", "-c", "".join(tools) + command], capture_output=True, check=True)
    return done.stdout.decode().split("\0")[:-1]


@pytest.mark.parametrize("text", TEXTS)
def test_a_shell_passes_any_text_on(monkeypatch, text):
    monkeypatch.setenv(suggest.STACK, text)
    monkeypatch.setenv(suggest.DIRECTORY, text)
    deploy = suggest.ops("deploy", text, None, service=text, yes=True, no_scan=False)
    assert received(deploy) == [text, "deploy", text, "--service", text, "--yes"]
    assert received(suggest.pulumi("config rm", text)) == [text, "-C", text, "config", "rm", text]
    assert received(suggest.git("merge", text))[1:] == ["-C", text, "merge", text]


def test_no_caller_quotes_an_argument_a_second_time():
    for file in (REPOSITORY / "honeydue").rglob("*.py"):
        for call in ast.walk(ast.parse(file.read_text())):
            if isinstance(call, ast.Call) and ast.unparse(call.func).startswith("suggest."):
                assert "shlex" not in ast.unparse(call), file
                words = ast.walk(call.args[0]) if call.args else ()
                texts = [word.value for word in words if isinstance(word, ast.Constant)]
                assert "'" not in "".join(map(str, texts)), file
