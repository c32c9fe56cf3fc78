"""Byzantine-robust aggregation rules.

Yin, Chen, Ramchandran, Bartlett: "Byzantine-Robust Distributed Learning", ICML 2018 (median and trimmed mean);
Blanchard, El Mhamdi, Guerraoui, Stainer: "Machine Learning with Adversaries", NIPS 2017 (Krum).
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api.client_updates import AttackOptions
from testbed.api.datatypes import Vector
from testbed.api.options import Options, Requirement, RunSettings
from testbed.api.vectors import weighted_mean


def coordinate_median(vectors: Sequence[Vector]) -> Vector:
    """Compute the median of each coordinate. NaN counts as the largest value.

    Args:
        vectors: Vectors of equal length.

    Returns:
        The middle values, or the mean of the two middle values if the number of vectors is even.
    """
    return _average_middle(vectors, (len(vectors) - 1) // 2)


def trimmed_mean(vectors: Sequence[Vector], trim: float) -> Vector:
    """Average each coordinate without its largest and smallest values. NaN counts as the largest value.

    Args:
        vectors: Vectors of equal length.
        trim: Fraction of the values to drop at each end, rounded down to a whole number of values.

    Returns:
        The unweighted mean of the remaining values.

    Raises:
        ValueError: If `trim` is not in [0, 0.5).
    """
    if not 0 <= trim < 0.5:
        raise ValueError(f"trim must be in [0, 0.5), got {trim}")
    return _average_middle(vectors, _count_trimmed(trim, len(vectors)))


def select_krum(vectors: Sequence[Vector], num_faulty: int, count: int = 1) -> list[int]:
    """Select the vectors with the smallest sum of squared distances to their n - f - 2 nearest neighbours.

    Args:
        vectors: The n vectors, of equal length.
        num_faulty: Number f of faulty vectors to tolerate. The guarantee requires n >= 2 f + 3.
        count: Number of vectors to select: 1 for Krum, and more for Multi-Krum.

    Returns:
        The indices of the selected vectors, in increasing order. Ties favour lower indices.
    """
    size = len(vectors)
    distances = np.full((size, size), np.inf)
    with np.errstate(invalid="ignore"):
        for i in range(size):
            for j in range(i):
                distances[i, j] = distances[j, i] = np.square(vectors[i] - vectors[j], dtype=np.float64).sum()
    scores = np.sort(distances, axis=1)[:, : max(1, size - num_faulty - 2)].sum(axis=1)
    return sorted(np.argsort(scores, kind="stable")[:count].tolist())


def _count_trimmed(trim: float, size: int) -> int:
    return min(int(trim * size + 1e-9), (size - 1) // 2)  # 0.29 * 100 is 28.999...


def _average_middle(vectors: Sequence[Vector], num_dropped: int) -> Vector:
    return weighted_mean(list(np.sort(vectors, axis=0)[num_dropped : len(vectors) - num_dropped]))


@dataclass(frozen=True, kw_only=True)
class AggregationOptions(Options):
    """Hyperparameters that select the server's aggregation rule."""

    aggregator: Literal["mean", "median", "trimmed_mean", "krum"] = "mean"
    """Aggregation rule. The median and the trimmed mean are coordinate-wise and ignore sample counts."""
    trim: Annotated[float, Gt(0), Lt(0.5)] = 0.2
    """Fraction of the values that `trimmed_mean` drops at each end."""
    krum_faulty: Annotated[int, Ge(0), Le(1_000_000)] | None = None
    """f: faulty updates that `krum` tolerates; by default the most that n >= 2 f + 3 allows."""
    krum_keep: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """Number of updates that `krum` selects and averages; more than 1 gives Multi-Krum."""

    def _iter_requirements(self) -> Iterator[Requirement]:
        yield from super()._iter_requirements()
        yield self.aggregator == "trimmed_mean", '"aggregator: trimmed_mean"', ["trim"]
        yield self.aggregator == "krum", '"aggregator: krum"', ["krum_faulty", "krum_keep"]

    @property
    def is_weighted(self) -> bool:
        """Whether the rule uses the weights of the updates."""
        return self.aggregator in ("mean", "krum")

    def aggregate(self, vectors: Sequence[Vector], weights: Sequence[float] | None = None) -> Vector:
        """Apply the aggregation rule. Robust rules ignore vectors that are not finite, unless all of them are not.

        Args:
            vectors: Gradients or models of equal length.
            weights: Weight of each vector in the mean and in Multi-Krum. Defaults to uniform weights.

        Returns:
            The aggregate.
        """
        if self.aggregator == "mean":
            return weighted_mean(vectors, weights)
        if finite := [i for i, vector in enumerate(vectors) if np.isfinite(vector).all()]:
            vectors, weights = [vectors[i] for i in finite], weights and [weights[i] for i in finite]
        if self.aggregator == "median":
            return coordinate_median(vectors)
        if self.aggregator == "trimmed_mean":
            return trimmed_mean(vectors, self.trim)
        num_faulty = self._count_tolerated(len(vectors))
        selected = select_krum(vectors, num_faulty, min(self.krum_keep, len(vectors) - num_faulty))
        return weighted_mean([vectors[i] for i in selected], weights and [weights[i] for i in selected])

    def _count_tolerated(self, size: int) -> int:
        """Return the number of faulty updates that the rule tolerates among `size`, which failures may reduce."""
        if self.aggregator == "krum":
            limit = max(0, (size - 3) // 2)
            return limit if self.krum_faulty is None else min(self.krum_faulty, (size - 1) // 2)
        return (size - 1) // 2 if self.aggregator == "median" else _count_trimmed(self.trim, size)

    def check(self, run: RunSettings) -> None:
        """Reject Krum if a round has too few updates."""
        super().check(run)
        if self.aggregator != "krum":
            return
        size, required = self.count_updates(run.num_workers), 2 * (self.krum_faulty or 0) + 3
        if size < required:
            hint = "lower krum_faulty or use more workers" if self.krum_faulty else "use more workers"
            raise ValueError(f"krum requires 2 f + 3 = {required} updates per round, but there are {size}; {hint}")
        if self.krum_keep > (limit := size - self._count_tolerated(size)):
            raise ValueError(f"krum_keep exceeds n - f = {limit}, so faulty updates would be kept; lower either")

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        """Warn if a robust rule tolerates no faulty update, or fewer than a round may contain."""
        yield from super().iter_warnings(run)
        if self.aggregator == "mean":
            return
        size = self.count_updates(run.num_workers)
        tolerated, faulty = self._count_tolerated(size), min(max(AttackOptions.of(self).faulty, run.flip_labels), size)
        if tolerated < faulty:
            yield f"{self.aggregator} tolerates {tolerated} faulty updates of {size}, but a round can have {faulty}"
        elif not tolerated and self.aggregator != "krum":
            hint = "use more workers" if size < 3 else "raise trim"
            yield f"{self.aggregator} drops none of {size} updates, so it is the unweighted mean; {hint}"
