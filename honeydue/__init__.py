"""What production is. `__main__.py` is its table of contents."""

import gc

# The providers' types are so many objects that looking for unused ones takes a fifth of Python's
# time in a preview. So that is done less often.
gc.set_threshold(70_000)
