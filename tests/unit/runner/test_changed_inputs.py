"""Runs become stale when the content of their data or image changes, and only then."""

import os
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from testbed.engines.inputs import describe_inputs
from testbed.record.progress import Progress
from testbed.record.progress_file import Reporter
from testbed.record.provenance.environment import collect_environment
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.runner.forecast import build_forecast
from testbed.runner.reuse.staleness import find_pending_runs
from testbed.spec.run import AlgorithmConfig, Container, MetricConfig, ProgramSpec, RunSpec
from testbed.workload.datasets.registry import INSTALLERS, load_dataset
from tests.support.image_archive import build_layer, write_archive, write_oci
from tests.support.loading import read_single
from tests.support.result_factory import make_run_spec

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: ./mine.py:load, model: softmax, batch_size: 2, lr: 0.1}
compute: {step: 40 ms}
algorithms: [ssgd]
horizon: {time: 2 s, evaluate_every: 1 s, target: 60%}
engine: sim
"""
LOADER = """\
import glob, numpy as np
{head}
def load():
    x, y = np.full((8, 2), float({value}), np.float32), np.arange(8) % 2
    return dict(train_inputs=x, train_labels=y, test_inputs=x, test_labels=y)
"""
RESULTS = Path("results")


@pytest.fixture(autouse=True)
def work_in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(sys, "path", list(sys.path))
    Path("data").mkdir()
    yield
    sys.modules.pop("data_helper", None)


def store(run: RunSpec) -> None:
    folder = RunDir.for_run(RESULTS, run)
    folder.begin(run, collect_environment(None, run.algorithm) | describe_inputs(run))
    write_rows(folder.table_path("metrics"), "metrics", [])
    folder.finish()


@pytest.mark.parametrize(
    ("head", "value", "file", "content"),
    [
        ("", "np.loadtxt('data/' + 'a.csv')", "data/a.csv", "2"),
        ("VALUE = np.loadtxt('data/' + 'a.csv')", "VALUE", "data/a.csv", "2"),
        ("", "sum(map(np.loadtxt, glob.glob('data/*')))", "data/b.csv", "1"),
        ("import pyarrow", "pyarrow.OSFile('data/a.csv').read()", "data/a.csv", "2"),
        ("import data_helper", "data_helper.VALUE", "data_helper.py", "VALUE = 1 + 1"),
    ],
    ids=["computed path", "read on import", "added file", "native reader", "imported module"],
)
def test_custom_dataset(head: str, value: str, file: str, content: str) -> None:
    Path("x.yaml").write_text(EXPERIMENT)
    Path("mine.py").write_text(LOADER.format(head=head, value=value))
    Path("data_helper.py").write_text("VALUE = 1")
    Path("data/a.csv").write_text("1")
    store(read_single(Path("x.yaml"))[1][0])
    os.utime("data/a.csv", (0, 0))
    assert find_pending_runs(read_single(Path("x.yaml"))[1], RESULTS) == []
    Path(file).write_text(content)
    os.utime("data/a.csv", (0, 0))  # neither size nor modification time reveals the change
    ((run, _),) = find_pending_runs(read_single(Path("x.yaml"))[1], RESULTS)
    assert (load_dataset(run.workload.data).train_inputs == 2).all()


@pytest.mark.parametrize("key", ["loss", "metrics", "checkpoint"])
@pytest.mark.parametrize("edited", ["first", "second"])
def test_edit_repeats_only_its_own_configuration(key: str, edited: str, tmp_path: Path) -> None:
    """The configurations of a matrix differ only in one file."""
    base, runs = make_run_spec("ssgd", 1), {}
    for name in ("first", "second"):
        (file := tmp_path / f"{name}.py").write_text("def f(outputs, labels): return 1")
        settings = {"loss": f"{file}:f", "metrics": (MetricConfig("f", f"{file}:f"),), "checkpoint": str(file)}
        runs[name] = replace(base, experiment=f"x/{name}", workload=replace(base.workload, **{key: settings[key]}))
        store(runs[name])
    assert not find_pending_runs([*runs.values()], RESULTS)
    Path(f"{edited}.py").write_text("def f(outputs, labels): return 22")
    assert [run for run, _ in find_pending_runs([*runs.values()], RESULTS)] == [runs[edited]]


def test_forecast_ignores_stored_negative_times() -> None:
    run = make_run_spec("ssgd", 1)
    store(run)
    report = Reporter([(run, RunDir.for_run(RESULTS, run))]).wrap(lambda _: None)
    report(Progress(run.title, run.seed, "done", machine_seconds=-11.0))
    assert build_forecast([run], RESULTS).predict(run) > 0


def test_reinstalled_dataset() -> None:
    def install(label: int) -> None:
        replace(INSTALLERS["mnist"], read=lambda _: {"train_labels": np.array([label])}).install(1, Path("data"))

    run = replace(make_run_spec("ssgd", 1), workload=replace(make_run_spec("ssgd", 1).workload, data="mnist"))
    install(1)
    store(run)
    install(1)
    assert not find_pending_runs([run], RESULTS, rerun_stale=True)
    install(2)
    assert find_pending_runs([run], RESULTS, rerun_stale=True)


@pytest.mark.parametrize("command", ["cat data/big.bin", "job --in=data/big.bin", "job data", "python job.py"])
def test_program_input(command: str, tmp_path: Path) -> None:
    choice = AlgorithmConfig("job", "job", programs=(ProgramSpec(command),), folder=str(tmp_path))
    run = replace(make_run_spec("job", 1), algorithm=choice)
    Path("job.py").write_text("open('data/big.bin')")
    Path("data/big.bin").write_bytes(bytes(2_000_000))
    store(run)
    Path("data/big.bin").touch()
    assert not find_pending_runs([run], RESULTS)
    Path("data/big.bin").write_bytes(bytes(1_999_999) + b"1")
    assert find_pending_runs([run], RESULTS)


def test_image(tmp_path: Path) -> None:
    image, layers = tmp_path / "image", [build_layer({"/a": b"1"})]
    run = replace(make_run_spec("ssgd", 1), container=Container(str(write_archive(image, layers))))
    store(run)
    write_archive(image, [build_layer({"/a": b"2"})])
    assert find_pending_runs([run], RESULTS)
    write_archive(image, layers, ["THREADS=2"])
    assert find_pending_runs([run], RESULTS)
    image.unlink()
    assert not find_pending_runs([run], RESULTS)
    write_oci(image, layers)  # the same image in another format
    assert not find_pending_runs([run], RESULTS)
