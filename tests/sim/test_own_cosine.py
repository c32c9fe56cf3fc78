"""An entry's own `lr_cosine`, and the warnings about schedules that do not suit an algorithm."""

import re

import pytest

from testbed.analysis.entries import describe_entries
from testbed.analysis.report.settings import list_settings
from testbed.analysis.text.caption import describe_optimisers
from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.runner.validation.settings_checks import find_settings_caveats, preview_caveats
from tests.support.edited_project import ALGORITHM, MINE, Project

EPOCH = 1438
STEP = 2 * 32
HARD = "horizon.target=99.9%"
OWN = "algorithms.ssgd.lr_cosine"


def read_lengths(project, *settings):
    return [run.workload.lr_cosine for run in read_experiment(project.file, settings=settings).runs]


def list_warnings(project, word, *settings):
    sweep = read_experiment(project.file, settings=settings)
    groups = [*find_settings_caveats(sweep).values(), *preview_caveats(sweep).values()]
    return list({caveat for group in groups for caveat in group if word in caveat.text})


def list_cosine_warnings(comparison):
    return [caveat for caveat in comparison.summary.caveats if "lr_cosine" in caveat.text]


def read_finish_times(project, label):
    return {path: path.stat().st_mtime_ns for path in project.root.glob(f"**/{label}/seed=*/DONE")}


@pytest.mark.parametrize(
    ("length", "samples"),
    [("900", 900), ("9e3", 9000), ("9k", 9000), ("30 steps", 30 * STEP), ("1.5 epochs", 1.5 * EPOCH)],
)
def test_length_has_the_units_of_the_workload(tmp_path, length, samples):
    assert read_lengths(Project(tmp_path), f"{OWN}={length}") == [None, samples]
    assert read_lengths(Project(tmp_path), f"workload.lr_cosine={length}", f"{OWN}=700") == [samples, 700]


def test_steps_follow_a_swept_batch_size(tmp_path):
    project = Project(tmp_path, algorithms=["ssgd"], matrix={"workload.batch_size": [8, 16]})
    assert read_lengths(project, f"{OWN}=100 steps") == [1600, 3200]


@pytest.mark.parametrize("length", ["0", "-1", "true", "1.5", "[900]", "400 s", "5 rounds", "1e15 epochs", "100"])
def test_invalid_length_is_located(tmp_path, length):
    with pytest.raises(UserError, match=r"algorithms\[1\].*lr_cosine"):
        read_lengths(Project(tmp_path), "workload.lr_warm_up=100", f"{OWN}={length}")


def test_custom_hyperparameter_keeps_its_meaning(tmp_path):
    project = Project(tmp_path, algorithms=[{MINE: {"lr_cosine": True}}])
    (tmp_path / MINE).write_text(ALGORITHM.replace("steps: int = STEPS", "lr_cosine: bool = False"))
    (run,) = read_experiment(project.file).runs
    assert run.algorithm.hyper == {"lr_cosine": True}
    assert run.workload.lr_cosine is None


@pytest.mark.parametrize(
    ("settings", "text"),
    [
        ([f"{OWN}=30"], f"{OWN} ends within 1 step"),
        ([f"{OWN}=9 epochs", "horizon.epochs=1"], f"{OWN}: its 12,942 samples exceed"),
        ([f"{OWN}=900", "workload.lr_cosine=800"], "their own lr_cosine (ssgd)"),
        ([f"{OWN}=900", "matrix.workload.lr_cosine=[700, 800]"], "their own lr_cosine (ssgd)"),
    ],
)
def test_checks_of_settings_read_every_entry(tmp_path, settings, text):
    (caveat,) = list_warnings(Project(tmp_path), "lr_cosine", *settings)
    assert text in caveat.text


