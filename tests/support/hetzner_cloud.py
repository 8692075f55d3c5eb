"""A fake Hetzner API for tests, with a datacenter that only records calls."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import requests

from rehearsal.clouds.hetzner import FakeHetzner
from rehearsal.clouds.http import Listener

TOKEN = "t" * 64
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIB1FEbGUOyJ9ZqWrN8MJ4Vy3Q1XyQ7Vh3pCq8qfHq1mE me@home"
BASE = {"server_type": "cx33", "image": "ubuntu-24.04", "location": "nbg1"}


@dataclass
class Running:
    cloud: FakeHetzner
    datacenter: mock.Mock
    url: str
    session: requests.Session

    @property
    def endpoint(self) -> str:
        return f"{self.url}/v1"

    def request(self, method: str, path: str, body: Any = None) -> tuple[int, dict[str, Any]]:
        """Send a raw authenticated request as hcloud-go does, and return (status, JSON)."""
        response = self.session.request(method, self.endpoint + path, json=body, timeout=60)
        return response.status_code, response.json() if response.content else {}

    def operate(self, method: str, path: str, body: Any = None) -> None:
        """Call the fake's operator API, and raise if the call fails."""
        url = f"{self.url}/_rehearsal{path}"
        self.session.request(method, url, json=body, timeout=60).raise_for_status()


@contextmanager
def running(folder: Path, **options: Any) -> Iterator[Running]:
    """Run the fake on a free port. By default, actions complete immediately."""
    options = {"action_seconds": 0.0, "token": TOKEN, "block": 90, **options}
    datacenter = mock.Mock()
    cloud = FakeHetzner(folder / "hetzner.json", datacenter=datacenter, **options)
    listener = Listener(cloud.wsgi_app).start()
    with requests.Session() as session:
        session.headers["Authorization"] = f"Bearer {TOKEN}"
        try:
            yield Running(cloud, datacenter, listener.url, session)
        finally:
            listener.stop()
