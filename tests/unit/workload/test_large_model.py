"""Tests of the shortcuts that apply only to large models."""

import numpy as np
import pytest

from testbed.spec.run import Workload
from testbed.workload.backends.pytorch import MIN_HANDOVER_SIZE
from testbed.workload.objective import Objective

CODE = """
from torch import nn

def build():
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 30_000), nn.Linear(30_000, 10))
"""


@pytest.fixture(scope="module", params=[None, 0.1], ids=["plain", "clipped"])
def objective(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Objective:
    file = tmp_path_factory.getbasetemp() / "large_model.py"
    file.write_text(CODE)
    workload = Workload("digits", f"{file}:build", 2, 0.001, momentum=0.9, weight_decay=0.1, clip=request.param)
    return Objective(workload, 2, 1)


def test_kept_gradients_stay_valid(objective: Objective) -> None:
    assert objective.dimension >= MIN_HANDOVER_SIZE
    model = objective.initial
    expected = [objective.gradient(model, 0, start)[0].copy() for start in (0, 2, 4)]
    kept = [objective.keep_gradient(objective.gradient(model, 0, start)[0]) for start in (0, 2, 4)]
    assert np.array_equal(kept, expected)


def test_local_steps_equal_the_formula(objective: Objective) -> None:
    model = objective.initial.copy()
    velocity = np.zeros_like(model)
    for start in (0, 2, 4):
        velocity = np.float32(0.9) * velocity + objective.gradient(model, 0, start)[0]
        model -= np.float32(0.001) * velocity
    assert np.array_equal(objective.train(objective.initial, 0, 0, 3)[0], model)
