"""Tests of the order in which numbered data is given to the workers."""

from dataclasses import replace
from pathlib import Path

from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import write_spec_yaml
from testbed.workload.objective import Objective
from tests.support.cli_cases import expect_error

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


def test_order_is_numeric_and_conflicts_with_runs_sorted_as_text(tmp_path: Path) -> None:
    run = read_run(tmp_path, [1, 2, 10])
    assert list_clients(run) == [1, 2, 10]

    stored = RunDir.for_run(tmp_path / "results", run).path
    stored.mkdir(parents=True)
    (stored / "DONE").touch()
    earlier = replace(run, workload=replace(run.workload, numeric_order=False))
    assert list_clients(earlier) == [1, 10, 2]
    (stored / "spec.yaml").write_text(write_spec_yaml(earlier))
    assert read_run(tmp_path, []) == run
    error = expect_error(tmp_path, "run", "a.yaml")
    assert "numeric_order" in error and "--replace" in error


def test_spec_is_unchanged_if_both_orders_agree(tmp_path: Path) -> None:
    assert "numeric_order" not in write_spec_yaml(read_run(tmp_path, [1, 2, 3]))
