"""Tests that a finished run is preserved byte for byte if its rerun fails or is killed."""

import html
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

import testbed
from testbed.record import load
from testbed.record.run_dir import RunDir, lock_experiment
from tests.support.cli import run_cli, run_without_report
from tests.support.dask_cluster import dask_cluster
from tests.support.orphans import ROOT
from tests.virtual.conftest import kernel  # noqa: F401

ALGORITHM = '''"""Local training, with a note that identifies the version of this file."""

import os

from testbed.api import Algorithm, NoHyper


class Idea(Algorithm[NoHyper]):
    """Local training."""

    async def worker(self, node):
        node.log("edition", {edition})
        model = node.initial_model()
        for version in range(1, 1000):
            model = model - node.lr * (await node.gradient(model)).vector
            node.snapshot(model, version)
            if version == 9 and node.initial_model().std() < 0.5:  # the smoke test's model has deviation 1
                {action}
'''
EXPERIMENT = """\
name: x
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 1 s}
algorithms: [./idea.py]
horizon: {time: 100 s, evaluate_every: 50 s, target: {loss: 0.001}}
engine: sim
"""
RUN = "results/x/idea/seed=1"
CRASH = "raise ValueError('a bug')"


def write_algorithm(root: Path, edition: int, action: str = "pass") -> None:
    (root / "idea.py").write_text(ALGORITHM.format(edition=edition, action=action))


def read_files(run: Path) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in run.iterdir() if file.is_file()}


def read_runs(root: Path, pattern: str = "seed=*") -> list[dict[str, bytes]]:
    return [read_files(run) for run in sorted(root.rglob(pattern))]


def read_editions(root: Path) -> set[float]:
    return set(load(root / "results/x").notes["value"])


def run(root: Path, *options: str, code: int = 0, report: bool = False) -> str:
    result = run_cli(root, "run", "x.yaml", *options) if report else run_without_report(root, "x.yaml", *options)
    assert result.returncode == code and "Traceback" not in result.stderr, result.stdout + result.stderr
    return result.stdout + result.stderr


def run_until_signal(root: Path, name: str, event: str, pattern: str, *options: str) -> None:
    result = subprocess.run(
        [sys.executable, "-m", "tests.support.killed_command", name, event, pattern, "run", "x.yaml", *options],
        cwd=root, env={**os.environ, "PYTHONPATH": str(ROOT)}, capture_output=True, timeout=200, check=False,
    )  # fmt: skip
    assert result.returncode == (-signal.SIGKILL if name == "SIGKILL" else 130), result.stderr


@pytest.fixture(scope="module")
def finished_project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("finished")
    (root / "x.yaml").write_text(EXPERIMENT)
    write_algorithm(root, 1)
    run(root, report=True)
    return root


@pytest.fixture
def project(finished_project: Path, tmp_path: Path) -> Path:
    return shutil.copytree(finished_project, tmp_path / "project")


@pytest.mark.parametrize(
    ("name", "event", "pattern", "backup_glob", "repeated"),
    [
        pytest.param("SIGKILL", "os.rename", "rerun-seed1/env.json", "seed=1", True, id="preparing"),
        pytest.param("SIGKILL", "os.rename", "rerun-seed1/progress.json", "seed=1", None, id="running"),
        pytest.param("SIGKILL", "os.rename", "seed=1 .*superseded", "seed=1", False, id="before the swap"),
        pytest.param("SIGKILL", "os.rename", "rerun-seed1 .*seed=1", "superseded/*", False, id="within the swap"),
        pytest.param("SIGINT", "os.rename", "rerun-seed1 .*seed=1", "superseded/*", False, id="Ctrl-C in the swap"),
        pytest.param("SIGKILL", "os.rename", "report.html", "superseded/*", False, id="reporting"),
    ],
)
def test_kill(project: Path, name: str, event: str, pattern: str, backup_glob: str, repeated: bool | None) -> None:
    original = read_runs(project)
    write_algorithm(project, 2)
    run_until_signal(project, name, event, pattern)
    assert read_runs(project, backup_glob) == original
    output = run(project, report=pattern == "report.html")
    assert repeated in (None, "already done" not in output)
    assert read_editions(project) == {2} and read_runs(project, "superseded/*") == original
    assert sorted(os.listdir(project / "results/x/idea")) == ["seed=1", "superseded"]


