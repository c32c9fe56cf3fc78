"""A sweep that asks whether another site is worth adding keeps one test set."""

import logging

import numpy as np
import pandas as pd
import pytest

from testbed.runner.loading import read_experiment
from testbed.spec.parsing.diagnostics import SpecError
from testbed.workload.objective import Objective
from tests.support.custom_workload import SITES
from tests.support.edited_project import Project

WORKERS = {"network.workers": {"alone": ["w1"], "both": ["w1", "w2"]}}


@pytest.fixture
def project(tmp_path, monkeypatch):
    """Lima's feature is above 100, and only Lima has the class 2."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    rng = np.random.default_rng(0)
    for site, offset, classes in (("oslo", 0, 2), ("lima", 100, 3)):
        columns = {
            "x": offset + rng.random(100),
            "patient": np.arange(100) // 5 + offset,
            "y": np.arange(100) % classes,
        }
        pd.DataFrame(columns).to_csv(tmp_path / f"{site}.csv", index=False)
    workload = {
        "data": {"files": "*.csv", "label": "y", "drop": "patient"},
        "model": "softmax",
        "batch_size": 4,
        "lr": 0.1,
    }
    return Project(tmp_path, network=SITES, workload=workload, algorithms=["fedavg"], horizon={"epochs": 1})


@pytest.mark.parametrize("form", ["files", "group", "test files"])
def test_site_without_a_worker_is_tested_but_not_trained_on(project, tmp_path, form):
    frames = {site: pd.read_csv(tmp_path / f"{site}.csv") for site in ("lima", "oslo")}
    if form == "group":
        pd.concat(frames, names=["site", "row"]).droplevel("row").to_csv(tmp_path / "all.csv")
        project.content["workload"]["data"] |= {"files": "all.csv", "group": "site"}
    for site, frame in frames.items() if form == "test files" else ():
        frame[:80].to_csv(tmp_path / f"{site}.csv", index=False)
        frame[80:].to_csv(tmp_path / f"{site}_test.csv", index=False)
    project.edit(matrix=WORKERS, algorithms=["fedavg", {"ssgd": {"optimizer": "adam", "lr": 0.01}}])
    runs = read_experiment(project.file).runs
    assert runs[0].workload.data == runs[1].workload.data
    alone, both = Objective.from_run(runs[0]), Objective.from_run(runs[-1])
    np.testing.assert_array_equal(alone.data.test_inputs, both.data.test_inputs)
    assert (np.count_nonzero(alone.data.test_inputs > 100), len(alone.data.test_inputs)) == (20, 40)
    assert (len(alone.data.train_inputs), len(both.data.train_inputs)) == (80, 160)
    assert alone.data.train_inputs.max() < 1 and alone.reader.normalisation is None


def test_run_names_the_units_once_and_an_epoch_has_only_the_active_sites(project, caplog):
    project.edit(matrix=WORKERS)
    assert [run.horizon.samples for run in read_experiment(project.file).runs] == [80, 160]
    with caplog.at_level(logging.INFO, "testbed"):
        project.run()
    assert caplog.text.count('The test set is 20% of the values of "patient"') == 1


def test_site_without_a_worker_in_any_configuration_is_refused(project):
    project.edit(network=SITES | {"workers": ["w1"]}, matrix={"workload.lr": [0.1, 0.2]})
    with pytest.raises(SpecError, match=r'lima, which has no worker.*sweep "network\.workers"'):
        read_experiment(project.file)


def test_sweep_that_omits_files_needs_test_files(project, tmp_path):
    axis = {"alone": {"workload.data.files": "oslo.csv", "network.workers": ["w1"]}, "both": {"workload.lr": 0.1}}
    project.edit(matrix={"sites": axis})
    with pytest.raises(SpecError, match=r'only some configurations have .*lima\.csv.*sweep "network\.workers"'):
        read_experiment(project.file)
    pd.read_csv(tmp_path / "oslo.csv")[:10].to_csv(tmp_path / "held.tsv", index=False)
    project.content["workload"]["data"]["test"] = "held.tsv"
    project.edit()
    assert len(read_experiment(project.file).configs) == 2
