"""Writes a project's `.envrc`, which prepares a new shell. `make setup` runs this module."""

from pathlib import Path
from typing import Final

from honeydue.clients.pulumi.state import PASSPHRASE_FILE

_CONTENT: Final = f"""\
# Prepares a shell for `ops` and `pulumi`. In bash or zsh, run `source .envrc`. With direnv, run
# `direnv allow` once. Git ignores this file, so you may add a secret at its end.

# A rehearsal has tools and a passphrase of its own, and must get nothing of production's.
if [ -n "${{HONEYDUE_REHEARSAL_BACKEND-}}" ]; then
  echo "This shell stays with the rehearsal. For production, open a new shell." >&2
  return 0
fi

_venv="$(dirname -- "${{BASH_SOURCE:-$0}}")/.venv"
if ! [ "${{VIRTUAL_ENV-}}" -ef "$_venv" ]; then
  source "$_venv/bin/activate"
fi
unset _venv

if [ -z "${{PULUMI_CONFIG_PASSPHRASE+set}}${{PULUMI_CONFIG_PASSPHRASE_FILE-}}" ]; then
  export PULUMI_CONFIG_PASSPHRASE_FILE={PASSPHRASE_FILE}
fi
"""


def write_if_missing(folder: Path) -> None:
    """Write the file so that only its owner can read it, because they may add a secret."""
    file = folder / ".envrc"
    if file.exists() or file.is_symlink():
        return
    file.touch(mode=0o600)
    file.write_text(_CONTENT)
    print("Wrote .envrc. In each new shell, run: source .envrc")


if __name__ == "__main__":
    write_if_missing(Path.cwd())
