"""The components of the Pulumi program. `__main__.py` is their table of contents."""

import atexit
import gc

# Pulumi and its provider SDKs allocate many long-lived objects, so collect garbage less often.
gc.set_threshold(70_000)
# Skip the collection at exit, which takes up to a second with those SDKs loaded.
atexit.register(gc.freeze)
