"""Training samples that a trial holds out for validation: models are evaluated on them, and not trained on them.

Choosing between runs by their scores on the test set would fit the choice to it, and the scores reported there would be
too good. So runs that only serve such a choice never see the test set.
"""

from __future__ import annotations

import math
from dataclasses import replace

import numpy as np

from testbed.spec.purpose import Purpose
from testbed.spec.rng import stream
from testbed.spec.run import Partition, Workload
from testbed.workload.datasets.base import Data, Kind, Source, labels_of
from testbed.workload.partition.iid import Indices

MOST_TEXTS = 1000
"""test samples on which a language model is evaluated."""


def held_out(workload: Workload, data: Data, seed: int) -> Indices:
    """The numbers of the held-out samples, sorted; empty if the workload holds out none.

    They depend only on the data, the seed and the share, not on the workers. Of a text without groups they are a single
    stretch, because neighbouring samples may share characters. The share applies to each class, or to
    each group if the data is split by group, to within one sample; at least one sample of each remains for training.
    """
    if not workload.validation:
        return np.empty(0, np.int64)
    natural = data.train_groups if workload.partition == "natural" else None
    strata = labels_of(data) if natural is None else natural
    rng = stream(seed, Purpose.VALIDATION)
    if data.train_labels.ndim == 2 and data.train_groups is None:
        count = _count(len(strata), workload.validation)
        return int(rng.integers(len(strata) - count + 1)) + np.arange(count)
    order = rng.permutation(len(strata))
    order = order[np.argsort(strata[order], kind="stable")]
    spare = order[1:][strata[order[1:]] == strata[order[:-1]]]
    count = _count(len(strata), workload.validation)
    if count > len(spare):
        raise ValueError("nearly every training sample is the only one of its class or group, so none can be held out")
    places = (np.arange(count) + rng.random()) * (len(spare) / count)
    return np.sort(spare[places.astype(np.int64)])


def with_test_samples(data: Data, chosen: Indices) -> Data:
    """Replace the test set by these training samples; return the data unchanged if there are none."""
    if not len(chosen):
        return data
    labels = data.train_labels if data.true_labels is None else data.true_labels
    groups = None if data.test_groups is None or data.train_groups is None else data.train_groups[chosen]
    return replace(data, test_inputs=data.train_inputs[chosen], test_labels=labels[chosen], test_groups=groups)


def with_fewer_texts(data: Data) -> Data:
    """Leave out test samples of a long text, evenly; return other data unchanged.

    Each has a prediction for every character, so the mean over MOST_TEXTS is within some 0.01 of that over all.
    """
    if data.test_labels.ndim < 2 or len(data.test_labels) <= MOST_TEXTS:
        return data
    kept = np.linspace(0, len(data.test_labels) - 1, MOST_TEXTS).astype(np.int64)
    groups = None if data.test_groups is None else data.test_groups[kept]
    return replace(data, test_inputs=data.test_inputs[kept], test_labels=data.test_labels[kept], test_groups=groups)


def after_holding_out(known: Source, partition: Partition, share: float) -> Source:
    """Properties of the remaining training samples; `samples` is 0 if that share cannot be held out."""
    classes = 1 if known.kind is Kind.TEXT else max(1, known.classes)
    spare = known.samples - (known.groups if partition == "natural" else classes)
    count = _count(known.samples, share)
    if count > spare:
        return replace(known, samples=0)
    lost = math.ceil((known.rarest - 1) * count / spare) if known.rarest else 0
    return replace(known, samples=known.samples - count, rarest=known.rarest - lost)


def _count(samples: int, share: float) -> int:
    return max(1, round(samples * share))
