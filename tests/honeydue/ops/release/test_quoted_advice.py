"""The advice of a deploy contains what the operator has typed as text."""

import shlex

from tests.support.commits import commit, git
from tests.support.fake_program import FakeProgram


def test_a_suggested_command_quotes_the_branch(prod):
    program, branch = FakeProgram(prod), "fix(api)/$(id)"
    program.edit({"services.api.hosts": ["panel"], "app.path": "."})
    commit(prod, "a")
    git(prod, "branch", branch)
    assert prod.ops(f"deploy {branch} --yes") == 1
    assert f"ops deploy {shlex.quote(branch)} --allow-danger" in prod.output
