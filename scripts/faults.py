"""`make faults`: injects every failure at every kind of step.

python -m scripts.faults [NUMBER…]       run only the failures at these indexes of FAILURES
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from tests.support.lab import FAILURES, Lab

for failure in [FAILURES[int(number)] for number in sys.argv[1:]] or FAILURES:
    with tempfile.TemporaryDirectory() as folder:
        lab = Lab(Path(folder))
        with lab.serving():
            lab.up_through(failure)
            steps = len(lab.hit)
            lab.lose_a_node()
            lab.up_through(failure)
            print(f"{failure.name}: repaired at {steps + len(lab.hit)} steps", flush=True)
