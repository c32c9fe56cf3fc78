"""Tests for IID partitioning, batch sampling and RNG streams."""

import numpy as np
from hypothesis import given
from hypothesis import strategies as st

from testbed.spec.rng import make_rng
from testbed.workload.partition.iid_sampling import BatchSampler, make_node_rng, split_iid


@given(st.integers(1, 300), st.integers(1, 12), st.integers(0, 2**32))
def test_iid_parts_are_balanced(samples: int, workers: int, seed: int) -> None:
    parts = split_iid(np.zeros(samples, np.uint8), workers, seed)
    assert sorted(np.concatenate(parts)) == list(range(samples))
    sizes = [len(part) for part in parts]
    assert max(sizes) - min(sizes) <= 1


def test_iid_mixes_classes() -> None:
    # 10,000 samples sorted by class: each part of 2,500 expects 250 per class, and 5 sigma is 70.
    labels = np.repeat(np.arange(10, dtype=np.uint8), 1000)
    for part in split_iid(labels, 4, seed=3):
        counts = np.bincount(labels[part], minlength=10)
        assert counts.min() > 180 and counts.max() < 320


@given(st.integers(1, 40), st.integers(1, 50), st.integers(1, 5))
def test_epoch_covers_each_sample_once(size: int, batch: int, epochs: int) -> None:
    part = np.arange(100, 100 + size)
    batches = BatchSampler(part, batch, seed=1, rank=0)
    num_batches = -(-size * epochs // batch)
    seen = np.concatenate([batches[k] for k in range(num_batches)])[: size * epochs]
    for epoch in range(epochs):
        assert sorted(seen[epoch * size : (epoch + 1) * size]) == list(part)


def test_batches_are_independent_of_access_order() -> None:
    first, second = (BatchSampler(np.arange(50), 8, seed=1, rank=2) for _ in range(2))
    forward = [first[k].tolist() for k in range(30)]
    backward = [second[k].tolist() for k in reversed(range(30))]
    assert forward == backward[::-1]


def test_rng_streams_are_distinct() -> None:
    draws = {
        float(rng.random())
        for rng in (
            make_rng(1, 0),
            make_rng(1, 1),
            make_rng(2, 0),
            make_rng(1, 0, 0),
            make_rng(1, 0, 1),
            make_node_rng(1, 0),
        )
    }
    assert len(draws) == 6
