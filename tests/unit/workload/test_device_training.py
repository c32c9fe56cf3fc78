"""Tests of local steps that stay on the stand-in GPU. The reference is the same training on the CPU."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch

from testbed.spec.run import Workload
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser, count_state_values
from testbed.workload.training import NonFiniteError
from tests.support.stand_in_gpu import use_stand_in_gpu

CODE = """
import torch
from torch import nn

class Plain(nn.Sequential):
    def __init__(self):
        super().__init__(nn.Flatten(), nn.Linear(64, 32), nn.Tanh(), nn.Dropout(0.2), nn.Linear(32, 10))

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


@pytest.mark.parametrize(("settings", "expected"), [({"lr": 0.05}, 2), (MOMENTUM, 4), (ADAM, 6), (ADAMW, 6)])
def test_model_and_state_cross_once_in_each_direction(workload: Workload, settings: Any, expected: int) -> None:
    difference, transfers = compare(replace(workload, **settings), [20])
    assert difference < 1e-5
    assert transfers == expected


@pytest.mark.parametrize("settings", [{"clip": 0.5}, {"optimiser": "nesterov"}, {"optimiser": "adaptive_momentum"}])
def test_other_optimisers_update_on_the_host(workload: Workload, settings: Any) -> None:
    assert compare(replace(workload, **MOMENTUM, **settings), [20]) == (0, 40)


def test_single_steps_update_on_the_host(workload: Workload) -> None:
    assert compare(replace(workload, **ADAM), [1, 1]) == (0, 4)


@pytest.mark.parametrize("weight_decay", [0, 0.05])
@pytest.mark.parametrize("settings", [MOMENTUM, ADAM, ADAMW])
def test_moved_modified_and_unused_parameters(workload: Workload, settings: Any, weight_decay: float) -> None:
    """The single step in the middle hands the state from the device to NumPy and back."""
    model = workload.model.replace(":Plain", ":Awkward")
    difference, _ = compare(replace(workload, model=model, weight_decay=weight_decay, **settings), [6, 1, 6])
    assert difference < 1e-5


def test_divergence_ends_the_steps(workload: Workload) -> None:
    optimiser = Optimiser(workload)
    with use_stand_in_gpu():
        objective = Objective(workload, 2, 1, device="cuda")
        with pytest.raises(NonFiniteError, match="the loss is nan"):
            objective.train(objective.initial, 0, 0, 4, optimiser=optimiser, lr=[0.1, np.nan, 0.1, 0.1])
    assert optimiser.steps == 2


def test_full_device_falls_back_to_the_host(workload: Workload, monkeypatch: pytest.MonkeyPatch) -> None:
    original = torch.optim.SGD.step

    def step(self: torch.optim.SGD) -> None:
        original(self)
        raise torch.cuda.OutOfMemoryError

    monkeypatch.setattr(torch.optim.SGD, "step", step)
    with pytest.warns(UserWarning, match="no memory for the optimiser's state") as caught:
        difference, _ = compare(replace(workload, **MOMENTUM), [3, 3])
    assert difference == 0
    assert len(caught) == 1
