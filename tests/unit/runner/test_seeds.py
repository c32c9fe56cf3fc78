"""Tests for `max_seeds`, `seeds: auto`, `--only LABEL` and the command that settles a result."""

import shlex
import shutil
from collections import Counter
from contextlib import AbstractContextManager
from pathlib import Path

import pytest

import testbed as tb
from testbed.analysis.exports import format_comparison
from testbed.analysis.text.caption import describe_seeds
from testbed.analysis.text.sweep import format_sweep_rows
from testbed.errors import UserError
from testbed.runner.events import Batch, Listener, ProgressCallback
from testbed.runner.loading import read_experiment
from testbed.runner.reporting.stored_runs import compare_directory
from testbed.runner.seeds import record_seeds, restore_seeds
from testbed.runner.tuner.search import count_trials
from testbed.spec.loader.sweep import Sweep
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.sections.seeds import StoppingRule
from tests.support.cli import call_without_report, print_comparison, run_cli, run_without_report
from tests.support.result_factory import FakeRun

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 20 Mbit/s, rtt: 100 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [fedavg, ssgd, {local: {max_seeds: 1}}]
seeds: [11, 12]
horizon: {time: 4 s, evaluate_every: 0.05 s, target: 80%, until_target: true}
engine: sim
"""


def read(directory: Path, *settings: str, only: tuple[str, ...] = ()) -> Sweep:
    (directory / "x.yaml").write_text(EXPERIMENT)
    return read_experiment(directory / "x.yaml", only=only, settings=settings)


def list_runs(sweep: Sweep) -> list[tuple[str, int]]:
    return [(run.algorithm.label, run.seed) for run in sweep.runs]


def list_finished(root: Path) -> dict[str, int]:
    """Return the modification time of each finished run's marker."""
    return {str(path.parent.relative_to(root)): path.stat().st_mtime_ns for path in root.glob("**/seed=*/DONE")}


def test_entry_uses_the_first_seeds_without_changing_its_runs(tmp_path: Path) -> None:
    sweep = read(tmp_path)
    assert list_runs(sweep) == [("fedavg", 11), ("ssgd", 11), ("local", 11), ("fedavg", 12), ("ssgd", 12)]
    assert read(tmp_path, "algorithms.local.max_seeds=5").runs[:5] == sweep.runs


def test_selects_algorithms_by_label(tmp_path: Path) -> None:
    for only in (("ssgd", "local"), ("local, ssgd",), ("algorithm=ssgd", "algorithm=local")):
        assert list_runs(read(tmp_path, only=only)) == [("ssgd", 11), ("local", 11), ("ssgd", 12)]
    sweep = read(tmp_path, "matrix.workload.lr=[0.1, 0.2]", only=("local", "lr=0.2"))
    assert [(run.algorithm.label, run.workload.lr) for run in sweep.runs] == [("local", 0.2)]
    assert count_trials(read(tmp_path, "tune={trials: 4}", only=("ssgd",))) * 2 == count_trials(
        read(tmp_path, "tune={trials: 4}", "algorithms=[ssgd, {use: ssgd, label: other}]")
    )
    with pytest.raises(UserError, match='did you mean "fedavg"'):
        read(tmp_path, only=("fedavh",))


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("algorithms.local.max_seeds=0", "expected a number of seeds, such as 2, got 0"),
        ("algorithms.local.seeds=1..2", 'to run this one on only the first two, use "max_seeds: 2"'),
        ("seeds=Auot", 'did you mean "auto"'),
        ("seeds={max_seeds: 9}", r'use e.g. "seeds: \{auto: \{max_seeds: 30, margin: 10%\}\}"'),
        ("seeds={auto: {max_seeds: 3}}", "seeds.auto.max_seeds: must be at least 4"),
        ("tune={lr: [0.1, 0.2], seeds: auto}", 'invalid seed "auto"'),
    ],
)
def test_rejects_invalid_seeds(setting: str, message: str, tmp_path: Path) -> None:
    with pytest.raises(SpecError, match=message):
        read(tmp_path, setting)


def test_single_seed_that_looks_like_a_count_gets_a_hint(tmp_path: Path) -> None:
    assert (
        read(tmp_path, "seeds=3").seeds_hint == "seeds: 3 runs only seed 3; use 1..3 for 3 seeds, or [3] for this one"
    )
    assert not any(read(tmp_path, f"seeds={value}").seeds_hint for value in ("1", "[3]", "1..3", "1234"))


def test_automatic_seeds_skip_the_tuning_seeds(tmp_path: Path) -> None:
    sweep = read(tmp_path, "seeds={auto: {max_seeds: 8, margin: 5%}}", "tune={lr: [0.1, 0.2], seeds: [2]}")
    assert sweep.first.stopping_rule == StoppingRule(8, 0.05)
    assert restore_seeds(sweep, tmp_path).first.seeds == (1, 3, 4, 5)


def test_directory_misses_only_the_runs_that_were_planned(tmp_path: Path) -> None:
    record_seeds(read(tmp_path, "name=demo"), tmp_path)
    for label, seed in (("fedavg", 11), ("fedavg", 12), ("ssgd", 11), ("local", 11)):
        FakeRun(label, seed, [(10.0, 0.9)]).write(tmp_path)
    comparison = compare_directory(tmp_path / "demo")
    assert comparison.summary.excluded == ("ssgd seed 12: missing: no such run",)
    assert describe_seeds(comparison.analysis) == "seeds 11, 12 (Local: seed 11; SSGD: seed 11)"


