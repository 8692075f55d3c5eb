"""Pipes bytes into a command, as `ops config set --secret NAME < FILE` does."""

import io

from tests.support.fake_production import FakeProduction


def pipe(prod: FakeProduction, command: str, content: bytes) -> int:
    return prod.run(command, io.TextIOWrapper(io.BytesIO(content)))
