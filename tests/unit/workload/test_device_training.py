"""Tests of local steps that stay on the stand-in GPU. The reference is the same training on the CPU."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch

from testbed.spec.run import Workload
from testbed.workload.gpu.device_vector import is_on_device
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser, count_state_values
from testbed.workload.steps.buffers import Buffers
from testbed.workload.training import NonFiniteError
from tests.support.stand_in_gpu import use_stand_in_gpu

CODE = """
import torch
from torch import nn

class Plain(nn.Sequential):
    def __init__(self):
        super().__init__(nn.Flatten(), nn.Linear(64, 32), nn.Tanh(), nn.Dropout(0.2), nn.Linear(32, 10))

class Strict(Plain):
    def forward(self, x):
        assert not self[1].weight.isnan().any()
        output = super().forward(x)
        return output * float("inf") if self[1].weight.abs().max() > 100 else output

class Awkward(nn.Module):
    def __init__(self):
        super().__init__()
        self.rnn, self.head = nn.GRU(8, 12, batch_first=True), nn.Linear(12, 10)
        self.sometimes, self.never = nn.Linear(12, 12), nn.Linear(2, 2)
        self.frozen = nn.Linear(12, 12).requires_grad_(False)
    def forward(self, x):
        self.rnn.flatten_parameters()
        self.head.weight.data.clamp_(-0.2, 0.2)
        hidden = self.frozen(self.rnn(x[:, 0], torch.zeros(1, len(x), 12, device=x.device))[0][:, -1])
        return self.head(self.sometimes(hidden) if torch.rand(()) < 0.5 else hidden)
