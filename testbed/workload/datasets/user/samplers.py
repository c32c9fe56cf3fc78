"""What the sampler of a `DataLoader` says about its samples: which of them it draws, and how often."""

import copy
from itertools import islice
from typing import Any

import numpy as np
lazy from scipy.optimize import brentq
lazy from torch.utils.data import (
    BatchSampler,
    DistributedSampler,
    RandomSampler,
    SequentialSampler,
    Subset,
    WeightedRandomSampler,
)

from testbed.workload.datasets.base import Array
from testbed.workload.seeding import seed_global_rngs

MAX_REPEATS = 100
"""Maximum length of a sampler as a multiple of its dataset's, which bounds the iteration of an endless one."""
NUM_DRAWS, MAX_EPOCHS = 50_000, 16
"""Bounds on each of the two trials of a sampler whose samples vary."""
MAX_VARIANCE = 0.03
"""Relative variance of the samples' frequencies that is tolerated, as from dropping a bucket's last batch."""
CRITICAL_VALUE = 4.0
"""Standard errors by which the two trials must be correlated."""


def apply_sampler(loader: Any, label: str, *, is_training: bool) -> tuple[Any, Array | None]:
    """Return the part of a loader's dataset that its sampler draws from, and the weights if they are unequal.

    Raises:
        ValueError: If it draws some samples more often than others in a way that a worker cannot follow.
    """
    outer = loader.sampler if loader.batch_sampler is None else loader.batch_sampler
    sampler: Any = outer.sampler if type(outer) is BatchSampler else outer
    size = len(loader.dataset)
    weights = None
    if type(sampler) in (RandomSampler, SequentialSampler):
        indices = np.arange(len(sampler.data_source))
    elif getattr(type(sampler), "__iter__", None) is WeightedRandomSampler.__iter__:
        indices = np.flatnonzero(sampler.weights.numpy())
        weights = _find_frequencies(sampler, sampler.weights.numpy()[indices], label)
    elif np.array_equal(indices := _draw_epoch(sampler, size, 0), _draw_epoch(sampler, size, 1)):
        indices = np.asarray(sampler.indices) if len(getattr(sampler, "indices", ())) == len(indices) else indices
    else:
        indices = np.asarray(getattr(sampler, "indices", range(size)))
        if not _is_uniform(sampler, indices, size):
            problem = f"{type(sampler).__name__} draws some samples of {label} more often than others"
            hint = "give a WeightedRandomSampler their weights" if is_training else "remove the sampler"
            raise ValueError(f"{problem}, which workers cannot follow; {hint}, or select them with a Subset")
    if len(indices) and not -size <= indices.min() <= indices.max() < size:
        raise ValueError(f"the sampler of {label} has indices beyond its {size:,} samples; correct them")
    if weights is not None and not is_training:
        raise ValueError(f"the sampler of {label} has weights, but each of its samples is scored once; remove it")
    is_whole = np.array_equal(indices, np.arange(size))
    return loader.dataset if is_whole else Subset(loader.dataset, indices.tolist()), weights


def _find_frequencies(sampler: Any, weights: Array, label: str) -> Array | None:
    """Return how often a `WeightedRandomSampler` draws each sample, relative to the mean, or None if equally often."""
    if not (np.isfinite(weights) & (weights > 0)).all():
        raise ValueError(f"the sampler of {label} has a weight that is negative or not finite; correct it")
    draws_all = not sampler.replacement and sampler.num_samples >= len(weights)
    if draws_all or len(np.unique(weights)) <= 1:
        return None
    frequencies: Array = weights / weights.min()
    if not sampler.replacement:
        # Such a draw is like one with replacement that continues until it has enough distinct samples. A sample is
        # therefore in an epoch with the probability 1 - exp(-weight * t), for the t that gives the epoch its size.
        t = brentq(lambda t: -np.expm1(-frequencies * t).sum() - sampler.num_samples, 0, 50, xtol=1e-30, maxiter=1000)
        frequencies = -np.expm1(-frequencies * t)
    return frequencies / frequencies.mean()  # type: ignore[no-any-return]


def _is_uniform(sampler: Any, indices: Array, size: int) -> bool:
    """Return whether a sampler draws some indices equally often, which leaves two trials' counts uncorrelated."""
    num_epochs = min(max(NUM_DRAWS // size, 1), MAX_EPOCHS)
    counts = []
    for seeds in np.arange(2 * num_epochs).reshape(2, -1).tolist():
        drawn = np.concatenate([_draw(sampler, size, seed) for seed in seeds]) % size
        count = np.bincount(drawn, minlength=size)[np.unique(indices % size)]
        counts.append(count / max(count.mean(), 1e-9) - 1)
    first, second = counts
    error = first.std() * second.std() / np.sqrt(len(first))
    return bool((first * second).mean() <= max(MAX_VARIANCE, CRITICAL_VALUE * error))


def _draw_epoch(sampler: Any, size: int, seed: int) -> Array:
    """Return the sorted indices of one epoch. If the sampler is endless, they are those that it draws equally often."""
    indices = _draw(sampler, MAX_REPEATS * size, seed)
    if len(indices) < MAX_REPEATS * size:
        return np.sort(indices)
    distinct, counts = np.unique(indices, return_counts=True)
    is_uniform = counts.var() <= counts.mean() + MAX_VARIANCE * counts.mean() ** 2
    return distinct if is_uniform else np.sort(indices[:size])


def _draw(sampler: Any, limit: int, seed: int) -> Array:
    """Return the first indices of a sampler or batch sampler."""
    if hasattr(sampler, "set_epoch") and not isinstance(sampler, DistributedSampler):  # that one selects a part
        sampler = copy.copy(sampler)
        sampler.set_epoch(seed)
    with seed_global_rngs(seed):
        batches = ([item] if type(item) is int or np.ndim(item) == 0 else item for item in sampler)
        return np.fromiter(islice((int(i) for batch in batches for i in batch), limit), np.int64)
