"""Tests of the order in which numbered data is given to the workers."""

from pathlib import Path

from testbed.engines.inputs import collect_user_inputs, describe_inputs
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from testbed.workload.objective import Objective

EXPERIMENT = """
network: {preset: star, workers: 3, links: {bandwidth: 10 Mbit/s, rtt: 80 ms}}
workload: {data: {files: ./*.csv, label: y}, model: softmax, batch_size: 2, lr: 0.1}
compute: {step: 20 ms}
algorithms: [fedavg]
horizon: {time: 1 s, evaluate_every: 1 s, target: 90%}
"""


def read_run(directory: Path, clients: list[int]) -> RunSpec:
    """Return a run in which the only feature is the number of the client."""
    for client in clients:
        (directory / f"client_{client}.csv").write_text("x,y\n" + f"{client},a\n{client},b\n" * 5)
    (directory / "a.yaml").write_text(EXPERIMENT)
    return read_experiment(directory / "a.yaml", results=directory / "results").runs[0]


def list_clients(run: RunSpec) -> list[float]:
    objective = Objective.from_run(run)
    return [objective.data.train_inputs[shard].mean() for shard in objective.parts]


def test_order_is_numeric(tmp_path: Path) -> None:
    assert list_clients(read_run(tmp_path, [1, 2, 10])) == [1, 2, 10]


def test_spec_that_records_the_order_opens(tmp_path: Path) -> None:
    run = read_run(tmp_path, [1, 2, 10])
    text = write_spec_yaml(run).replace("\nworkload:\n", "\nworkload:\n  numeric_order: true\n")
    assert "numeric_order" in text
    assert read_spec_yaml(text) == run


def test_placement_that_was_stored_with_a_marker_is_unchanged(tmp_path: Path) -> None:
    run = read_run(tmp_path, [1, 2, 3])
    run_dir = RunDir.for_run(tmp_path / "results", run)
    environment = describe_inputs(run)
    run_dir.begin(run, environment | {"placement": f"exact names:{environment['placement']}"})
    assert not run_dir.find_edits(run, run_dir.read_provenance(run), collect_user_inputs(run))
    run_dir.begin(run, environment | {"placement": "exact names:other"})
    assert run_dir.find_edits(run, run_dir.read_provenance(run), collect_user_inputs(run))
