"""Starts `ops` and `python -m ops`. The commands are in `ops.cli`."""

import atexit
import gc
import io
import locale
import os
import sys


def main() -> int:
    # Settings files are UTF-8 on every machine, and Python takes the terminal's encoding for all
    # files. It can be told only when it starts. Pulumi's own Python inherits it.
    if locale.getpreferredencoding(do_setlocale=False).lower() != "utf-8":
        os.environ["PYTHONUTF8"] = "1"
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(errors="replace")  # a terminal without "…" shows "?"

    # Looking for unused objects among the providers' types takes a third of a second at the end.
    atexit.register(gc.freeze)

    # Pulumi's gRPC runs in this process. On a Mac it would write into the pipes of the programs
    # that we start, or close them (grpc issues 19208 and 37642). It reads this when it is imported.
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")

    try:
        from ops import cli  # noqa: PLC0415 - after the lines above

        return cli.main(sys.argv[1:])
    except ModuleNotFoundError as error:
        sys.exit(
            f"error: this Python lacks the package {error.name}\n"
            "  fix: make setup && source .venv/bin/activate"
        )


if __name__ == "__main__":
    sys.exit(main())