@pytest.mark.slow
def test_own_length_trains_as_a_shared_one_and_is_reported(tmp_path):
    project = Project(tmp_path, algorithms=[{"fedavg": {"lr_cosine": 2000}}, {"ssgd": {"lr_cosine": 900}}, "nbsync"])
    ((_, own),) = project.run().comparisons
    phrase = "a cosine decay over 2,000 samples (FedAvg) or 900 samples (SSGD)"
    assert phrase in describe_optimisers([own.results])
    assert phrase in list_settings(own)["Workload"][0]
    lengths = [re.findall(r"lr_cosine (\S+)", entry.settings) for entry in describe_entries([own.results])]
    assert lengths == [["2,000"], [], ["900"]]

    project.edit(algorithms=["ssgd"])
    shared = project.run("workload.lr_cosine=900", results="shared")
    assert list(shared.results.metrics["loss"]) == list(own.results.of_run("ssgd", 1).metrics["loss"])
    before = read_finish_times(project, "ssgd")
    project.run("workload.lr_cosine=900")
    assert read_finish_times(project, "ssgd") == before


@pytest.mark.slow
@pytest.mark.parametrize("tune", [{"lr": [0.1, 0.3]}, {"trials": 2}])
def test_changed_length_repeats_only_its_own_trials(tmp_path, tune):
    project = Project(tmp_path, tune=tune)
    project.run(f"{OWN}=900")
    before = read_finish_times(project, "fedavg")
    with pytest.raises(UserError, match="lr_cosine: 900 -> 1000"):
        project.run(f"{OWN}=1000")
    project.run(f"{OWN}=1000", replace=True)
    assert read_finish_times(project, "fedavg") == before
    specs = [path.with_name("spec.yaml").read_text() for path in read_finish_times(project, "ssgd")]
    assert len(specs) > 2
    assert all("lr_cosine: 1000" in spec for spec in specs)


@pytest.mark.parametrize("length", [700, pytest.param(50_000, marks=pytest.mark.slow)])
def test_advised_lengths_end_with_the_runs(tmp_path, length):
    project = Project(tmp_path, algorithms=["fedavg", "adpsgd", "local"])
    (caveat,) = list_cosine_warnings(project.run(HARD, f"workload.lr_cosine={length}"))
    assert set(caveat.subject) == {"fedavg", "adpsgd"}
    assert caveat.action.startswith("set workload.lr_cosine to 100%")
    assert not list_cosine_warnings(project.run(HARD, "workload.lr_cosine=100%", replace=True))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "kinds"),
    [
        (["horizon.target=30%"], []),
        (["workload.lr=1e-7"], []),
        (["workload.lr=1e6", "workload.weight_decay=0.5"], []),
        (["failures={w1: 0.7 s}", "horizon.time=30 s"], []),
        (["workload.lr_cosine=30"], ["schedule"]),
        (["horizon.rounds=2"], ["limit"]),
        (["horizon.epochs=1"], ["unused"]),
        (["horizon.rounds=1000"], ["cosine"]),
    ],
)
def test_schedule_is_blamed_once_and_only_in_healthy_runs_that_miss(tmp_path, settings, kinds):
    comparison = Project(tmp_path, algorithms=["fedavg"]).run(HARD, "workload.lr_cosine=50000", *settings)
    assert [caveat.kind for caveat in list_cosine_warnings(comparison)] == kinds


@pytest.mark.slow
@pytest.mark.parametrize(("default", "shown"), [(None, ""), (0.5, ", lr_cosine 0.5")])
def test_custom_hyperparameter_is_not_taken_for_the_schedule(tmp_path, default, shown):
    project = Project(tmp_path, algorithms=[MINE])
    (tmp_path / MINE).write_text(ALGORITHM.replace("STEPS", f"10\n        lr_cosine: float | None = {default}"))
    comparison = project.run(HARD, "workload.lr_cosine=700")
    (caveat,) = list_cosine_warnings(comparison)
    assert "set workload.lr_cosine to 100%" in caveat.action
    (entry,) = describe_entries([comparison.results])
    assert "workload.lr_cosine 700 samples" in entry.settings
    assert "".join(re.findall(", lr_cosine [^,]+", entry.settings)) == shown