def test_kill_while_tables_are_written(project: Path) -> None:
    original = read_runs(project)
    hook = "lambda event, args: event == 'os.rename' and 'messages.parquet' in str(args) and os.kill(os.getpid(), 9)"
    write_algorithm(project, 2, f"os.sys.addaudithook({hook})")
    assert "idea: produced by an earlier version of idea.py" in run(project, code=1)
    assert (project / "results/x/idea/rerun-seed1/metrics.parquet").exists() and read_runs(project) == original


@pytest.mark.parametrize(("seeds", "options"), [("1", ["--rerun-stale"]), ("1..2", [])])
def test_ctrl_c_after_an_upgrade(project: Path, seeds: str, options: list[str]) -> None:
    file = project / RUN / "env.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"revisions": {"core": 1000}}))
    original = read_files(project / RUN)
    (project / "x.yaml").write_text(f"{EXPERIMENT}seeds: {seeds}\n")
    run_until_signal(project, "SIGINT", "os.rename", "rerun-seed1/env.json", *options)
    assert read_files(project / RUN) == original


def check_failure_then_success(root: Path, *options: str, code: int = 1) -> None:
    original = read_runs(root)
    write_algorithm(root, 2, CRASH)
    assert "still holds the previous run, as its rerun failed" in run(root, *options, code=code)
    assert read_runs(root) == original
    write_algorithm(root, 3)
    assert "testbed clean --superseded" in run(root, *options)
    assert read_runs(root, "superseded/*") == original and not list(root.rglob("rerun-*"))
    assert {files["algorithm.py"] for files in read_runs(root)} == {(root / "idea.py").read_bytes()}


@pytest.mark.parametrize(
    ("extra", "code"), [("matrix: {workload.batch_size: [8, 16]}", 1), ("tune: {lr: [0.05, 0.1]}", 2)]
)
def test_sweeps_and_trials(tmp_path: Path, extra: str, code: int) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + extra)
    write_algorithm(tmp_path, 1)
    run(tmp_path)
    check_failure_then_success(tmp_path, code=code)


def test_diverged_trial_replaces_finished_trial(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + "tune: {lr: [0.05, 0.1]}")
    write_algorithm(tmp_path, 1)
    run(tmp_path)
    original = read_runs(tmp_path)
    write_algorithm(tmp_path, 2, "model = model * float('nan' if node.lr == 0.1 else 1)")
    run_until_signal(tmp_path, "SIGKILL", "os.mkdir", "x/idea/rerun-seed1")
    assert "ran with learning rate 0.1; tuning now selects 0.05" in run_cli(tmp_path, "report", "x.yaml").stdout
    run(tmp_path)
    assert load(tmp_path / "results/x").specs["idea", 1].workload.lr == 0.05
    assert read_runs(tmp_path, "superseded/*") == original


def test_cluster(project: Path, tmp_path: Path) -> None:
    with dask_cluster(tmp_path / "cluster", 1) as cluster:
        check_failure_then_success(project, "--cluster", cluster.address)


@pytest.mark.usefixtures("kernel")
def test_virtual_engine(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("engine: sim", ""))
    write_algorithm(tmp_path, 1)
    run(tmp_path)
    check_failure_then_success(tmp_path)


