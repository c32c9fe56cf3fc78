"""Independent random number streams derived from the seed of a run."""

from enum import IntEnum

lazy import numpy as np


class RngStream(IntEnum):
    """Stream identifiers. Results depend on these values, so only append new ones."""

    SPLIT = 0
    ORDER = 1
    JITTER = 2
    NODE = 3
    EVENTS = 4
    TRAFFIC = 5
    STRAGGLERS = 6
    VALIDATION = 7
    STEP = 8
    FAILURES = 9
    CLIENTS = 10
    LOOP = 11
    EVALUATION = 20


def make_rng(seed: int, stream: RngStream, *indices: int) -> np.random.Generator:
    """Create the generator for `stream` and `indices`."""
    return np.random.default_rng(make_seed_sequence(seed, stream, *indices))


def make_seed_sequence(seed: int, stream: RngStream, *indices: int) -> np.random.SeedSequence:
    """Create the seed of that generator. Spawn keys avoid the collisions of seed arithmetic."""
    words = (seed, 0, 0, 0, stream, *indices)
    if min(words) >= 0 and max(words) < 2**32:  # NumPy takes most of its time to assemble these words
        return np.random.SeedSequence(np.array(words, np.uint32))
    return np.random.SeedSequence(seed, spawn_key=(int(stream), *indices))
