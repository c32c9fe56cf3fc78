"""Tests for `testbed run --replace`."""

import shutil
from pathlib import Path

import pytest

import testbed as tb
from testbed.errors import UserError
from testbed.record.run_dir import RunDir, lock_experiment
from testbed.runner.loading import read_experiment
from testbed.runner.planning import ExperimentPlan
from testbed.runner.replacement import ReplacementPlan, build_plan, replace_results
from tests.support.cli import call_without_report, run_without_report

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [ssgd, {fedavg: {local_steps: 2}}]
seeds: [1, 2]
horizon: {time: 1 s, evaluate_every: 0.5 s, target: 50%}
engine: sim
"""
ONE_ALGORITHM = EXPERIMENT.replace("local_steps: 2", "local_steps: 3")
ALL_ALGORITHMS = EXPERIMENT.replace("50 ms", "40 ms")


def read_files(root: Path) -> dict[Path, bytes]:
    files = (path for path in root.rglob("*") if path.is_file() and path.name != ".lock")
    return {path.relative_to(root): path.read_bytes() for path in files}


def list_runs(root: Path) -> set[str]:
    return {str(path.parent.relative_to(root)) for path in root.rglob("DONE")}


def read(folder: Path, text: str, **options):
    (folder / "x.yaml").write_text(text)
    return read_experiment(folder / "x.yaml", **options)


def store_pending(sweep, results: Path) -> None:
    """Store the specs of the next batch as finished runs, which is all that a replacement reads."""
    plan = ExperimentPlan(sweep, results)
    for run, run_dir in plan.trials or plan.runs:
        run_dir.begin(run, {})
        run_dir.finish()


def replace(sweep, results: Path) -> None:
    plan = build_plan(sweep, results, may_replace=True)
    assert isinstance(plan, ReplacementPlan)
    replace_results(plan)


@pytest.fixture(scope="module")
def finished(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("finished")
    (folder / "x.yaml").write_text(EXPERIMENT)
    assert run_without_report(folder, "x.yaml").returncode == 0
    return folder


@pytest.fixture
def folder(finished: Path, tmp_path: Path) -> Path:
    return shutil.copytree(finished, tmp_path / "copy")


def test_replaces_twice_and_reruns_only_what_changed(folder: Path) -> None:
    results, original = folder / "results", read_files(folder / "results/x")
    (folder / "x.yaml").write_text(ONE_ALGORITHM)
    refusal = run_without_report(folder, "x.yaml")
    assert refusal.returncode == 2 and "--replace" in refusal.stderr and "testbed report results/x" in refusal.stderr
    assert "\n2 runs, about" in run_without_report(folder, "x.yaml", "--replace", "--dry-run").stdout
    assert [path.name for path in results.iterdir()] == ["x"] and read_files(results / "x") == original

    result = run_without_report(folder, "x.yaml", "--replace")
    assert result.returncode == 0 and "moved results/x to results/x-replaced-1, because" in result.stderr
    second = read_files(results / "x")
    assert all(second[path] == content for path, content in original.items() if path.parts[0] == "ssgd")
    (folder / "x.yaml").write_text(EXPERIMENT.replace("local_steps: 2", "local_steps: 4"))
    for _ in range(2):  # the second call has nothing to replace
        call_without_report(tb.run, folder / "x.yaml", results=results, replace=True, jobs=1, progress=False)
    assert (read_files(results / "x-replaced-1"), read_files(results / "x-replaced-2")) == (original, second)
    loaded = [tb.load(path).records for path in sorted(results.iterdir())]
    assert [records.specs["fedavg", 2].algorithm.hyper["local_steps"] for records in loaded] == [4, 2, 3]
    assert [len(records.done) for records in loaded] == [4, 4, 4]


def test_nothing_moves_while_another_command_runs_or_if_a_copy_fails(folder: Path, monkeypatch) -> None:
    results, sweep, original = folder / "results", read(folder, ONE_ALGORITHM), read_files(folder / "results")
    with lock_experiment(results / "x"), pytest.raises(UserError, match="in use by another command"):
        replace(sweep, results)

    def fail(source, target, **options):
        raise PermissionError(13, "Permission denied", str(target))

    monkeypatch.setattr(shutil, "copy2", fail)
    with pytest.raises(UserError, match="cannot be written"):
        replace(sweep, results)
    assert read_files(results) == original


@pytest.mark.parametrize(
    ("text", "only", "kept"),
    [
        (ONE_ALGORITHM.replace("[1, 2]", "[3]"), [], {"ssgd/seed=1", "ssgd/seed=2"}),
        (ONE_ALGORITHM.replace("ssgd, ", ""), [], {"ssgd/seed=1", "ssgd/seed=2"}),
        (ONE_ALGORITHM, ["fedavg"], {"ssgd/seed=1", "ssgd/seed=2"}),
        (ALL_ALGORITHMS, ["fedavg"], set()),
        (ALL_ALGORITHMS.replace("[ssgd, {fedavg: {local_steps: 2}}]", "[asgd]"), [], set()),
    ],
)
def test_runs_outside_the_plan_stay_only_if_unaffected(folder: Path, text: str, only: list[str], kept) -> None:
    replace(read(folder, text, only=only), folder / "results")
    assert list_runs(folder / "results/x") == kept and len(list_runs(folder / "results/x-replaced-1")) == 4


def test_sweep_keeps_its_unaffected_configurations(tmp_path: Path) -> None:
    text = EXPERIMENT.replace("[1, 2]", "[1]") + "matrix: {lr: {a: {workload.lr: 0.1}, b: {workload.lr: 0.2}}}"
    results = tmp_path / "results"
    store_pending(read(tmp_path, text), results)
    text = text.replace("0.2}", "0.3}")
    assert not isinstance(build_plan(read(tmp_path, text, only=["lr=a"]), results, may_replace=True), ReplacementPlan)
    replace(read(tmp_path, text, only=["lr=b"]), results)
    assert list_runs(results / "x") == {"lr=a/ssgd/seed=1", "lr=a/fedavg/seed=1"}
    assert len(list_runs(results / "x-replaced-1")) == 4


@pytest.mark.parametrize("tune", ["{lr: [0.05, 0.2]}", "{trials: 2, momentum: [0]}"])
def test_trials_are_replaced_for_another_engine(tmp_path: Path, tune: str) -> None:
    text = EXPERIMENT.replace("[1, 2]", "[1]").replace("engine: sim", f"tune: {tune}")
    results = tmp_path / "results"

    def run(text: str, *options: str) -> set[str]:
        (tmp_path / "x.yaml").write_text(text)
        result = run_without_report(tmp_path, "x.yaml", "--engine", "sim", *options)
        assert result.returncode == 0, result.stderr
        return {
            str(path.relative_to(results)) + path.read_text()
            for path in results.glob("x/trials/*/ssgd/*/progress.json")
        }

    first = run(text)
    assert run(text.replace("local_steps: 2", "local_steps: 3"), "--replace") == first
    assert run(text.replace("50 ms", "40 ms"), "--replace").isdisjoint(first)
    steps = {run.compute.step for path in results.glob("x/trials/*/*/*=*") for run in [RunDir(path).spec.read()]}
    assert steps == {0.04} and len(tb.load(results / "x-sim-replaced-2").records.done) == 2
