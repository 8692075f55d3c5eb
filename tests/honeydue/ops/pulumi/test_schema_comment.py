"""The real Pulumi CLI keeps a stack file linked to the JSON Schema, and valid against it."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from honeydue.config import stacks
from rehearsal.home import REPOSITORY
from tests.support.minimal_stack import environment
from tests.support.shipped import PRODUCTION, TRIAL
from tests.support.stack_schema import errors


@pytest.mark.parametrize("source", [PRODUCTION, TRIAL], ids=["prod", "trial"])
@pytest.mark.gate
def test_comment_survives_pulumi(source: Path, programs: Path, tmp_path: Path) -> None:
    shutil.copy(REPOSITORY / "Pulumi.yaml", tmp_path)
    file = Path(shutil.copy(source, tmp_path))
    variables = os.environ | environment(tmp_path, programs)
    for command in (
        f"pulumi stack init {source.name.split('.')[1]}",
        "pulumi config set honeydue:verifySeconds 30",
        "pulumi config set --path honeydue:environment.EMAIL_PORT 587",
        "pulumi config set --secret --path honeydue:secrets.TOKEN value",
    ):
        subprocess.run(command.split(), cwd=tmp_path, env=variables, check=True)
        assert file.read_text().startswith(f"{stacks.SCHEMA_COMMENT}\n"), command
        assert errors(yaml.safe_load(file.read_text())) == []
