"""`python -m rehearsal.tools [images]`: makes the programs, so that no test waits for them."""

import sys

from rehearsal.home import Home, RehearsalError
from rehearsal.tools import binaries, pulumi
from rehearsal.tools.cache import waiting

try:
    with waiting("The programs of the tests are fetched or built (once)"):
        more = binaries.IMAGES if "images" in sys.argv else ()
        pulumi.install(Home.current(), *binaries.PRODUCTION, binaries.WORKFLOWS, *more)
except RehearsalError as error:
    sys.exit(f"error: {error}")