def test_tables_keep_short_times_and_name_a_divergence(tmp_path: Path) -> None:
    settings = [
        "workload.data=linear", "network.links={bandwidth: 1 Gbit/s, rtt: 1 ms}", "compute.step=1 ms", "seeds=1",
        "algorithms=[fedavg, {asgd: {lr: 50}}]", "horizon={time: 0.2 s, evaluate_every: 5 ms, target: {loss: 0.5}}",
    ]  # fmt: skip
    read(tmp_path)
    run_without_report(tmp_path, "x.yaml", "--jobs", "1", *(word for item in settings for word in ("--set", item)))
    results = tb.load(tmp_path / "results/x")
    time = results.summary["time"][0]
    assert 0 < time < 0.05 and list(results.summary["outcome"]) == [f"{time:.3g} s", "diverged"]
    assert sorted(format_comparison(results.records).iloc[:, 1]) == [f"{time:.3g}", "diverged"]


def test_sweep_that_the_control_wins_needs_no_settling(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(EXPERIMENT + "matrix: {network.links.rtt: [100 ms, 120 ms]}\n")
    output = run_without_report(tmp_path, "x.yaml", "--jobs", "1").stdout
    assert "needs only one final average in both configurations" in output
    assert "Add seeds" not in output


def test_printed_command_settles_a_sweep_and_every_reader_agrees(tmp_path: Path) -> None:
    experiment = EXPERIMENT.replace("max_seeds: 1", "max_seeds: 1, lr: 0.001")  # the control must not win
    (tmp_path / "x.yaml").write_text(experiment + "matrix: {network.links.rtt: [100 ms, 120 ms]}\n")
    root = tmp_path / "out/x"
    first = run_without_report(tmp_path, "x.yaml", "--results", "out", "--jobs", "1")
    rows = format_sweep_rows(compare_directory(root).sweep)
    assert [row[rows[0].index("Fastest")] for row in rows[1:]] == ["FedAvg (uncertain)"] * 2
    assert tb.load(root / "rtt=100-ms").answer.startswith("FedAvg reaches 80% first")
    (line,) = (line for line in first.stdout.splitlines() if line.startswith("After an edit"))
    assert line == "After an edit, run:  testbed run x.yaml --results out"
    assert "Set in x.yaml:  seeds: auto" in first.stdout

    before = list_finished(root)
    second = run_without_report(tmp_path, *shlex.split(line)[6:], "--set", "seeds=auto", "--jobs", "1")
    assert second.returncode == 0 and "Add seeds" not in second.stdout
    assert before.items() <= list_finished(root).items()
    results = tb.load(root)
    assert set(results.runs["state"]) == {"done"} and Counter(results.runs["algorithm"])["local"] == 2
    assert list(results.summary["verdict"]) == ["significant lead", "", ""] * 2
    assert "(sequential test, " in tb.load(root / "rtt=100-ms").answer
    reported = print_comparison(tmp_path, "x.yaml", "--results", "out").stdout
    assert "95% CI" in reported and second.stdout.replace(" --set seeds=auto", "").endswith(reported)
    checked = run_cli(tmp_path, "check", "x.yaml", "--results", "out", "--set", "seeds=auto")
    assert "results so far: FedAvg reaches 80% first in 2 of 2 configurations.\n" in checked.stdout


class Interrupter(Listener):
    """Listener that interrupts an experiment before its third batch."""

    num_batches = 0

    def running(self, batch: Batch) -> AbstractContextManager[ProgressCallback]:
        self.num_batches += 1
        if self.num_batches == 3:
            raise KeyboardInterrupt
        return super().running(batch)


def test_resumed_experiment_ends_with_the_same_runs(tmp_path: Path) -> None:
    file = tmp_path / "x.yaml"
    text = EXPERIMENT.replace("[11, 12]", "{auto: {max_seeds: 6, margin: 0%}}").replace("0.05 s", "0.02 s")
    file.write_text(text.replace("ssgd, {local: {max_seeds: 1}}", "{use: fedavg, label: other, local_steps: 7}"))
    with pytest.raises(KeyboardInterrupt):
        call_without_report(tb.run, file, results=tmp_path / "a", jobs=1, progress=Interrupter())
    shutil.copytree(tmp_path / "a", tmp_path / "b")
    shutil.rmtree(tmp_path / "b/x/other/seed=2")
    assert Counter(tb.load(tmp_path / "a/x").runs["state"]) == {"done": 10, "missing": 2}
    results = [call_without_report(tb.run, file, results=tmp_path / name, jobs=1, progress=False) for name in "ab"]
    assert results[0].summary.equals(results[1].summary) and list(results[0].summary["runs"]) == [6, 6]
    assert "uncertain after 6 seeds, the maximum" in results[0].answer == tb.load(tmp_path / "a/x").answer
    assert "max_seeds: 12, margin: 0%" in " ".join(str(results[0]).split())


@pytest.mark.parametrize("tune", ["{trials: 2}", "{lr: [0.1, 0.2]}"])
def test_max_seeds_applies_after_tuning(tmp_path, tune):
    (tmp_path / "x.yaml").write_text(f"{EXPERIMENT}tune: {tune}\n")
    result = run_cli(tmp_path, "run", "x.yaml", "--only", "fedavg,local")
    assert result.returncode == 0, result.stderr
    results = tmp_path / "results" / "x"
    runs = sorted(str(path.relative_to(results)) for path in results.glob("*/seed=*"))
    assert runs == ["fedavg/seed=11", "fedavg/seed=12", "local/seed=11"]
