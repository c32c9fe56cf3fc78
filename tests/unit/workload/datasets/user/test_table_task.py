"""Quantities are not taken for classes, and a target in its own units trains."""

import json

import numpy as np
import pandas as pd
import pytest
import torch

from testbed.compute.final_model import FinalModel
from testbed.compute.snapshot import Snapshot
from testbed.spec.parsing.diagnostics import SpecError
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.models.registry import build_model
from testbed.workload.objective import Objective
from tests.support.custom_workload import make_run, score

INPUTS = np.random.default_rng(0).normal(size=(600, 2)).round(3)
LOSS = {"loss": 0.001}


@pytest.fixture(autouse=True)
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def start(directory, columns, target=LOSS, data=(), **workload):
    pd.DataFrame(INPUTS, columns=["a", "b"]).assign(**columns).to_csv(directory / "a.csv", index=False)
    data = {"files": "a.csv", "label": "y", **dict(data)}
    return make_run(directory, target, data=data, **{"model": "softmax", **workload})


def count_classes(directory, labels, **settings):
    run = start(directory, {"y": np.resize(labels, 600)}, **settings)
    return get_dataset_info(run.workload.data).num_classes


@pytest.mark.parametrize(
    ("labels", "num_classes"),
    [(range(26), 26), (range(1, 151), 150), (range(5, 55, 5), 10), (range(0, 202, 2), 0), ([0.5, 1, 1.5], 0)],
)
def test_clear_labels_need_no_task(tmp_path, labels, num_classes):
    assert count_classes(tmp_path, list(labels)) == num_classes


@pytest.mark.parametrize("labels", [range(5, 16), range(0, 200, 2)])
def test_other_whole_numbers_need_a_task(tmp_path, labels):
    with pytest.raises(SpecError, match=r"(?s)different whole numbers.*task: regression.*task: classification"):
        count_classes(tmp_path, list(labels))
    assert count_classes(tmp_path, list(labels), data={"task": "classification"}) == len(labels)
    assert count_classes(tmp_path, list(labels), data={"task": "regression"}) == 0
    assert count_classes(tmp_path, list(labels), task="regression") == 0


@pytest.mark.parametrize(
    "settings", [{"target": "80%"}, {"positive_class": 6}, {"loss": "cross_entropy"}, {"metrics": ["f1"]}]
)
@pytest.mark.parametrize("size", [20, 120])
def test_experiment_can_show_that_whole_numbers_are_classes(tmp_path, settings, size):
    assert count_classes(tmp_path, 2 * np.arange(size), **settings) == size


@pytest.mark.parametrize(("other", "asks"), [([1, 2], True), ([0, 2], False), ([1], False), ([2, 3], False)])
def test_sites_that_count_from_0_and_from_1_need_a_task(tmp_path, other, asks):
    columns = {"site": np.repeat(["oslo", "lima"], 300), "y": [*np.resize([0, 1], 300), *np.resize(other, 300)]}
    if asks:
        with pytest.raises(SpecError, match=r"0 to 1 at oslo, but 1 to 2 at lima.*task: classification"):
            start(tmp_path, columns, "80%", {"group": "site"})
    start(tmp_path, columns, "80%", {"group": "site"} | ({"task": "classification"} if asks else {}))


@pytest.mark.parametrize(
    ("settings", "label"),
    [({}, "y"), ({"model": "mlp"}, "y"), ({"loss": "mse"}, "y"), ({"loss": "mae"}, "y"), ({}, ["y", "z"])],
)
def test_target_in_its_own_units_trains_and_is_scored_in_them(tmp_path, settings, label):
    columns = {"y": 4500.5 + 900 * INPUTS[:, 0], "z": 0.002 * INPUTS[:, 1]}
    data = {"label": label, "features": ["a", "b"]}
    run = start(tmp_path, columns, data=data, lr=0.1, metrics=["rmse"], save_model=True, **settings)
    objective = Objective.from_run(run)
    model, _ = objective.train(objective.initial, 0, 0, 200)
    (tmp_path / "spec.yaml").touch()
    saved = FinalModel(objective, tmp_path, time_limit=1)
    saved.update(Snapshot("server", 0.0, 1, 0, model))
    saved.save()

    net = build_model(run.workload.model, get_dataset_info(run.workload.data))
    net.load_state_dict(torch.load(tmp_path / "final_model.pt"))
    scale = json.loads((tmp_path / "final_model.json").read_text())["target"]
    outputs = net(torch.tensor(objective.data.test_inputs)).detach().numpy() * scale["std"] + scale["mean"]
    errors = outputs - objective.data.test_labels.reshape(outputs.shape)
    assert (errors.std(axis=0) < 0.1 * np.array([900, 0.002])[: errors.shape[1]]).all()
    losses = {"": errors**2 / 2, "mse": errors**2, "mae": np.abs(errors)}[settings.get("loss", "")]
    row = score(objective, model)
    assert row.loss == pytest.approx(losses.mean(), rel=0.01, abs=0.01)
    assert row.metrics["rmse"] == pytest.approx(np.sqrt(np.mean(errors**2)), rel=0.01, abs=0.01)


def test_models_that_are_evaluated_together_are_scored_in_the_target_s_units(tmp_path):
    objective = Objective.from_run(start(tmp_path, {"y": 4500.5 + 900 * INPUTS[:, 0]}))
    (sums,) = objective.evaluate_batch(np.zeros((1, 3), np.float32), 0, 120)
    errors = objective.data.test_labels - objective.data.train_labels.mean()
    assert sums.losses.sum() == pytest.approx(np.square(errors).sum() / 2, rel=1e-4)


@pytest.mark.parametrize(
    ("scale", "settings"),
    [(2, {}), (900, {"normalise": False}), (900, {"loss": "torch.nn:HuberLoss"}), (900, {"model": "./net.py:build"})],
)
def test_other_targets_are_not_standardised(tmp_path, scale, settings):
    (tmp_path / "net.py").write_text("import torch\ndef build():\n    return torch.nn.Linear(2, 1)\n")
    objective = Objective.from_run(start(tmp_path, {"y": scale * INPUTS[:, 0]}, **settings))
    np.testing.assert_array_equal(objective.reader.read_train(np.arange(480))[1], objective.data.train_labels)
