"""Command-line tests for runs that become stale after an algorithm or a library changes."""

import json
import shutil
from importlib.metadata import version
from pathlib import Path

import pytest

from testbed.record import load
from tests.support.cli import print_comparison, run_cli, run_without_report

SOURCE = '''"""Custom algorithm."""

from itertools import count

from steps import SCALE

from testbed.api import Algorithm, NoHyper, Node, weighted_mean


class Mine(Algorithm[NoHyper]):
    """SSGD with a scaled step size."""

    roles = ("server",)

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in count():
            await node.broadcast(node.workers, "model", model, version=version)
            pushed = await node.gather("gradient", node.workers, version=version)
            model -= SCALE * node.lr * weighted_mean([message.vector for message in pushed])
            node.snapshot(model, version + 1)

    async def worker(self, node: Node) -> None:
        while True:
            pulled = await node.recv("model", node.server)
            gradient = await node.gradient(pulled.vector)
            await node.send(node.server, "gradient", gradient.vector, version=pulled.version)
'''
MODEL = """\
import networkx
from torch import nn


def build():
    return nn.Sequential(nn.Flatten(), nn.Linear(64, 10))
"""
EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 40 ms}
algorithms: [./mine.py, ssgd]
seeds: [1]
horizon: {time: 2 s, evaluate_every: 1 s, target: 60%}
engine: sim
"""


@pytest.fixture(scope="module")
def first_seed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Directory in which both algorithms have run with seed 1."""
    folder = tmp_path_factory.mktemp("first")
    (folder / "mine.py").write_text(SOURCE)
    (folder / "steps.py").write_text("SCALE = 0.1\n")
    (folder / "x.yaml").write_text(EXPERIMENT)
    result = run_without_report(folder, "x.yaml")
    assert (result.returncode, result.stderr) == (0, "")
    return folder


@pytest.fixture
def project(first_seed: Path, tmp_path: Path) -> Path:
    return shutil.copytree(first_seed, tmp_path / "here")


def get_mtime(folder: Path, label: str) -> int:
    """Return the modification time of an algorithm's results for seed 1."""
    return (folder / "results" / "x" / label / "seed=1" / "metrics.parquet").stat().st_mtime_ns


def edit(file: Path, old: str, new: str) -> None:
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new))


def fake_old_numpy(project: Path) -> None:
    """Record an older NumPy version in the results of both algorithms."""
    for label in ("mine", "ssgd"):
        file = project / "results" / "x" / label / "seed=1" / "env.json"
        metadata = json.loads(file.read_text())
        metadata["code"]["numpy"] = "1.0"
        file.write_text(json.dumps(metadata))


@pytest.mark.slow
def test_reruns_only_changed_algorithm(project: Path) -> None:
    edit(project / "mine.py", "SSGD with", "As SSGD, with")  # docstring-only edit
    assert run_without_report(project, "x.yaml", "--dry-run").stderr == ""
    edit(project / "steps.py", "0.1", "1.0")
    warning = "Warning: mine: produced by an earlier version of steps.py."
    assert warning in print_comparison(project, "x.yaml").stdout.splitlines()
    before = [get_mtime(project, label) for label in ("mine", "ssgd")]
    result = run_without_report(project, "x.yaml")
    line = "steps.py changed; repeating 1 run.\n"
    assert (result.returncode, result.stderr) == (0, line) and warning not in result.stdout
    assert [get_mtime(project, label) == time for label, time in zip(("mine", "ssgd"), before, strict=True)] == [
        False,
        True,
    ]
    assert "all runs of x are already done" in run_without_report(project, "x.yaml").stdout


@pytest.mark.exhaustive
def test_retunes_changed_algorithm(project: Path) -> None:
    edit(project / "x.yaml", "seeds: [1]", "seeds: [1]\ntune: {lr: [0.05, 0.1]}\nname: tuned")
    assert run_without_report(project, "x.yaml").returncode == 0
    edit(project / "steps.py", "0.1", "1.0")
    for source in ("x.yaml", "results/tuned"):  # reports reuse the stale trials
        result = print_comparison(project, source)
        assert (result.returncode, result.stderr) == (0, "")
        assert "Warning: mine: produced by an earlier version of steps.py." in result.stdout.splitlines()
    planned = run_without_report(project, "x.yaml", "--dry-run").stdout
    assert [line.split()[-1] for line in planned.splitlines()[:-1]].count("1001") == 2
    assert planned.count("mine") == 3 and "ssgd" not in planned


