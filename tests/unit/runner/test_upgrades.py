"""Results that another version stored with other settings move aside without a flag."""

import json
import shutil

import pandas as pd
import pytest

from testbed.record.provenance.experiment_file import write_source
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.runner.reuse.conflicts import ConflictError
from testbed.runner.tuner.tuning import list_trials
from tests.support.cli import print_comparison
from tests.support.edited_project import MINE, Project

STAR = {"preset": "star", "workers": 4, "links": {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}}
TASK = {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.1}


def store_former(project: Project, **former) -> None:
    """Store the results that another version, whose defaults were the sections `former`, gave for the file."""
    content = project.content
    project.edit(**former)
    project.run()
    project.content = content
    project.edit()
    write_source(project.root, read_experiment(project.file).source)
    for path in project.root.rglob("env.json"):
        path.write_text(json.dumps(json.loads(path.read_text()) | {"testbed": "0.1"}))


def list_repeated(project: Project) -> set[str]:
    paths = project.root.glob("**/seed=1/env.json")
    repeated = (path.parents[1] for path in paths if json.loads(path.read_text())["testbed"] != "0.1")
    return {str(path.relative_to(project.root)) for path in repeated if "trials" not in path.parts}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workload", "algorithms", "repeated"),
    [
        (TASK, ["fedavg", "nbsync", "esync", "allreduce", "centralised", MINE], {"fedavg", "nbsync"}),
        (TASK | {"partition": {"quantity": 1}}, ["esync", "centralised", "local"], {"esync"}),
        (TASK | {"partition": {"quantity": 1}}, ["esync", "adpsgd", "netmax", "diloco"], {"netmax"}),
    ],
)
def test_only_affected_runs_are_repeated_and_the_rest_equal_new_ones(workload, algorithms, repeated, tmp_path, caplog):
    project = Project(tmp_path, network=STAR, workload=workload, algorithms=algorithms)
    project.edit(horizon=project.content["horizon"] | {"time": "1 s"})
    store_former(project, fair=False)
    project.edit(seeds=[1, 2])
    upgraded = project.run()
    assert list_repeated(project) == repeated
    (line,) = [message for message in caplog.messages if "moved" in message]
    assert "because another version of the testbed ran the experiment with other settings" in line
    assert len(list(tmp_path.glob("results/x-replaced-1/*/seed=1/DONE"))) == len(algorithms)
    fresh = project.run(results="fresh")
    assert upgraded.analysis.summary.caveats == fresh.analysis.summary.caveats
    pd.testing.assert_frame_equal(upgraded.analysis.results.metrics, fresh.analysis.results.metrics)


def test_default_that_changes_no_run_moves_nothing(tmp_path):
    project = Project(tmp_path, algorithms=["allreduce", MINE])
    store_former(project, fair=False, workload=TASK | {"weighting": "equal"})
    project.run()
    assert not list_repeated(project)
    assert [path.name for path in (tmp_path / "results").iterdir()] == ["x"]


@pytest.mark.slow
def test_former_interval_and_step_are_repeated(tmp_path):
    project = Project(tmp_path, algorithms=["allreduce"], horizon={"time": "20 s", "rounds": 5})
    store_former(project, horizon={"time": "20 s", "rounds": 5, "evaluate_every": "0.1 s"})
    project.run()
    assert list_repeated(project) == {"allreduce"}

    project.edit(name="y", matrix={"workload.batch_size": [32, 64]})
    project.root = project.root.with_name("y")
    store_former(project, matrix={"batch_size": {size: {"workload.batch_size": size} for size in (32, 64)}})
    project.run()
    assert list_repeated(project) == {"batch_size=64/allreduce"}


@pytest.mark.slow
def test_search_that_now_needs_more_trials_is_reported_and_keeps_its_old_winner(tmp_path):
    project = Project(tmp_path, algorithms=["ssgd"], tune={"lr": [0.0001, 0.001, 0.5]})
    store_former(project, tune={"lr": [0.0001, 0.001]})
    assert "although the search lacks trials" in print_comparison(tmp_path, "x.yaml").stderr
    project.run()
    assert list_repeated(project) == {"ssgd"}
    assert len(list(project.root.glob("ssgd/superseded/seed1-*/DONE"))) == 1


@pytest.mark.slow
def test_report_shows_the_stored_runs(tmp_path):
    project = Project(tmp_path)
    store_former(project, fair=False)
    result = print_comparison(tmp_path, "x.yaml")
    assert result.returncode == 0 and "with other settings" in result.stderr
    assert result.stdout.splitlines()[:5] == print_comparison(tmp_path, "results/x").stdout.splitlines()[:5]
    assert not list_repeated(project)


def read_files(root):
    files = (path for path in root.rglob("*") if path.is_file() and path.name != ".lock")
    return {path.relative_to(root): path.read_bytes() for path in files}


@pytest.mark.parametrize("key", ["testbed", "package_digest"])
def test_flag_is_needed_while_any_conflicting_run_is_of_this_version(tmp_path, key):
    project = Project(tmp_path)
    project.run()
    project.edit(workload=TASK | {"lr": 0.2})
    for label in ("fedavg", "ssgd"):
        with pytest.raises(ConflictError):
            project.run()
        path = project.root / label / "seed=1/env.json"
        path.write_text(json.dumps(json.loads(path.read_text()) | {key: "other"}))
    stored = read_files(project.root)
    assert {spec.workload.lr for spec in project.run().analysis.results.specs.values()} == {0.2}
    assert read_files(tmp_path / "results/x-replaced-1") == stored


@pytest.mark.slow
def test_conflict_in_a_later_batch_of_trials_needs_no_flag(tmp_path):
    project = Project(tmp_path, algorithms=["ssgd"], tune={"trials": 4, "lr": {"min": 0.01, "max": 1}})
    store_former(project)
    sweep = read_experiment(project.file)
    last = RunDir.for_run(project.root.parent, list_trials(sweep, project.root.parent)[-1]).path / "spec.yaml"
    last.write_text(last.read_text().replace("batch: 32", "batch: 16"))
    first = RunDir.for_run(project.root.parent, list_trials(sweep, tmp_path / "none")[0]).path
    shutil.rmtree(first)  # so that planning stops at the first batch
    project.run()
    assert "batch: 32" in last.read_text()
    assert "batch: 16" in (tmp_path / "results/x-replaced-1" / last.relative_to(project.root)).read_text()
