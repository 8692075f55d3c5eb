"""Validate every request and response of a fake API against the vendor's contract."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from rehearsal.clouds.http import Call, Refusal, Reply, RestApi


class Contract:
    def __init__(self, vendor: str, app: RestApi) -> None:
        written = yaml.safe_load(Path(__file__).with_name(f"{vendor}.yaml").read_text())
        self._operations, self._shapes = written["operations"], written["shapes"]
        self.unused = set(self._operations)
        self.faults: set[str] = set()
        self._root, self._original_respond = app.root, app.respond
        app.respond = self._checked  # type: ignore[method-assign]

    def _checked(self, call: Call) -> Reply:
        if not call.path.startswith(self._root):
            return self._original_respond(call)
        path = re.sub(r"(?<=/)[0-9a-f-]+(?=/|$)|(?<=settings/)\w+", "{id}", call.path)
        name = f"{call.method} {path.removeprefix(self._root)}"
        operation, body = self._operations.get(name, {}), json.loads(call.get_data() or "{}")
        sent = operation.get("sent", "")
        faults = list(self._accepted_though_invalid(call, body, sent)) if sent else []
        reply = self._original_respond(call)
        faults += self._compare(body, sent, "sent")
        if reply.status_code in operation:
            faults += self._compare(
                json.loads(reply.data or "{}"), operation[reply.status_code], "got"
            )
        else:
            faults.append(f"the status {reply.status_code} is unknown")
        self.faults |= {f"{name}: {fault}" for fault in faults}
        self.unused.discard(name)
        return reply

    def _compare(self, value: Any, shape: str, where: str) -> Iterator[str]:
        fields = re.findall(r"(\w+)(\??)=?(\w*)", shape)
        items = value if isinstance(value, list) else [value]
        for item in items:
            for name in item.keys() - {name for name, _, _ in fields}:
                yield f"{where}.{name} is unknown"
            for name, optional, inner in fields:
                if name not in item and not optional:
                    yield f"{where}.{name} is missing"
                elif inner and item.get(name) is not None:
                    yield from self._compare(item[name], self._shapes[inner], f"{where}.{name}")

    def _accepted_though_invalid(
        self, call: Call, body: dict[str, Any], sent: str
    ) -> Iterator[str]:
        """Retry the request with an unknown field, and without each required field."""
        invalid = {"an invented field": body | {"colour": "red"}}
        for name in (field.partition("=")[0] for field in sent.split() if "?" not in field):
            invalid[f"no {name}"] = {key: body[key] for key in body if key != name}
        credentials = {"Authorization": call.headers["Authorization"]}
        for what, other in invalid.items():
            trial = Call(
                Call.from_values(
                    call.path, method=call.method, headers=credentials, json=other
                ).environ
            )
            trial.now, trial.effects = call.now, []
            try:
                self._original_respond(trial)
            except Refusal:
                continue
            yield f"it takes {what}"
