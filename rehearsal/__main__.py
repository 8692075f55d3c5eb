"""The entry point of `python -m rehearsal`. The commands are defined in `rehearsal.cli`."""

import sys
from pathlib import Path

from rehearsal import container

if container.wanted():
    from rehearsal.container import main
elif not Path(sys.prefix, ".set-up").exists() and Path(sys.prefix, ".operator").exists():
    sys.exit("error: the rehearsal's packages are not installed\n  fix: make setup-rehearsal")
else:
    from rehearsal.cli import main

sys.exit(main(sys.argv[1:]))
