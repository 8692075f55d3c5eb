"""`make faults`: every trouble at every kind of step.

python -m tests.faults [NUMBER…]       only these troubles, as TROUBLES has them
"""

from __future__ import annotations

import sys
import tempfile
from pathlib import Path

from tests.faults.lab import TROUBLES, Lab

for trouble in [TROUBLES[int(number)] for number in sys.argv[1:]] or TROUBLES:
    with tempfile.TemporaryDirectory() as folder:
        lab = Lab(Path(folder))
        with lab.serving():
            lab.up_through(trouble)
            steps = len(lab.hit)
            lab.lose_a_node()
            lab.up_through(trouble)
            print(f"{trouble.name}: repaired at {steps + len(lab.hit)} steps", flush=True)
