"""Pure functions that decide what a run will do, whether it is dangerous, and what to do next."""