@pytest.mark.exhaustive
def test_diverging_algorithm_is_eliminated_until_fixed(project: Path) -> None:
    edit(project / "x.yaml", "seeds: [1]", "seeds: [1]\ntune: {lr: [0.05, 0.1], finalists: 2}\nname: tuned")
    edit(project / "steps.py", "0.1", "float('nan')")
    result = run_without_report(project, "x.yaml")
    assert (result.returncode, result.stderr) == (0, "")
    assert load(project / "results" / "tuned").algorithms == ["ssgd"]
    assert run_without_report(project, "x.yaml", "--dry-run").stdout.startswith("0 runs, ")
    edit(project / "steps.py", "float('nan')", "0.1")
    assert print_comparison(project, "x.yaml").returncode == 0  # reports reuse the stale trials
    assert run_without_report(project, "x.yaml").returncode == 0
    assert load(project / "results" / "tuned").algorithms == ["mine", "ssgd"]


@pytest.mark.exhaustive
def test_new_seed_reruns_stale_runs(project: Path) -> None:
    fake_old_numpy(project)
    dry_run = run_without_report(project, "x.yaml", "--dry-run")
    assert dry_run.stdout.startswith("0 runs, ")
    warning = "results/x: keeping 2 runs produced by a different version (numpy 1.0 -> "
    assert dry_run.stderr.startswith(warning) and "); use --rerun-stale" in dry_run.stderr
    edit(project / "x.yaml", "[1]", "[1, 2]")
    result = run_without_report(project, "x.yaml")
    assert result.returncode == 0 and result.stderr.startswith(warning.replace("keeping", "repeating"))
    assert result.stderr.endswith("); different versions cannot be combined\n")
    results = load(project / "results" / "x")
    assert len(results.done) == 4 and results.algorithms == ["mine", "ssgd"] and results.warnings == ()


@pytest.mark.slow
def test_conflict_error_lists_changed_settings(project: Path) -> None:
    edit(project / "x.yaml", "lr: 0.1", "lr: 0.05")
    for name in ("run", "report"):
        result = run_cli(project, name, "x.yaml")
        assert result.returncode == 2 and "workload.lr: 0.1 -> 0.05\nresults/x contains 2 finished" in result.stderr


@pytest.mark.exhaustive
def test_check_warns_about_conflicting_results(project: Path) -> None:
    (warning,) = run_cli(project, "check", "x.yaml").stderr.splitlines()
    assert warning.startswith("Hyperparameters are untuned")
    edit(project / "x.yaml", "bandwidth: 10 Mbit/s", "bandwidth: 20 Mbit/s")
    result = run_cli(project, "check", "x.yaml")
    assert result.returncode == 0 and "2 runs of mine, ssgd over 1 seed" in result.stdout  # the file is valid
    assert "network.links.bandwidth: 10 Mbit/s -> 20 Mbit/s\nresults/x contains 2 finished" in result.stderr


def test_reruns_stale_runs_on_request(project: Path) -> None:
    fake_old_numpy(project)
    result = run_without_report(project, "x.yaml", "--rerun-stale", "--dry-run")
    assert sorted(line.split()[-3] for line in result.stdout.splitlines()[:-1]) == ["mine", "ssgd"]
    assert "one CPU core per run" in result.stdout
    assert result.stderr.startswith("results/x: repeating 2 runs ") and result.stderr.endswith(")\n")


@pytest.mark.exhaustive
def test_changed_target_needs_no_rerun(project: Path) -> None:
    edit(project / "x.yaml", "60%", "50%")
    result = run_without_report(project, "x.yaml")
    assert result.returncode == 0 and "all runs of x are already done" in result.stdout
    for output in (result, run_cli(project, "report", "results/x")):
        assert "SSGD reaches 50% first" in output.stdout


@pytest.mark.slow
def test_upgrade_of_a_library_that_the_model_imports_is_reported(tmp_path: Path) -> None:
    (tmp_path / "model.py").write_text(MODEL)
    (tmp_path / "x.yaml").write_text(EXPERIMENT.replace("softmax", "./model.py:build").replace("./mine.py, ", ""))
    assert run_without_report(tmp_path, "x.yaml").returncode == 0
    edit(tmp_path / "results/x/ssgd/seed=1/env.json", f'"networkx": "{version("networkx")}"', '"networkx": "1.0"')
    assert f"networkx 1.0 -> {version('networkx')}" in run_without_report(tmp_path, "x.yaml").stderr


@pytest.mark.slow
def test_a_new_library_version_alone_replaces_no_finished_run(project: Path) -> None:
    fake_old_numpy(project)
    before = get_mtime(project, "ssgd")
    result = run_without_report(project, "x.yaml")
    assert result.returncode == 0 and "--rerun-stale" in result.stderr
    assert get_mtime(project, "ssgd") == before