@pytest.mark.usefixtures("kernel")
def test_programs_and_their_input_files(tmp_path: Path) -> None:
    sections = "programs: {job: [{run: sh job.sh out.txt, on: w1}]}\nhorizon: {time: 5 s, target: 50%}"
    (tmp_path / "x.yaml").write_text(f"{EXPERIMENT.splitlines()[1]}\n{sections}")
    (tmp_path / "job.sh").write_text("sleep 1\necho more >> $1\ngrep metric input.txt\n")
    (tmp_path / "out.txt").write_text("")
    (tmp_path / "input.txt").write_text('metric: {"accuracy": 0.6}\n')
    run(tmp_path)
    assert run(tmp_path, "--dry-run").startswith("0 runs")  # its own output does not make it stale
    original = read_runs(tmp_path)
    (tmp_path / "input.txt").write_text("grep fails\n")
    run(tmp_path, code=1)
    assert read_runs(tmp_path) == original
    (tmp_path / "input.txt").write_text('metric: {"accuracy": 0.7}\n')
    run(tmp_path)
    replaced, failed = sorted(read_runs(tmp_path, "superseded/*"), key=lambda files: "FAILED" in files)
    assert [replaced] == original and b"exited with code 1" in failed["FAILED"]
    assert load(tmp_path / "results/x").metrics["accuracy"].max() == 0.7


def test_python_api(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(project)
    original = read_runs(project)
    write_algorithm(project, 2, CRASH)
    with pytest.raises(RuntimeError, match="all runs of x failed"):
        testbed.run(yaml.safe_load(EXPERIMENT), progress=False)
    assert read_runs(project) == original
    write_algorithm(project, 3)
    assert set(eval(read_reported_command(project / "results/x")).notes["value"]) == {3}
    assert read_runs(project / "results") == original


def read_reported_command(experiment: Path) -> str:
    (snippet,) = re.findall(r"<code>(testbed.run.*?)</code>", (experiment / "report.html").read_text())
    return html.unescape(snippet)


def test_report_contains_reproduction_command(project: Path) -> None:
    (project / "my study.yml").write_text(EXPERIMENT.replace("engine: sim", "").replace("name: x", "name: quickstart"))
    arguments = ["run", "my study.yml", "--engine", "sim", "--timeout", "99", "--results"]
    assert run_cli(project, *arguments, "again").returncode == 0
    assert shlex.split(read_reported_command(project / "again/quickstart-sim")) == ["testbed", *arguments, "again-2"]


def test_truncated_table_is_reported_and_rerun(project: Path) -> None:
    for table in sorted((project / RUN).glob("*.parquet")):
        content = table.read_bytes()
        for size in (0, 4, len(content) // 2, len(content) - 1):
            table.write_bytes(content[:size])
            assert not RunDir(project / RUN).is_intact
        table.write_bytes(content)
        assert RunDir(project / RUN).is_intact
    table.write_bytes(content[:100])
    damaged = read_runs(project)
    assert list(load(project / "results/x").runs["state"]) == ["damaged"]
    assert "spans.parquet is corrupt: the file is truncated; the run will be repeated" in run(project)
    assert table.read_bytes() == content and read_runs(project, "superseded/*") == damaged


def test_clean_deletes_only_superseded_runs_and_failed_reruns(project: Path) -> None:
    root = project / "results/x/idea"
    deleted, kept = ["superseded/seed1-20260102T030405Z", "rerun-seed2"], ["superseded/my-copy", "rerun-seed1"]
    for name in deleted + kept:
        shutil.copytree(project / RUN, root / name)
    (root / "rerun-seed2/DONE").unlink()
    assert run_cli(project, "clean", "--superseded", "--dry-run").stdout.count("would remove") == 2
    with lock_experiment(project / "results/x"):
        assert "its experiment is running" in run_cli(project, "clean", "--superseded").stderr
    assert run_cli(project, "clean", "--results", "results").returncode == 2
    assert run_cli(project, "clean", "--superseded", "--results", "nowhere").returncode == 2
    assert all((root / name).exists() for name in deleted)
    assert run_cli(project, "clean", "--superseded").returncode == 0
    assert [name for name in deleted + kept if (root / name).exists()] == kept and read_editions(project) == {1}
