"""Tests that generated workloads match a plain PyTorch loop.

Only an incorrect or ambiguous workload may be refused or get a warning, and then a step matches.

`GENERATED_WORKLOADS` sets the number of workloads of each kind.
"""

import os
from collections import OrderedDict
from dataclasses import replace

import numpy as np
import pytest
import torch
from sklearn.metrics import f1_score
from torch import nn

from testbed.spec.parsing.diagnostics import SpecError
from testbed.usercode.loader import import_file
from testbed.workload.dry_run import run_dry
from testbed.workload.objective import Objective
from tests.support import generated_sequences
from tests.support.custom_workload import make_run, paste_step, score
from tests.support.generated_workloads import NUM_TRAIN, generate_workload

NUM_WORKLOADS = int(os.environ.get("GENERATED_WORKLOADS", "70"))
NUM_QUICK, NUM_STEPS, LR = 10, 8, 0.2
SEEDS = [pytest.param(seed, marks=[] if seed < NUM_QUICK else pytest.mark.exhaustive) for seed in range(NUM_WORKLOADS)]


def load_plain(state):
    head = nn.Linear(*reversed(state["head.weight"].shape))
    body = nn.Linear(*reversed(state["body.weight"].shape))
    net = nn.Sequential(OrderedDict(body=body, tanh=nn.Tanh(), head=head))
    net.load_state_dict(state)
    return net


@pytest.fixture(autouse=True)
def private_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("TESTBED_CONFINE", "0")  # its processes would take most of the time


@pytest.mark.parametrize("seed", SEEDS)
def test_matches_plain_pytorch(tmp_path, seed):
    case = generate_workload(seed)
    print(case)
    settings = case.write(tmp_path) | {"lr": LR, "target": {"rmse": 0.1} if case.task == "regression" else "99%"}
    try:
        run = make_run(tmp_path, **settings)
    except SpecError as error:
        assert not case.is_ordinary, error
        run = make_run(tmp_path, **paste_step(str(error), settings))
    if not case.is_ordinary and (warnings := run_dry(run.workload).warnings):
        assert case.common_size and "also fits the labels" in warnings[0]  # the features are as wide as the logits
        case = replace(case, route="step")
        import_file.cache_clear()
        run = make_run(tmp_path, lr=LR, target=settings["target"], **case.write(tmp_path))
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


@pytest.mark.parametrize("seed", SEEDS)
def test_sequences_are_scored_as_the_loss_sees_them(tmp_path, seed):
    case = generated_sequences.generate_sequences(seed)
    print(case)
    run = make_run(tmp_path, "99%", lr=LR, metrics=["f1"], **case.write(tmp_path))
    report = run_dry(run.workload)
    assert not report.warnings and not report.notes

    objective = Objective.from_run(run)
    table = objective.export_state(objective.initial)["weight"].requires_grad_()
    optimiser = torch.optim.SGD([table], LR)
    x, y = case.make_data()
    for step in range(NUM_STEPS):
        rows = objective._batches[0][step]
        optimiser.zero_grad()
        case.compute_loss(table, x[rows], y[rows]).backward()
        optimiser.step()
    model, _ = objective.train(objective.initial, 0, 0, NUM_STEPS)
    torch.testing.assert_close(objective.export_state(model)["weight"], table.detach())

    row = score(objective, model)
    test = x[generated_sequences.NUM_TRAIN :], y[generated_sequences.NUM_TRAIN :]
    logits, labels = case.list_counted(table.detach(), *test)
    predicted = logits.argmax(1)
    assert row.loss == pytest.approx(case.compute_loss(table, *test).item(), rel=1e-4)
    assert row.accuracy == pytest.approx((predicted == labels).float().mean().item())
    average = "binary" if case.num_classes == 2 else "macro"
    assert row.metrics == pytest.approx({"f1": f1_score(labels, predicted, average=average)})


@pytest.mark.filterwarnings("ignore::DeprecationWarning")  # of the compiler's imports
@pytest.mark.parametrize("seed", SEEDS)
def test_tricks_of_training_do_not_change_what_is_scored(tmp_path, seed):
    case = generated_sequences.generate_training_tricks(seed)
    print(case)
    run = make_run(tmp_path, "99%", **case.write(tmp_path))
    assert not run_dry(run.workload).warnings

    objective = Objective.from_run(run)
    x, y = (tensor[generated_sequences.NUM_TRAIN :] for tensor in case.make_data())
    for scale in (0.1, 1, 10):  # the loss selects nearly all tokens, some, or nearly none
        model = scale * np.random.default_rng(seed).standard_normal(objective.dimension, np.float32)
        (table,) = objective.export_state(model).values()
        logits, labels = case.list_counted(table, x, y)
        row = score(objective, model)
        assert row.accuracy == pytest.approx((logits.argmax(1) == labels).float().mean().item())
        if case.selection == "none":
            assert row.loss == pytest.approx(case.compute_loss(table, x, y).item(), rel=1e-4)
