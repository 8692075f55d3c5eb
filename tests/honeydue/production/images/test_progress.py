"""Which steps of concurrent builds are reported. The lines have the form of buildx 0.34's."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from honeydue.production.images import progress


def test_the_last_line_is_always_a_step_that_still_runs(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    builds, clock = progress.BuildProgress(), SimpleNamespace(now=0)
    monkeypatch.setattr(progress, "time", SimpleNamespace(monotonic=lambda: clock.now))

    def shown_after(service: str, *lines: str) -> list[str]:
        for line in lines:
            builds.add(service, line)
        clock.now += 1
        builds.update()
        return [line.removeprefix("build: ") for line in capsys.readouterr().err.splitlines()]

    start = '#0 building with "honeydue-builder" instance using remote driver'
    assert shown_after("admin", start, "", "#7 [builder 3/7] RUN npm ci", "#7 CACHED") == []
    slow = "admin: [builder 4/7] RUN npm run build"
    assert shown_after("admin", "#8 [builder 4/7] RUN npm run build", "#8 0.3 DONE 1s") == [slow]
    assert shown_after("admin", "#8 ...", "#8 [builder 4/7] RUN npm run build") == []
    assert shown_after("api", "#8 exporting to image") == ["api: pushing the image"]
    assert shown_after("api", "#8 pushing layers 0.1s done", "#8 DONE 0.4s") == [slow]
    assert shown_after("admin", "#8 DONE 61.0s") == []
