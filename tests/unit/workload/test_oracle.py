"""Tests that generated workloads match a plain PyTorch loop, or are refused with a step that then does.

`GENERATED_WORKLOADS` sets the number of workloads.
"""

from __future__ import annotations

import os
from collections import OrderedDict

import pytest
import torch
from torch import nn

from testbed.spec.parsing.diagnostics import SpecError
from testbed.workload.dry_run import run_dry
from testbed.workload.objective import Objective
from tests.support.custom_workload import make_run, paste_step, score
from tests.support.generated_workloads import NUM_TRAIN, generate_workload

NUM_WORKLOADS = int(os.environ.get("GENERATED_WORKLOADS", "70"))
NUM_QUICK, NUM_STEPS, LR = 10, 8, 0.2
SEEDS = [pytest.param(seed, marks=[] if seed < NUM_QUICK else pytest.mark.exhaustive) for seed in range(NUM_WORKLOADS)]


def load_plain(state):
    head = nn.Linear(6, len(state["head.bias"]))
    net = nn.Sequential(OrderedDict(body=nn.Linear(4, 6), tanh=nn.Tanh(), head=head))
    net.load_state_dict(state)
    return net


@pytest.mark.parametrize("seed", SEEDS)
def test_matches_plain_pytorch(tmp_path, monkeypatch, seed):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("TESTBED_CONFINE", "0")  # its processes would take most of the time
    case = generate_workload(seed)
    print(case)
    settings = case.write(tmp_path) | {"lr": LR, "target": {"rmse": 0.1} if case.task == "regression" else "99%"}
    try:
        run = make_run(tmp_path, **settings)
    except SpecError as error:
        assert not case.is_ordinary, error
        run = make_run(tmp_path, **paste_step(str(error), settings))
    assert not run_dry(run.workload).warnings

    objective = Objective.from_run(run)
    net = load_plain(objective.export_state(objective.initial))
    optimiser = torch.optim.SGD(net.parameters(), LR)
    x, y = case.make_data()
    for step in range(NUM_STEPS):
        rows = objective._batches[0][step]
        optimiser.zero_grad()
        loss = case.compute_loss(net, x[rows], y[rows])
        loss.backward()
        optimiser.step()
    model, last_loss = objective.train(objective.initial, 0, 0, NUM_STEPS)
    saved = load_plain(objective.export_state(model))
    assert last_loss == pytest.approx(loss.item(), rel=1e-4)
    torch.testing.assert_close(saved.state_dict(), net.state_dict(), atol=1e-5, rtol=1e-4)

    row, test = score(objective, model), (x[NUM_TRAIN:], y[NUM_TRAIN:])
    assert row.loss == pytest.approx(case.compute_loss(saved, *test).item(), rel=1e-4)
    assert row.metrics.get("rmse", row.accuracy) == pytest.approx(case.compute_score(saved, *test), rel=1e-5)
