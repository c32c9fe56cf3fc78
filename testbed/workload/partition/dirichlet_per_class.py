"""The number of samples of each class that `dirichlet_per_class` gives to each worker or site.

Each class is divided in Dirichlet-distributed proportions, so sizes differ. From Yurochkin et al.: Bayesian
Nonparametric Federated Learning of Neural Networks, 2019.
"""

import math
from collections.abc import Sequence

import numpy as np
import numpy.typing as npt

from testbed.spec.rng import RngStream, make_rng

type Counts = npt.NDArray[np.int64]

MIN_SAMPLES = 10
MAX_DRAWS = 1000


def get_min_samples(num_samples: int, num_workers: int) -> int:
    """Return the number of samples that every worker gets: `MIN_SAMPLES`, or half the mean if that is less."""
    return min(MIN_SAMPLES, math.ceil(num_samples / num_workers / 2))


def draw_class_counts(totals: Sequence[int], owners: Sequence[int], seed: int, alpha: float) -> tuple[Counts, bool]:
    """Divide the classes among parts, drawing again until every worker has its minimum.

    Args:
        totals: Number of samples of each class.
        owners: Number of workers that share each part.
        seed: Seed of the run.
        alpha: Dirichlet concentration.

    Returns:
        The counts by part and class, and whether the largest parts had to fill up the smallest because no draw passed.
    """
    rng = make_rng(seed, RngStream.SPLIT, 3)
    minimums = get_min_samples(sum(totals), sum(owners)) * np.array(owners)
    for _ in range(MAX_DRAWS):
        counts = _draw_once(totals, len(owners), alpha, rng)
        if (counts.sum(axis=1) >= minimums).all():
            return counts, False
    _fill_smallest(counts, minimums)
    return counts, True


def _draw_once(totals: Sequence[int], num_parts: int, alpha: float, rng: np.random.Generator) -> Counts:
    """Divide each class in turn among the parts that are still below the mean size."""
    counts = np.zeros((num_parts, len(totals)), np.int64)
    sizes = np.zeros(num_parts, np.int64)
    mean_size = sum(totals) / num_parts
    for label, total in enumerate(totals):
        eligible = np.flatnonzero(sizes < mean_size)
        proportions = rng.dirichlet(np.full(len(eligible), alpha))
        ends = np.rint(total * proportions.cumsum())
        counts[eligible, label] = np.diff(ends, prepend=0)
        sizes += counts[:, label]
    return counts


def _fill_smallest(counts: Counts, minimums: Counts) -> None:
    """Move samples of the largest part's main class to the smallest part, until each has its minimum."""
    surplus = counts.sum(axis=1) - minimums
    while surplus.min() < 0 < surplus.max():
        smallest, largest = surplus.argmin(), surplus.argmax()
        label = counts[largest].argmax()
        moved = min(-surplus[smallest], surplus[largest], counts[largest, label])
        counts[largest, label] -= moved
        counts[smallest, label] += moved
        surplus[largest] -= moved
        surplus[smallest] += moved
