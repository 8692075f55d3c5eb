"""The components of the Pulumi program. `__main__.py` is their table of contents."""

import atexit
import gc
import sys
from collections.abc import Iterator
from contextlib import contextmanager

# Pulumi and its provider SDKs allocate many long-lived objects, so collect garbage less often.
gc.set_threshold(70_000)
# Skip the collection at exit, which takes up to a second with those SDKs loaded.
atexit.register(gc.freeze)


@contextmanager
def fast_imports() -> Iterator[None]:
    """Pause garbage collection during imports, then exclude their objects from later collections.

    The provider SDKs define thousands of classes, which the collector would scan repeatedly.
    """
    loaded = len(sys.modules)
    gc.disable()
    try:
        yield
        # `ops` reruns the program in one process. Freezing again would leak the previous run.
        if len(sys.modules) > loaded:
            gc.freeze()
    finally:
        gc.enable()
