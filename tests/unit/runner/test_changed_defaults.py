"""An unchanged file whose stored runs had other defaults needs no flag, and repeats only the affected runs."""

import json

import pandas as pd
import pytest
import yaml

from testbed.record.provenance.equivalent_sources import EQUIVALENT_SOURCES
from testbed.record.provenance.experiment_file import write_source
from testbed.runner.loading import read_experiment
from testbed.runner.reuse.conflicts import ConflictError
from tests.support.cli import print_comparison
from tests.support.edited_project import MINE, Project
from tests.unit.runner.tuner.test_widening import make_project as make_tuned_project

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
    store_former(project, fair=False)
    project.edit(seeds=[1, 2])
    upgraded = project.run()
    assert list_repeated(project) == repeated
    (line,) = [message for message in caplog.messages if "moved" in message]
    assert f"repeating {len(repeated)} run" in line and "which took" in line and "CHANGELOG.md" in line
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


def test_edit_of_a_built_in_algorithm_repeats_its_runs_unless_it_is_known_to_be_harmless(tmp_path):
    project = Project(tmp_path, algorithms=["adpsgd"])
    store_former(project)
    path = project.root / "adpsgd/seed=1/env.json"
    environment = json.loads(path.read_text())
    (digest,) = environment["built_in_sources"].values()
    for former, repeated in ((EQUIVALENT_SOURCES.get(digest, digest), set()), ("other", {"adpsgd"})):
        path.write_text(json.dumps(environment).replace(digest, former))
        project.run()
        assert list_repeated(project) == repeated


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
def test_search_that_is_now_widened_keeps_a_copy_and_repeats_the_changed_winner(tmp_path):
    project = make_tuned_project(tmp_path, 4)
    store_former(project, tune={"trials": 7, "lr": {"min": 0.01, "max": 1}})
    assert "showing the stored runs" in print_comparison(tmp_path, "x.yaml").stderr
    project.run()
    assert list_repeated(project) == {"a"}
    assert (tmp_path / "results/x-replaced-1/a/seed=1/DONE").exists()


@pytest.mark.slow
def test_report_shows_the_stored_runs(tmp_path):
    project = Project(tmp_path)
    store_former(project, fair=False)
    result = print_comparison(tmp_path, "x.yaml")
    assert result.returncode == 0 and "a default has changed" in result.stderr
    assert result.stdout.splitlines()[:5] == print_comparison(tmp_path, "results/x").stdout.splitlines()[:5]
    assert not list_repeated(project)


@pytest.mark.slow
def test_users_own_changes_still_need_the_flag(tmp_path):
    network = tmp_path / "net.yaml"
    network.write_text(yaml.safe_dump(STAR))
    project = Project(tmp_path, network="./net.yaml")
    store_former(project, fair=False)
    with pytest.raises(ConflictError):
        project.run("horizon.score=workers")
    network.write_text(yaml.safe_dump(STAR).replace("10 Mbit", "5 Mbit"))
    with pytest.raises(ConflictError):
        project.run()
    network.write_text(yaml.safe_dump(STAR))
    project.edit(fair=True)
    with pytest.raises(ConflictError):
        project.run()
