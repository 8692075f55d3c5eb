"""The parts of `ops move`, which switches between a manually built cluster and this stack."""
