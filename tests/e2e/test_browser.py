"""Chromium logs in to a service whose image was pulled from a third-party registry."""

import json
import re
import subprocess
import tarfile
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml
from werkzeug.wrappers import Request, Response

from rehearsal.clouds.http import Listener
from rehearsal.home import REPOSITORY, Home
from rehearsal.registry.base import node_images
from rehearsal.registry.service import why_not
from rehearsal.tools import system
from tests.support.operator import Operator

pytestmark = [pytest.mark.images, pytest.mark.long]


def publish(archive: Path) -> str:
    """Serve an image archive as a public registry would. Return the image's name."""
    with tarfile.open(archive) as tar:
        files = {Path(one.name).name: file.read() for one in tar if (file := tar.extractfile(one))}
    (manifest,) = json.loads(files["index.json"])["manifests"]

    @Request.application
    def registry(request: Request) -> Response:
        return Response(files[request.path.rpartition(":")[2]], content_type=manifest["mediaType"])

    port = Listener(registry).start().url.rpartition(":")[2]
    return f"localhost:{port}/library/python:3@{manifest['digest']}"


def test_a_browser_submits_a_login_form_at_the_printed_url(tmp_path: Path) -> None:
    if reason := why_not():
        pytest.skip(reason)
    system.install_missing("browser")
    operator = Operator.in_folder(tmp_path)
    operator.edit("honeydue:cluster", lambda cluster: cluster | {"nodes": cluster["nodes"][:1]})
    operator.edit("honeydue:preset", lambda _: None)
    operator.edit("honeydue:database", lambda _: {"backups": False})
    services: Any = {"absent": {"image": f"localhost:1/absent@sha256:{'0' * 64}"}}
    operator.edit("honeydue:services", lambda _: services)
    try:
        result = operator.rehearsal("--images")
        assert re.search("Simulated +absent:", result.out), result.text
        image = {"image": publish(node_images(Home(operator.home)) / "python:1.tar")}
        trial = yaml.safe_load((REPOSITORY / "examples/Pulumi.trial.yaml").read_text())["config"]
        services["hello"] = trial["honeydue:services"]["hello"] | image
        services["hello"]["hosts"].append("admin/log")  # This prefix must not match /login.
        command = ["python", "-c", Path(__file__).with_name("login_page.py").read_text()]
        services["admin"] = image | {"entrypoint": command, "port": 8000, "hosts": ["admin"]}
        operator.edit("honeydue:services", lambda _: services)
        result = operator.rehearsal()
        print(result.text)
        assert re.search("Simulated +absent:", result.out)
        (port,) = re.findall(r"http://admin\.localhost:(\d+)", result.out)
        hello = httpx.get(
            f"http://127.0.0.1:{port}", headers={"Host": f"honeydue.localhost:{port}"}
        )
        assert hello.text == "Hello\n"
        chromium = [
            *("chromium", "--headless", "--no-sandbox", "--disable-gpu", "--no-proxy-server"),
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE *.localhost",
            *(f"--user-data-dir={tmp_path / 'chromium'}", "--virtual-time-budget=9000"),
            *("--dump-dom", f"http://admin.localhost:{port}"),
        ]
        page = subprocess.check_output(chromium, text=True, timeout=300)
        assert "anna is logged in at admin.honeydue.test/home" in page
    finally:
        operator.rehearsal("reset")
