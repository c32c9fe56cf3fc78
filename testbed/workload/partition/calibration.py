"""The workers whose batches estimate the mean of all workers' BatchNorm statistics."""

from collections import Counter
from collections.abc import Sequence

import numpy as np

MIN_BATCH_COST = 8
"""Number of samples that a smaller batch counts for, since its forward pass is hardly faster."""
SAMPLES_PER_WORKER = 16
"""Part of the budget that admits one more worker. Sites differ, so large batches must not leave most of them out."""


def allocate_batches(weights: Sequence[float], num_samples: int, batch_size: int) -> list[tuple[int, int, float]]:
    """Divide a budget of samples among workers with the given weights.

    Returns:
        The index of each chosen worker, its number of batches, and the weight of their mean.
    """
    shares = np.array(weights) / sum(weights)
    max_workers = max(1, num_samples // SAMPLES_PER_WORKER)
    num_batches = max(1, num_samples // max(batch_size, MIN_BATCH_COST))
    if len(shares) <= max(max_workers, num_batches):
        return [(index, max(1, round(share * num_batches)), share) for index, share in enumerate(shares.tolist())]

    # One draw from each equal part of the total weight. A fixed stride could coincide with a pattern among the workers.
    num_batches = max(max_workers, num_batches)
    positions = (np.arange(num_batches) + np.random.default_rng(0).random(num_batches)) / num_batches
    counts = Counter(np.searchsorted(shares.cumsum(), positions).tolist())
    return [(index, count, count / num_batches) for index, count in counts.items()]
