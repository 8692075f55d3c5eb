"""Resolves a container's command, environment variables and mounted files."""

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from rehearsal.kubelet.addresses import Container

Json = dict[str, Any]
Data = Callable[[str, str], dict[str, bytes]]
"""Returns the data of a ConfigMap or Secret, given its kind and name. Raises LookupError."""


def resolve_container(pod: Json, spec: Json, address: str, data: Data, folder: Path) -> Container:
    """Resolve a container's command and environment so that it can run as a local process.

    `spec` is the container's entry in the pod spec. Its volumes are written under `folder`, and its
    termination log maps to a file there that is named after the container. Raises LookupError if a
    referenced ConfigMap, Secret or key is missing.
    """
    # Kubernetes adds such variables for each Service, and the runtime the pod's name.
    known = {"KUBERNETES_PORT": "tcp://10.43.0.1:443", "HOSTNAME": pod["metadata"]["name"]}

    def expanded(text: str) -> str:
        return re.sub(
            r"\$(\$)|\$\(([^()]+)\)", lambda match: match[1] or known.get(match[2], match[0]), text
        )

    for source in spec.get("envFrom") or ():
        for name, content in _read_reference(source, data)[1].items():
            known[source.get("prefix", "") + name] = content.decode()
    for variable in spec.get("env") or ():
        wanted, entries = _read_reference(variable.get("valueFrom") or {}, data)
        value = entries[wanted["key"]].decode() if wanted else expanded(variable.get("value", ""))
        is_field = "fieldRef" in (variable.get("valueFrom") or {})
        known[variable["name"]] = address if is_field else value
    volumes = {volume["name"]: volume for volume in pod["spec"].get("volumes") or ()}
    mounts = {"/dev/termination-log": folder / spec["name"]}
    for mount in spec.get("volumeMounts") or ():
        target = folder / "volumes" / mount["name"]
        mounts[mount["mountPath"]] = target / mount.get("subPath", "")
        target.mkdir(parents=True, exist_ok=True)
        _write_volume(volumes[mount["name"]], data, target)
    environ = mounts["/proc/1/environ"] = mounts["/proc/self/environ"] = folder / "environ"
    environ.write_text("".join(f"{name}={value}\0" for name, value in known.items()))
    paths = {inside: str(outside) for inside, outside in mounts.items()}
    return Container(
        command=[localize(expanded(word), paths) for word in spec.get("command") or ()],
        arguments=[localize(expanded(word), paths) for word in spec.get("args") or ()],
        environment={name: localize(value, paths) for name, value in known.items()},
        address=address,
        namespace=pod["metadata"]["namespace"],
        paths=paths,
    )


def refresh_config_maps(pod: Json, spec: Json, data: Data, folder: Path) -> None:
    """Update the container's mounted ConfigMaps. Like a real kubelet, leave a `subPath` alone."""
    names = {mount["name"] for mount in spec.get("volumeMounts") or () if "subPath" not in mount}
    for volume in pod["spec"].get("volumes") or ():
        if volume["name"] in names and "configMap" in volume:
            _write_volume(volume, data, folder / "volumes" / volume["name"])


def _write_volume(volume: Json, data: Data, target: Path) -> None:
    wanted, entries = _read_reference(volume, data)
    for item in wanted.get("items") or [{"key": name, "path": name} for name in entries]:
        file, content = target / item["path"], entries[item["key"]]
        if not file.exists() or file.read_bytes() != content:
            file.parent.mkdir(parents=True, exist_ok=True)
            draft = target.with_name(f".{target.name}")  # A process may watch the volume.
            draft.touch(0o600)  # PostgreSQL's client refuses a key that others may read
            draft.write_bytes(content)
            draft.replace(file)


def localize(text: str, paths: Mapping[str, str]) -> str:
    """Replace container paths in the text with local paths."""
    inside = "|".join(re.escape(path) for path in sorted(paths, key=len, reverse=True))
    return re.sub(rf"({inside})(?![\w.-])", lambda match: paths[match[0]], text)


def _read_reference(source: Json, data: Data) -> tuple[Json, dict[str, bytes]]:
    """Read the ConfigMap or Secret that a volume or environment variable refers to.

    Return the reference and the data, or two empty dicts if `source` has no such reference.
    """
    for field, wanted in source.items():
        for kind in ("ConfigMap", "Secret"):
            if field.lower().startswith(kind.lower()):
                return wanted, data(kind, wanted.get("secretName") or wanted["name"])
    return {}, {}
