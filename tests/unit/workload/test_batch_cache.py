"""Tests that a lazy test set is decoded once, and only if that changes no batch."""

import random
import threading
from collections import Counter
from dataclasses import dataclass

import numpy as np
import pytest
import torch

from testbed.spec.run import Workload
from testbed.workload.batch_cache import BatchCache
from testbed.workload.objective import Objective
from testbed.workload.seeding import seed_global_rngs

BATCHES = np.arange(160).reshape(10, 16)
LOADER = """
import torch

class Numbers(torch.utils.data.Dataset):
    def __init__(self, log=None):
        self.log = log

    def __len__(self):
        return 200

    def __getitem__(self, index):
        if self.log:
            with open(self.log, "a") as file:
                file.write(f"{index}\\n")
        return torch.tensor([index / 200, 1.0]), index % 2

def load():
    return {"train": Numbers(), "test": Numbers(LOG)}

class Halving(torch.nn.Linear):
    def forward(self, x):
        return super().forward(x.div_(2))

def net():
    return Halving(2, 2)
"""


@dataclass
class Graph:
    x: torch.Tensor
    name: str


@pytest.fixture(autouse=True)
def private_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def count_reads(make, passes=3, **options):
    """Return how often each batch was read in several passes, and the batches of the last."""
    reads = Counter()

    def read(indices):
        reads[indices[0]] += 1
        return make(indices), torch.from_numpy(indices)

    cache = BatchCache(read, **options)
    for _ in range(passes):
        with seed_global_rngs(0):
            batches = [cache.read(indices)[0] for indices in BATCHES]
    return list(reads.values()), batches


@pytest.mark.parametrize(
    "make",
    [torch.tensor, np.array, lambda rows: {"ids": [str(row) for row in rows]}, lambda x: Graph(torch.tensor(x), "g")],
)
def test_only_the_first_32_samples_are_read_twice(make):
    assert count_reads(make)[0] == [2, 2] + [1] * 8


@pytest.mark.parametrize("draw", [random.random, np.random.rand, lambda: torch.rand(1)])
def test_random_batches_are_read_every_time(draw):
    assert count_reads(lambda _: draw())[0] == [3] * 10


def test_generator_of_the_dataset_advances_as_without_a_cache():
    rng = np.random.default_rng(0)
    _, batches = count_reads(lambda _: rng.random(1))
    np.testing.assert_array_equal(np.concatenate(batches), np.random.default_rng(0).random(30)[20:])


def test_batches_beyond_the_capacity_are_read_every_time():
    size = 4000 + 16 * 8
    assert count_reads(lambda _: torch.zeros(1000), capacity=4 * size + 10)[0] == [2, 2, 1, 1] + [3] * 6


def test_views_of_a_large_tensor_and_objects_without_a_copy_are_not_kept():
    large = torch.zeros(10_000)
    assert count_reads(lambda rows: large[: len(rows)], capacity=10_000)[0] == [3] * 10
    assert count_reads(lambda _: threading.Lock())[0] == [3] * 10


def test_target_remains_an_item_of_the_inputs():
    def read(indices):
        labels = torch.tensor(indices)
        return {"labels": labels}, labels

    cache = BatchCache(read)
    for _ in range(5):
        inputs, target = cache.read(BATCHES[0])
        assert inputs["labels"] is target


@pytest.mark.slow
def test_evaluations_read_the_test_set_once_although_the_model_modifies_its_inputs(tmp_path):
    file, log = tmp_path / "own.py", tmp_path / "reads.log"
    file.write_text(LOADER.replace("LOG", repr(str(log))))
    objective = Objective(Workload(data=f"{file}:load", model=f"{file}:net", batch_size=16, lr=0.1), 2, 1)
    log.write_text("")
    losses = {objective.compute_scores(objective.evaluate(objective.initial, 0, 200)).loss for _ in range(4)}
    assert len(losses) == 1
    assert log.read_text().split() == [str(index) for index in (*range(200), *range(32))]
