"""Random number streams of a run: an independent one for every purpose and place, all derived from its seed."""

from __future__ import annotations

import numpy as np

from testbed.spec.purpose import Purpose


def stream(seed: int, purpose: Purpose, *place: int) -> np.random.Generator:
    """An independent stream for a purpose and a place; without arithmetic on seeds, so that none collide."""
    return np.random.default_rng(np.random.SeedSequence(seed, spawn_key=(int(purpose), *place)))
