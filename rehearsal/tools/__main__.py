"""`python -m rehearsal.tools [all]`: install the tools, so that no test waits for them.

Without `all`, these are the tools that `make rehearse` installs.
"""

import sys

from rehearsal.environment import variables
from rehearsal.home import Home, RehearsalError
from rehearsal.terminal import waiting
from rehearsal.tools import binaries, pulumi

try:
    with waiting("Downloading or building the test tools (first run only)"):
        wants_all = "all" in sys.argv
        home = Home.current()
        if wants_all:
            pulumi.install(home, *binaries.PRODUCTION, *binaries.IMAGES, *binaries.TESTS)
        else:
            pulumi.install(home, *binaries.PRODUCTION)
        pulumi.install_plugins(home, variables(home), build=wants_all)
except RehearsalError as error:
    sys.exit(f"error: {error}")