"""
MOMENTUM = {"momentum": 0.9, "lr": 0.05}
ADAM, ADAMW = {"optimiser": "adam", "betas": (0.8, 0.99)}, {"optimiser": "adamw"}


@pytest.fixture(scope="module")
def workload(tmp_path_factory: pytest.TempPathFactory) -> Workload:
    file: Path = tmp_path_factory.mktemp("device") / "net.py"
    file.write_text(CODE)
    return Workload("digits", f"{file}:Plain", 8, 0.001, weight_decay=0.05, flip_labels=1)


def train(objective: Objective, rounds: list[int]) -> np.ndarray:
    """Train the worker with flipped labels at falling rates. Return its model, optimiser state and last loss."""
    state = np.zeros(
        count_state_values(objective.workload, objective.tensors) or 2 * objective.dimension, np.float32
    )  # as in a slot of shared memory
    optimiser = Optimiser(objective.workload, state, tensors=objective.tensors)
    initial = objective.initial.copy()
    model = initial
    for steps in rounds:
        rates = [objective.workload.lr * 0.95**step for step in range(steps)]
        model, loss = objective.train(model, 1, 6 * optimiser.steps, steps, 6, optimiser, rates)
    assert optimiser.steps == sum(rounds)
    assert np.array_equal(initial, objective.initial)
    return np.concatenate([model, state, [loss]])


def compare(workload: Workload, rounds: list[int]) -> tuple[float, int]:
    """Return the largest difference from the CPU, and the number of models that would fit in all transfers."""
    expected = train(Objective(workload, 2, 1), rounds)
    with use_stand_in_gpu() as gpu:
        objective = Objective(workload, 2, 1, device="cuda")
        gpu.num_transferred = 0
        actual = train(objective, rounds)
    batch_values = sum(rounds) * 6 * (64 + 1)
    return np.abs(actual - expected).max(), (gpu.num_transferred - batch_values) // objective.dimension


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"lr": 0.05}, 2), (MOMENTUM, 4), (ADAM, 6), (ADAMW, 6), (MOMENTUM | {"clip": 0.5}, 4),
        (MOMENTUM | {"optimiser": "nesterov"}, 4), (MOMENTUM | {"optimiser": "adaptive_momentum"}, 6),
    ],
)  # fmt: skip
def test_model_and_state_cross_once_in_each_direction(workload: Workload, settings: Any, expected: int) -> None:
    difference, transfers = compare(replace(workload, **settings), [20])
    assert difference < 1e-5
    assert transfers == expected


@pytest.mark.parametrize("settings", [{"lr": 0.05}, MOMENTUM, ADAMW])
def test_host_waits_once_per_job(workload: Workload, settings: Any) -> None:
    with use_stand_in_gpu() as gpu:
        objective = Objective(replace(workload, **settings), 2, 1, device="cuda")
        objective.keep_vectors_on_device()
        objective.train(objective.initial, 0, 0, 2)  # the first batch of a size has more checks
        gpu.num_waits = 0
        objective.train(objective.initial, 0, 0, 6)
    assert gpu.num_waits == 1


def test_evaluation_restores_the_momentum_of_batch_norm() -> None:
    """Without one, each layer reads its count of batches from the device in every step."""
    with use_stand_in_gpu():
        norm = torch.nn.BatchNorm1d(1, momentum=0.3).to("cuda")
        batches = [(partial(norm, torch.full((2, 1), value).to("cuda")), 1.0) for value in (1.0, 2.0, 6.0)]
        buffers = Buffers(norm)
        mean, _ = buffers.average_statistics(batches, buffers.get_statistics())
        assert mean.item() == pytest.approx(3)
    assert norm.momentum == 0.3


def test_single_steps_update_on_the_host(workload: Workload) -> None:
    assert compare(replace(workload, **ADAM), [1, 1]) == (0, 4)


@pytest.mark.parametrize("weight_decay", [0, 0.05])
@pytest.mark.parametrize("settings", [MOMENTUM, ADAM, ADAMW])
def test_moved_modified_and_unused_parameters(workload: Workload, settings: Any, weight_decay: float) -> None:
    """The single step in the middle hands the state from the device to NumPy and back."""
    model = workload.model.replace(":Plain", ":Awkward")
    difference, _ = compare(replace(workload, model=model, weight_decay=weight_decay, **settings), [6, 1, 6])
    assert difference < 1e-5


@pytest.mark.parametrize("keeps_vectors", [False, True])
def test_optimiser_keeps_the_steps_before_a_divergence(workload: Workload, keeps_vectors: bool) -> None:
    workload = replace(workload, **MOMENTUM)
    expected = Optimiser(workload)
    reference = Objective(workload, 2, 1)
    reference.train(reference.initial, 0, 0, 2, optimiser=expected, lr=0.1)
    optimiser = Optimiser(workload)
    with use_stand_in_gpu():
        objective = Objective(workload, 2, 1, device="cuda")
        if keeps_vectors:
            objective.keep_vectors_on_device()
        with pytest.raises(NonFiniteError, match="the loss is nan"):
            objective.train(objective.initial, 0, 0, 4, optimiser=optimiser, lr=[0.1, np.nan, 0.1, 0.1])
        momentum = np.array(optimiser.get_state()[0])
    assert optimiser.steps == 2
    np.testing.assert_allclose(momentum, expected.get_state()[0], atol=1e-6)


def test_error_that_follows_a_divergence_does_not_hide_it(workload: Workload) -> None:
    """The second loss is NaN. The model would raise its error only in the third step."""
    with use_stand_in_gpu():
        objective = Objective(replace(workload, model=workload.model.replace(":Plain", ":Strict")), 2, 1, device="cuda")
        with pytest.raises(NonFiniteError):
            objective.train(objective.initial, 0, 0, 4, lr=1e6)


def test_full_device_falls_back_to_the_host(workload: Workload, monkeypatch: pytest.MonkeyPatch) -> None:
    original = Optimiser.step

    def step(self: Optimiser, model: Any, *args: Any, **options: Any) -> None:
        original(self, model, *args, **options)
        if is_on_device(model):
            raise torch.OutOfMemoryError

    monkeypatch.setattr(Optimiser, "step", step)
    with pytest.warns(UserWarning, match="no memory for the optimiser's state") as caught:
        difference, _ = compare(replace(workload, **MOMENTUM), [3, 3])
    assert difference == 0
    assert len(caught) == 1
