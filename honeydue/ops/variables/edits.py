"""Plans which entries `ops config set` and `unset` change, or refuses. It writes nothing."""

import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from honeydue import suggest
from honeydue.advice import Step, choices, rerun
from honeydue.config.changes import Config, short_name, value
from honeydue.config.loading.plaintext import is_secret
from honeydue.config.loading.plaintext_mistakes import is_listed_as_public
from honeydue.config.models.services import Services
from honeydue.config.models.texts import GivenText
from honeydue.config.models.validators import OWN_VARIABLE
from honeydue.config.models.variables import references
from honeydue.errors import OpsError
from honeydue.ops.variables.entries import SHARED, Entries, NamedValue, ValueKind

Edit = dict[NamedValue, str | None]
"""Maps an entry to its new value, or to None to remove it."""


@dataclass(frozen=True)
class Editor:
    """Plans edits of one service's entries, or of the shared ones. Methods raise OpsError."""

    written: Config
    entries: Entries
    services: Services
    service: str

    def set_variables(self, values: Mapping[str, str]) -> Edit:
        """Return the edit that sets these variables, and existing build arguments of that name."""
        edit: Edit = {}
        for name, text in values.items():
            variable = NamedValue(self.service, name, ValueKind.VARIABLE)
            self.require_valid_name(variable)
            edit[variable] = text
            argument = NamedValue(self.service, name, ValueKind.BUILD_ARGUMENT)
            if argument in self.entries:
                edit[argument] = text
            self._refuse_plaintext(variable, text)
        return edit

    def set_secret(self, name: str, text: str) -> Edit:
        """Return the edit that sets a secret, and removes the variable that would hide it."""
        edit: Edit = {NamedValue(self.service, name, ValueKind.SECRET): text}
        variable = NamedValue(self.service, name, ValueKind.VARIABLE)
        if variable in self.entries and not _passes_on(variable, self.entries[variable]):
            edit[variable] = None
        return edit

    def unset(self, names: Sequence[str]) -> Edit:
        """Return the edit that removes the variables, build arguments and secrets of that name."""
        edit: Edit = {}
        for name in names:
            kinds = (ValueKind.VARIABLE, ValueKind.BUILD_ARGUMENT, ValueKind.SECRET)
            wanted = [NamedValue(self.service, name, kind) for kind in kinds]
            found = [entry for entry in wanted if entry in self.entries]
            if not found:
                scope = f"for {self.service}" if self.service else "as a shared value"
                listing = Step("to see what is set, and for which service", suggest.ops("config"))
                raise OpsError(f"nothing was removed: {name} is not set {scope}", listing)
            edit |= dict.fromkeys(found)
        return edit

    def list_overrides(self, names: Collection[str]) -> list[NamedValue]:
        """Return the services' own values of these names. With a `service`, only its values."""
        overrides = []
        for entry, given in self.entries.items():
            is_in_scope = entry.service in self.services and self.service in (SHARED, entry.service)
            if is_in_scope and entry.name in names and not _passes_on(entry, given):
                overrides.append(entry)
        return overrides

    def require_valid_name(self, entry: NamedValue) -> None:
        """Refuse a new name without a capital, which is probably that of another setting.

        An existing name, such as `http_proxy`, may be changed, but is no valid name for a service's
        own secret. The error does not repeat the name, because it may be a pasted secret.
        """
        is_known = any(other.name == entry.name for other in self.entries)
        is_own_secret = entry.kind is ValueKind.SECRET and bool(entry.service)
        if re.fullmatch(OWN_VARIABLE, entry.name) or (is_known and not is_own_secret):
            return
        raise OpsError(
            "nothing was written: a new NAME must begin with a capital letter",
            "`ops config` sets only the application's variables and secrets. For a setting such as "
            "replicas or hcloudToken, see docs/reference/settings.md",
        )

    def refuse_sharing_by_mistake(self, names: Collection[str]) -> None:
        """Refuse a new shared value if a service has its own: --service was probably forgotten."""
        if self.service:
            return
        shared = {entry.name for entry in self.entries if entry.service == SHARED}
        overrides = self.list_overrides(set(names) - shared)
        if not overrides:
            return
        name = overrides[0].name
        owners = list(dict.fromkeys(entry.service for entry in overrides if entry.name == name))
        steps = [rerun(f"to change it for {owner},", f"with --service {owner}") for owner in owners]
        raise OpsError(
            f"nothing was written: {name} is not shared, and is set only for {', '.join(owners)}",
            choices(*steps, rerun("to add a shared value,", "with --shared")),
        )

    def _refuse_plaintext(self, variable: NamedValue, text: str) -> None:
        """Refuse a value that is a secret, or that would take the place of one."""
        name = variable.name
        command = suggest.ops("config set --secret", name, service=self.service)
        encrypt = Step("to encrypt it", command)
        if self._has_secret(name) and not _passes_on(variable, text):
            raise OpsError(f"nothing was written: {name} is a secret", encrypt)
        given = GivenText(tuple(short_name(variable.path).split(".")), "variable", name, text)
        public = value(self.written, "honeydue:public") or ()
        if is_secret(name, text) and not is_listed_as_public(given, public):
            exempt = f"If it is no secret, add {name} to the list honeydue:public in the stack file"
            raise OpsError(f"nothing was written: {name} looks like a secret", encrypt, exempt)

    def _has_secret(self, name: str) -> bool:
        """Return True if a secret has this name. A service may also get a shared one."""
        if NamedValue(self.service, name, ValueKind.SECRET) in self.entries:
            return True
        is_shared = NamedValue(SHARED, name, ValueKind.SECRET) in self.entries
        return is_shared and self.services[self.service].gets_secret(name)


def _passes_on(entry: NamedValue, given: object) -> bool:
    """Return True for a service's variable that refers to its own name, as in `KEY: $(KEY)`.

    That is no value of its own: it passes on the secret or the shared variable.
    """
    is_expanded = bool(entry.service) and entry.kind in (ValueKind.VARIABLE, ValueKind.PRE_DEPLOY)
    return is_expanded and entry.name in references(str(given))
