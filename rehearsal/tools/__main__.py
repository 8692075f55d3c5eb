"""`python -m rehearsal.tools [images]`: install the tools, so that no test waits for them."""

import sys

from rehearsal.environment import variables
from rehearsal.home import Home, RehearsalError
from rehearsal.terminal import waiting
from rehearsal.tools import binaries, pulumi

try:
    with waiting("Downloading or building the test tools (first run only)"):
        more = binaries.IMAGES if "images" in sys.argv else ()
        home = Home.current()
        pulumi.install(home, *binaries.PRODUCTION, binaries.WORKFLOWS, *more)
        pulumi.install_plugins(home, variables(home), build=True)
except RehearsalError as error:
    sys.exit(f"error: {error}")
