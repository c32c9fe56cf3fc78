"""Evaluation uses smaller batches only where they are faster and give the same scores."""

import numpy as np
import pytest
import torch

from testbed.spec.run import Workload
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.batch_reader import BatchReader
from testbed.workload.datasets.base import Dataset
from testbed.workload.datasets.registry import get_dataset_info

SOURCE = """
import torch
from torch import nn

class Apply(nn.Module):
    def __init__(self, function):
        super().__init__()
        self.forward = function

class RunningMaximum(nn.Module):
    peak = 0.0

    def forward(self, x):
        self.peak = max(self.peak, x.abs().max().item())
        return x / self.peak

def stack(layer):
    head = nn.Linear(32, 10)
    nn.init.zeros_(head.weight)  # the initial outputs reveal nothing
    return nn.Sequential(nn.Conv2d(3, 2, 8, 8), layer, nn.Flatten(), head)

def loss(outputs, labels):
    return nn.functional.cross_entropy(outputs - outputs.mean(0), labels)

def build():
    return {}
"""
INPUTS = np.random.default_rng(0).random((32, 3, 32, 32), np.float32)
LABELS = np.arange(32) % 10
NOISY = """
import random
import numpy as np

TABLE = {{0: nn.Identity()}}

class Noise(nn.Module):
    def __init__(self):
        super().__init__()
        global rng
        {owner}rng = {create}

    def forward(self, x):
        generator = {owner}rng
        return x + {draw}
"""


def make_backend(directory, source, has_loss=False):
    file = directory / "net.py"
    file.write_text(source)
    workload = Workload("cifar10", f"{file}:build", 4, 0.1, loss=f"{file}:loss" if has_loss else "")
    info = get_dataset_info("cifar10")
    reader = BatchReader(workload, info, Dataset(INPUTS, LABELS, INPUTS, LABELS))
    return TorchBackend.from_workload(workload, info, reader)


@pytest.mark.parametrize("owner", ["self.", "", "Noise.", "TABLE[0]."])
@pytest.mark.parametrize(
    ("create", "draw"),
    [
        ("torch.Generator().manual_seed(1)", "torch.rand(1, generator=generator)"),
        ("np.random.default_rng(1)", "generator.random()"),
        ("np.random.RandomState(1)", "generator.randn()"),
        ("random.Random(1)", "generator.random()"),
    ],
)
def test_choice_of_size_does_not_advance_a_models_generator(owner, create, draw, tmp_path):
    source = SOURCE.format("stack(Noise())") + NOISY.format(owner=owner, create=create, draw=draw)
    expected = make_backend(tmp_path, source).module[1](0)
    backend = make_backend(tmp_path, source)
    assert backend.get_eval_batch_size(1000) == 1000
    assert backend.module[1](0) == expected


def test_large_vocabulary_does_not_hide_a_generator(tmp_path):
    noise = NOISY.format(owner="", create="random.Random(1)", draw="generator.random()")
    source = SOURCE.format("stack(Noise())") + noise
    expected = make_backend(tmp_path, source).module[1](0)
    backend = make_backend(tmp_path, source)
    backend.module.vocabulary = list(range(250_000))
    backend.get_eval_batch_size(1000)
    assert backend.module[1](0) == expected


def test_generator_without_a_state_keeps_whole_batches(tmp_path):
    create = "type('Opaque', (random.Random,), {'getstate': random.SystemRandom.getstate})()"
    noise = NOISY.format(owner="", create=create, draw="0")
    backend = make_backend(tmp_path, SOURCE.format("stack(Noise())") + noise)
    assert backend.get_eval_batch_size(1000) == 1000


def test_generator_that_only_training_uses_allows_smaller_batches(tmp_path):
    rngs = "torch.Generator(), np.random.default_rng(), np.random.RandomState(), random.Random(), random.SystemRandom()"
    noise = NOISY.format(owner="self.", create=rngs, draw="(generator[1].random() if self.training else 0)")
    assert make_backend(tmp_path, SOURCE.format("stack(Noise())") + noise).get_eval_batch_size(1000) == 100


@pytest.mark.parametrize(
    ("model", "has_loss", "size"),
    [
        ("stack(nn.ReLU())", False, 100),
        ("stack(nn.Dropout())", False, 100),
        ("stack(nn.BatchNorm2d(2))", False, 100),
        ("stack(nn.ReLU())", True, 1000),
        ("stack(nn.BatchNorm2d(2, track_running_stats=False))", False, 1000),
        ("stack(Apply(lambda x: x / x.abs().max()))", False, 1000),
        ("stack(Apply(lambda x: x + 0.01 * x.mean(0)))", False, 1000),
        ("nn.Sequential(Apply(lambda x: x / x.max().ceil()), stack(nn.ReLU()))", False, 1000),
        ("stack(RunningMaximum())", False, 1000),
        ("stack(Apply(nn.functional.dropout))", False, 1000),
        ("nn.Sequential(nn.Flatten(), nn.Linear(3072, 10))", False, 1000),
    ],
)
def test_size_of_evaluation_batches(model, has_loss, size, tmp_path):
    backend = make_backend(tmp_path, SOURCE.format(model), has_loss)
    state = torch.get_rng_state()
    assert backend.get_eval_batch_size(1000) == size
    assert backend.module.training and torch.equal(state, torch.get_rng_state())
