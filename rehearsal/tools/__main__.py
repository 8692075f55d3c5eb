"""`python -m rehearsal.tools [all]`: install the tools, so that no test waits for them.

Without `all`, these are the tools of the fast tests, which need no official provider.
"""

import sys

from rehearsal.environment import variables
from rehearsal.home import Home, RehearsalError
from rehearsal.terminal import waiting
from rehearsal.tools import binaries, pulumi

try:
    with waiting("Downloading or building the test tools (first run only)"):
        home = Home.current()
        if "all" in sys.argv:
            pulumi.install(home, *binaries.PRODUCTION, *binaries.IMAGES, *binaries.TESTS)
            pulumi.install_plugins(home, variables(home), build=True)
        else:
            pulumi.install(home, *binaries.PRODUCTION)
except RehearsalError as error:
    sys.exit(f"error: {error}")
