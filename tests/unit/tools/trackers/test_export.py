"""Tests that export runs and read them back with each tracker's library."""

import json
import shutil
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import pytest

from testbed.errors import UserError
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.runner.loading import read_experiment
from testbed.tools.trackers.catalogue import TRACKERS
from tests.support.cli import run_cli
from tests.support.cli_cases import EXPERIMENT
from tests.support.result_factory import write_demo_results

FEDAVG_1 = {10.0: (320, 0.5), 22.0: (640, 0.8), 100.0: (960, 0.91)}
"""Samples and accuracy by virtual time."""
NAMES = [f"{label} seed={seed}" for label in ("fedavg", "ssgd") for seed in (1, 2, 3)]
BLOCK_SIZE = 32768
"""Block size of a W&B offline log in bytes. Record fragments never cross a block boundary."""
RESULTS = {"time_to_target": 22.0, "bytes_to_target": 1e6, "rounds_to_target": 2.0, "samples_to_target": 640.0}


@pytest.fixture(scope="module")
def results(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("export")
    write_demo_results(folder / "results")
    shutil.copy(
        Path(__file__).parents[4] / "docs/write-an-algorithm/time_to_accuracy.png",
        folder / "results/demo/time_to_accuracy.png",
    )
    return folder


def export_twice(folder: Path, tracker: str) -> Path:
    """Export twice, to check idempotence, and return the output directory."""
    for _ in range(2):
        result = run_cli(folder, "export", "results/demo", "--to", tracker)
        assert (result.returncode, result.stderr) == (0, "")
        assert f"results/demo/{tracker}: 6 runs" in result.stdout
    return folder / "results/demo" / tracker


def test_tensorboard(results: Path) -> None:
    pytest.importorskip("tensorboard")
    from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

    root = export_twice(results, "tensorboard")
    runs = sorted(str(path.parent.relative_to(root)) for path in root.rglob("events*"))
    assert runs == [
        "demo/comparison", *(f"demo/{label}/seed={seed}" for label in ("fedavg", "ssgd") for seed in (1, 2, 3)),
    ]  # fmt: skip
    events = EventAccumulator(str(root / "demo/fedavg/seed=1")).Reload()
    points = events.Scalars("accuracy")
    start = points[0].wall_time - 10.0
    assert {round(point.wall_time - start, 3): (point.step, pytest.approx(point.value)) for point in points} == FEDAVG_1
    assert {name: events.Scalars(f"results/{name}")[0].value for name in RESULTS} == RESULTS
    settings = events.SummaryMetadata("_hparams_/session_start_info").plugin_data.content
    assert b"workload.lr" in settings
    assert EventAccumulator(str(root / "demo/comparison")).Reload().Images("comparison")[0].width > 100


@pytest.mark.exhaustive
def test_wandb(results: Path) -> None:
    pytest.importorskip("wandb")
    root = export_twice(results, "wandb")
    runs = {}
    for file in root.glob("wandb/offline-run-*/run-*.wandb"):
        records = [*read_wandb_records(file)]
        (run,) = (record.run for record in records if record.HasField("run"))
        runs[run.display_name] = run, records, file.parent
    assert sorted(runs) == NAMES
    run, records, folder = runs["fedavg seed=1"]
    assert (run.project, run.run_group) == ("demo", "fedavg")
    assert {item.key: json.loads(item.value_json) for item in run.config.update}["workload.lr"] == 0.1
    points = [decode_items(record.history.item) for record in records if record.HasField("history")]
    assert {point["time"]: (point["samples"], point["accuracy"]) for point in points} == FEDAVG_1
    summary = {}
    for record in records:
        summary |= decode_items(record.summary.update)
    assert {name: summary[name] for name in RESULTS} == RESULTS
    assert {file.name for file in (folder / "files").iterdir()} >= {"spec.yaml", "time_to_accuracy.png"}


def read_wandb_records(file: Path) -> Iterator[Any]:
    """Yield the records of an offline run, which is a LevelDB log of protobuf messages."""
    from wandb.proto.wandb_internal_pb2 import Record

    data, offset, payload = file.read_bytes(), 7, b""
    while offset + 7 <= len(data):
        if (remaining := BLOCK_SIZE - offset % BLOCK_SIZE) < 7:
            offset += remaining
            continue
        length, kind = struct.unpack_from("<HB", data, offset + 4)
        payload += data[offset + 7 : offset + 7 + length]
        offset += 7 + length
        if kind in (1, 4):  # FULL or LAST fragment
            yield Record.FromString(payload)
            payload = b""


def decode_items(items: Iterable[Any]) -> dict[str, Any]:
    return {item.key or "/".join(item.nested_key): json.loads(item.value_json) for item in items}


@pytest.mark.exhaustive
def test_mlflow(results: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("mlflow")
    pytest.importorskip("sqlalchemy")
    monkeypatch.setenv("MLFLOW_DISABLE_TELEMETRY", "true")
    root = export_twice(results, "mlflow")
    from mlflow.tracking import MlflowClient

    client = MlflowClient(f"sqlite:///{root}/mlflow.db")
    experiment = client.get_experiment_by_name("demo")
    assert experiment is not None
    runs = {run.info.run_name: run for run in client.search_runs([experiment.experiment_id])}
    assert sorted(runs) == NAMES
    run = runs["fedavg seed=1"]
    assert {name: run.data.metrics[name] for name in RESULTS} == RESULTS
    assert (run.data.params["workload.lr"], run.data.params["workers"]) == ("0.1", "2")
    points = client.get_metric_history(run.info.run_id, "accuracy")
    start = run.info.start_time
    assert {(point.timestamp - start) / 1000: (point.step, point.value) for point in points} == FEDAVG_1
    assert {file.path for file in client.list_artifacts(run.info.run_id)} == {"spec.yaml", "time_to_accuracy.png"}


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (["results/demo", "--to", "tensorbord"], 'did you mean "tensorboard"?'),
        (["results/none", "--to", "tensorboard"], "results/none"),
    ],
)
def test_rejects_invalid_arguments(results: Path, arguments: list[str], expected: str) -> None:
    result = run_cli(results, "export", *arguments)
    assert (result.returncode, result.stdout) == (2, "")
    assert expected in result.stderr and "Traceback" not in result.stderr


def test_missing_package_error_shows_install_command(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("testbed.tools.trackers.catalogue.find_spec", lambda name: None)
    with pytest.raises(UserError, match=r"^--to wandb needs wandb; install it with: \S+ -m pip install wandb$"):
        TRACKERS["wandb"].require_packages()


@pytest.mark.exhaustive
def test_skips_algorithms_removed_from_file(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    for run in read_experiment(tmp_path / "x.yaml").runs:
        folder = RunDir.for_run(tmp_path / "results", run)
        folder.begin(run, {})
        model = {"time": 1.0, "node": "server", "version": 1, "samples": 32, "loss": 1.0, "accuracy": 0.5}
        write_rows(folder.table_path("metrics"), "metrics", [model])
        folder.finish()
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("[ssgd, {fedavg: {local_steps: 5}}]", "[ssgd]"))
    result = run_cli(tmp_path, "export", "x.yaml", "--to", "tensorboard")
    assert (result.returncode, result.stdout.partition("\n")[0]) == (0, "results/x/tensorboard: 3 runs")
