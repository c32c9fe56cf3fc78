"""Tests for re-evaluating finished runs with `testbed report --target`."""

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.comparison import summarise
from testbed.analysis.measures.retarget import retarget
from testbed.spec.sections.target import parse_target_option
from tests.support.cli import run_cli
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import FakeRun, make_run_spec, write_demo_results


@pytest.mark.parametrize(
    ("text", "default_metric", "expected"),
    [
        ("75%", "accuracy", ("accuracy", 0.75)),
        ("75%", "worst", ("worst", 0.75)),
        ("0.75", "accuracy", ("accuracy", 0.75)),
        ("0.75", "loss", ("loss", 0.75)),
        ("75%", "loss", ("accuracy", 0.75)),
        ("6", "perplexity", ("perplexity", 6.0)),
        ("loss 0.5", "accuracy", ("loss", 0.5)),
        ("{perplexity: 6}", "accuracy", ("perplexity", 6.0)),
    ],
)
def test_parses_target(text: str, default_metric: str, expected: tuple[str, float]) -> None:
    assert parse_target_option(text, default_metric) == expected


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("75", "has no unit"),
        ("1", "has no unit"),
        ("los 1", 'did you mean "loss"'),
        ("fast", 'such as "80%"'),
        ("nan", 'such as "80%"'),
    ],
)
def test_rejects_invalid_target(text: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        parse_target_option(text, "accuracy")


@pytest.mark.exhaustive
def test_writes_report_to_target_subdirectory(tmp_path: Path) -> None:
    # fedavg is at 91, 92 and 93% after 100 s; ssgd ends at 81%.
    write_demo_results(tmp_path / "results")
    spec = tmp_path / "results/demo/ssgd/seed=1/spec.yaml"
    before = spec.read_text()
    process = run_cli(tmp_path, "report", "results/demo", "--target", "90%", "--paper")
    assert (process.returncode, process.stderr) == (0, "")
    assert "FedAvg reaches 90% first, in 100 s" in " ".join(process.stdout.split())
    directory = tmp_path / "results/demo/target=90"
    files = {str(path.relative_to(directory)) for path in directory.rglob("*") if path.is_file()}
    assert {"report.html", "time_to_accuracy.pdf", "paper/comparison.csv", "paper/speedups.pdf"} <= files
    assert "FedAvg reaches 90% first" in (directory / "report.html").read_text()
    assert "time to 90% (s)" in (directory / "paper/comparison.md").read_text()
    assert spec.read_text() == before and not (tmp_path / "results/demo/report.html").exists()


@pytest.mark.exhaustive
def test_accepts_decreasing_metric(tmp_path: Path) -> None:
    # The loss is 1 throughout, and e^1 = 2.72.
    FakeRun("a", 1, [(10.0, 0.5), (20.0, 0.6)]).write(tmp_path / "results")
    process = run_cli(tmp_path, "report", "results/demo", "--target", "perplexity 3")
    assert "a reaches perplexity 3 in 10 s" in " ".join(process.stdout.split())


@pytest.mark.exhaustive
def test_invalid_target_writes_no_files(tmp_path: Path) -> None:
    write_demo_results(tmp_path / "results")
    for target, message in (("75", '75 has no unit; expected a percentage such as "80%".'),
                         ("", '--target is empty; pass a value such as 80%'),
                         ("worst 70%", "did not record worst-worker test accuracy")):  # fmt: skip
        process = run_cli(tmp_path, "report", "results/demo", "--target", target)
        assert process.returncode == 2 and message in " ".join(process.stderr.split())
    assert {path.name for path in (tmp_path / "results/demo").iterdir()} == {"fedavg", "ssgd"}


def test_rejects_harder_target_after_early_stop() -> None:
    run = make_run_spec("a", 1)
    early = replace(run, horizon=replace(run.horizon, until_target=True))
    metrics = [(10.0, "ps", 1, 320, 0.9, 0.7), (20.0, "ps", 2, 640, 0.5, 0.8)]
    results = make_run_results(early, metrics=metrics)
    assert summarise(retarget(results, "accuracy", 0.7)).algorithms[0].time.value == 10
    assert summarise(retarget(results, "loss", 0.6)).algorithms[0].time.value == 20
    assert summarise(retarget(retarget(results, "accuracy", 0.7), "accuracy", 0.8)).algorithms[0].time.value == 20
    for metric, target in (("accuracy", 0.9), ("loss", 0.4)):
        with pytest.raises(ValueError, match="runs stopped at 80%"):
            retarget(results, metric, target)
