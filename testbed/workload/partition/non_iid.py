"""Non-iid partitions: parts that differ between workers in their labels or their size. Pure functions of the seed.

Flower's and FedLab's partitioners are not used: they depend on whole frameworks (Hugging Face's `datasets`, other
versions of torch), and expect data sets of their own types, where this module only needs an array of labels.

Every sample belongs to exactly one worker, and every worker gets some if `testbed.workload.partition.class_counts` finds no fault.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeAlias

import numpy as np
import numpy.typing as npt

from testbed.spec.purpose import Purpose
from testbed.spec.rng import stream
from testbed.spec.run import Partition
from testbed.workload.partition.iid import Indices, iid

Labels: TypeAlias = npt.NDArray[np.uint8]


def dirichlet(labels: Labels, workers: int, seed: int, alpha: float) -> list[Indices]:
    """Parts of equal size, whose shares of labels come from a Dirichlet distribution.

    Hsu, Qi, Brown: Measuring the Effects of Non-Identical Data Distribution for Federated Visual
    Classification, 2019. `alpha` is the concentration for each label, as in most later papers; 100 is nearly iid. Once
    a label is used up, workers that still need some of it get other labels. So a few workers are more alike than the
    distribution implies: with 0.1 and ten labels, each of ten workers mostly holds two to four, each of a thousand
    one or two.
    """
    rng = stream(seed, Purpose.SPLIT)
    piles = _piles(labels, rng)
    left = np.array([len(pile) for pile in piles])
    shares = rng.dirichlet(alpha * left / left.mean(), workers)
    wanted = np.array([len(part) for part in np.array_split(labels, workers)])
    taken = np.zeros((workers, len(piles)), np.int64)
    while left.any():  # each round ends with a label used up, or with every worker complete
        weights = np.where(left > 0, shares, 0.0)
        weights[weights.sum(axis=1) == 0] = left  # all labels that this worker prefers are used up
        asked = rng.multinomial(wanted, weights / weights.sum(axis=1, keepdims=True))
        for label in np.flatnonzero(asked.sum(axis=0) > left):
            asked[:, label] = rng.multivariate_hypergeometric(asked[:, label], left[label])
        taken, wanted, left = taken + asked, wanted - asked.sum(axis=1), left - asked.sum(axis=0)
    return _dealt(piles, taken)


def shards(labels: Labels, workers: int, seed: int, each: float) -> list[Indices]:
    """Sort samples by label, cut them into equal shards, and give every worker `each` random ones.

    McMahan et al.: Communication-Efficient Learning of Deep Networks from Decentralized Data, 2017.
    """
    rng = stream(seed, Purpose.SPLIT)
    pieces = np.array_split(np.concatenate(_piles(labels, rng)), workers * int(each))
    hands = rng.permutation(len(pieces)).reshape(workers, int(each))
    return [np.sort(np.concatenate([pieces[number] for number in hand])) for hand in hands]


def classes(labels: Labels, workers: int, seed: int, each: float) -> list[Indices]:
    """Give every worker exactly `each` labels; the samples of a label are shared evenly among its holders.

    Workers choose in turn among the labels with the fewest holders, so the numbers of holders differ by one at most.
    One worker may thus get up to twice as many samples as another.
    """
    rng = stream(seed, Purpose.SPLIT)
    piles = _piles(labels, rng)
    holds = np.zeros((workers, len(piles)), np.int64)
    for worker in rng.permutation(workers):
        holders = holds.sum(axis=0)
        holds[worker, np.lexsort((rng.random(len(piles)), holders))[: int(each)]] = 1
    taken = np.zeros_like(holds)
    for label, pile in enumerate(piles):
        holders = np.flatnonzero(holds[:, label])
        taken[holders, label] = [len(part) for part in np.array_split(pile, len(holders))]
    return _dealt(piles, taken)


def quantity(labels: Labels, workers: int, seed: int, sigma: float) -> list[Indices]:
    """Split samples randomly into parts of lognormal size; `sigma` is the standard deviation of the logarithm.

    Every worker gets at least a tenth of an even share, and at least one sample.
    """
    rng = stream(seed, Purpose.SPLIT)
    least = max(1, len(labels) // (10 * workers))
    reached = np.cumsum(rng.lognormal(0.0, sigma, workers))
    ends = np.rint(reached / reached[-1] * (len(labels) - workers * least)).astype(np.int64)
    ends += least * np.arange(1, workers + 1)
    return [np.sort(part) for part in np.split(rng.permutation(len(labels)), ends[:-1])]


SKEWS: dict[str, Callable[[Labels, int, int, float], list[Indices]]] = {
    "dirichlet": dirichlet, "shards": shards, "classes": classes, "quantity": quantity,
}  # fmt: skip


def split(partition: Partition, labels: Labels, workers: int, seed: int) -> list[Indices]:
    """The sample numbers of each worker in rank order, sorted."""
    if partition == "contiguous":
        return np.array_split(np.arange(len(labels)), workers)
    if isinstance(partition, str):
        return iid(labels, workers, seed)
    ((kind, amount),) = partition.items()
    return SKEWS[kind](labels, workers, seed, amount)


def _piles(labels: Labels, rng: np.random.Generator) -> list[Indices]:
    """The samples of each label, shuffled."""
    order = rng.permutation(len(labels))
    return [order[labels[order] == label] for label in np.unique(labels)]


def _dealt(piles: list[Indices], taken: npt.NDArray[np.int64]) -> list[Indices]:
    """Deal each worker `taken[worker, label]` samples of each pile."""
    cut = [np.split(pile, np.cumsum(amounts)[:-1]) for pile, amounts in zip(piles, taken.T, strict=True)]
    return [np.sort(np.concatenate(pieces)) for pieces in zip(*cut, strict=True)]
