"""The settings reference."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final, Literal, get_args, get_origin

from pydantic import SecretStr

from honeydue.config.models import preset
from honeydue.config.models.base import MAY_BE_OFF, as_text
from honeydue.config.models.services import MountedFile, PreDeploy, RequiredRequest
from honeydue.config.models.settings import Settings
from scripts.reference.markdown import page, table
from scripts.reference.models import UNIONS, Setting, constraint, is_section, settings_of, unwrap

_HEADER: Final = ("Setting", "Type", "Default", "Description")
_TYPES: Final = {
    bool: "boolean",
    SecretStr: "secret",
    Any: "any",
    PreDeploy: "object or list",
    RequiredRequest: "string or object",
}
_INTRODUCTION: Final = """\
Settings are stored under `config:` in the stack file, such as `Pulumi.prod.yaml`. Edit the file, or
use `pulumi config set`. Settings of type *secret* must be encrypted with `--secret`:

    pulumi config set --path honeydue:services.api.replicas 3
    pulumi config set --secret --path honeydue:registry.token

The first line of the stack file links to a [JSON Schema](stack.schema.json), so editors that use
yaml-language-server complete keys and flag typos and plaintext secrets. `pulumi preview` does the
full validation, which also finds missing and conflicting settings."""
_PRESET: Final = f"""\
With `honeydue:preset: honeydue`, these variables are validated and get these defaults. Other
variables are passed through unchanged. An unconfirmed name is conventional, but we have not seen
honeyDue read it, so compare it with your env file. The placeholders in the defaults are:

- `{{api}}`: the API's first host. `{{hosts}}`: all of its hosts.
- `{{origins}}`: the URLs of the admin panel and of the API's other hosts.
- `{{zone}}`: `honeydue:dns.zone`.
- `{{database}}`: `honeydue` in prod, otherwise `honeydue_STACK`.
- `{{connections}}`: {preset.DEFAULT_CONNECTIONS}, or fewer if the pods would exceed
  `honeydue:database.maxConnections` during a rollout."""


def render() -> str:
    top_level = list(settings_of(Settings))
    blocks = ["## Top-level settings", table(_HEADER, (_row(setting, "") for setting in top_level))]
    for setting in top_level:
        model, suffix = _nested(setting.annotation)
        if model:
            blocks += [f"## {setting.key.partition(':')[2]}", f"Under `{setting.key}{suffix}`:"]
            blocks.append(table(_HEADER, _rows(model, "")))
    blocks += ["## Preset variables", _PRESET]
    for key, variables in (("environment", preset.ENVIRONMENT), ("secrets", preset.SECRETS)):
        header = ("Variable", "Default", "Read by", "Description")
        blocks += [f"Under `honeydue:{key}`:", table(header, map(_variable, variables))]
    blocks.append("`Pulumi.prod.yaml` also sets these, which the preset does not validate:")
    rows = ((_name(variable), _description(variable)) for variable in preset.OF_THE_STACK_FILE)
    blocks.append(table(("Variable", "Description"), rows))
    return page("Settings reference", _INTRODUCTION, *blocks)


def _nested(annotation: Any) -> tuple[Any, str]:
    """Return the model nested in a setting, if any, and the path suffix that selects one entry."""
    kind, _ = unwrap(annotation)
    suffix = ""
    if get_origin(kind) is tuple:
        kind, suffix = get_args(kind)[0], "[]"
    elif get_origin(kind) is dict:
        kind, _ = unwrap(get_args(kind)[1])
        suffix = ".PATH" if kind is MountedFile else ".NAME"
    return (kind if is_section(kind) else None), suffix


def _rows(model: Any, prefix: str) -> Iterator[tuple[str, ...]]:
    for setting in settings_of(model):
        yield _row(setting, prefix)
        nested, suffix = _nested(setting.annotation)
        if nested:
            yield from _rows(nested, f"{prefix}{setting.key}{suffix}.")


def _row(setting: Setting, prefix: str) -> tuple[str, ...]:
    name = f"`{prefix}{setting.key}`"
    if ":" in setting.key and _nested(setting.annotation)[0]:
        name = f"[{name}](#{setting.key.partition(':')[2].lower()})"
    description, _, default = setting.description.partition(" Default: ")
    return name, _type(setting.annotation), default[:-1] or _default(setting), description


def _default(setting: Setting) -> str:
    default = setting.field.default
    if setting.field.is_required():
        return "**required**"
    if isinstance(default, str | int):
        return f"`{as_text(default)}`"
    return "see its fields" if is_section(type(default)) else "none"


def _type(annotation: Any) -> str:
    kind, metadata = unwrap(annotation)
    origin, arguments = get_origin(kind), get_args(kind)
    if origin is Literal:
        return ", ".join(map("`{}`".format, arguments))
    if origin in UNIONS:
        return " or ".join(dict.fromkeys(map(_type, arguments)))
    if origin is tuple:
        return f"list of {_type(arguments[0])}"
    if origin is dict:
        return f"map of {_type(arguments[1])}"
    if kind is int:
        return f"integer{_range(metadata)}"
    name = _TYPES.get(kind, "object" if is_section(kind) else "string")
    return f"{name} or `false`" if MAY_BE_OFF in metadata else name


def _range(metadata: list[Any]) -> str:
    low, high = constraint(metadata, "ge"), constraint(metadata, "le")
    if low is None:
        return ""
    return f" ({low} or more)" if high is None else f" ({low} to {high})"


def _variable(variable: preset.Variable) -> tuple[str, ...]:
    unset = "**required**" if variable.required else "none"
    default = f"`{variable.default}`" if variable.default else unset
    return _name(variable), default, ", ".join(variable.targets), _description(variable)


def _name(variable: preset.Variable) -> str:
    return f"`{variable.name}`" + (" (unconfirmed)" if variable.name in preset.UNCONFIRMED else "")


def _description(variable: preset.Variable) -> str:
    example = f", such as `{variable.example}`" if variable.example else ""
    assert variable.meaning, f"{variable.name} needs a meaning"
    return f"{variable.meaning[0].upper()}{variable.meaning[1:]}{example}."
