"""Serves all fake Pulumi providers until SIGTERM: `python -m rehearsal.plugins FIRST_PORT`.

The engine attaches to them by PULUMI_DEBUG_PROVIDERS=hcloud:21234,cloudflare:21235,…
"""

import signal
import sys
import threading

from rehearsal.plugins import PACKAGES
from rehearsal.plugins.server import start

ended = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: ended.set())
plugins = [start(package, port)[0] for port, package in enumerate(PACKAGES, int(sys.argv[1]))]
while not ended.wait(1.0):
    pass
for plugin in plugins:
    plugin.stop()
