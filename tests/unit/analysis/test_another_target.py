"""`testbed report --target`: finished runs, compared by another target than the file's."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.measures.retarget import aimed_at
from testbed.analysis.measures.summary import summarise
from testbed.spec.sections.target import read_goal
from tests.support.cli import command
from tests.support.frame_factory import recorded
from tests.support.result_factory import MadeUp, run_spec, three_against_three


@pytest.mark.parametrize(
    ("written", "own", "meant"),
    [
        ("75%", "accuracy", ("accuracy", 0.75)),
        ("75 %", "worst", ("worst", 0.75)),
        ("0.75", "accuracy", ("accuracy", 0.75)),
        ("0.75", "loss", ("loss", 0.75)),
        ("75 %", "loss", ("accuracy", 0.75)),
        ("6", "perplexity", ("perplexity", 6.0)),
        ("loss 0.5", "accuracy", ("loss", 0.5)),
        ("{perplexity: 6}", "accuracy", ("perplexity", 6.0)),
    ],
)
def test_a_target_is_written_as_in_a_file_or_as_a_bare_number(written: str, own: str, meant: tuple[str, float]) -> None:
    assert read_goal(written, own) == meant


@pytest.mark.parametrize(
    ("written", "said"),
    [
        ("75", "has no unit"),
        ("1", "has no unit"),
        ("los 1", 'did you mean "loss"'),
        ("fast", 'like "80 %"'),
        ("nan", 'like "80 %"'),
    ],
)
def test_what_is_no_target_is_refused(written: str, said: str) -> None:
    with pytest.raises(ValueError, match=said):
        read_goal(written, "accuracy")


def test_the_report_on_another_target_lies_beside_the_first_one(tmp_path: Path) -> None:
    # fedavg is at 91, 92 and 93 % after 100 s; ssgd ends at 81 %.
    three_against_three(tmp_path / "results")
    spec = tmp_path / "results/demo/ssgd/seed=1/spec.yaml"
    before = spec.read_text()
    done = command(tmp_path, "report", "results/demo", "--target", "90%", "--paper")
    assert (done.returncode, done.stderr) == (0, "")
    assert "fedavg reaches 90 % first: 100.0 s" in " ".join(done.stdout.split())
    folder = tmp_path / "results/demo/target=90"
    written = {str(path.relative_to(folder)) for path in folder.rglob("*") if path.is_file()}
    assert {"report.html", "time_to_accuracy.pdf", "paper/comparison.csv", "paper/speedups.pdf"} <= written
    assert "fedavg reaches 90 % first" in (folder / "report.html").read_text()
    assert "time to 90 % (s)" in (folder / "paper/comparison.md").read_text()
    assert spec.read_text() == before and not (tmp_path / "results/demo/report.html").exists()


def test_a_metric_that_falls_is_a_target_too(tmp_path: Path) -> None:
    # The loss is 1 throughout, and e^1 = 2.72.
    MadeUp("a", 1, [(10.0, 0.5), (20.0, 0.6)]).write(tmp_path / "results")
    done = command(tmp_path, "report", "results/demo", "--target", "perplexity 3")
    assert "a reaches perplexity 3 in 10.0 s" in " ".join(done.stdout.split())


def test_a_wrong_target_writes_nothing(tmp_path: Path) -> None:
    three_against_three(tmp_path / "results")
    for target, said in (("75", '75 has no unit, so it is not a percentage. Write it like "80 %".'),
                         ("", '--target is empty; write it like "80 %"'),
                         ("worst 70 %", "did not record test accuracy for the worker served worst")):  # fmt: skip
        done = command(tmp_path, "report", "results/demo", "--target", target)
        assert done.returncode == 2 and said in " ".join(done.stderr.split())
    assert {path.name for path in (tmp_path / "results/demo").iterdir()} == {"fedavg", "ssgd"}


def test_runs_that_ended_at_their_target_tell_nothing_of_a_harder_one() -> None:
    run = run_spec("a", 1)
    early = replace(run, horizon=replace(run.horizon, until_target=True))
    shown = [(10.0, "ps", 1, 320, 0.9, 0.7), (20.0, "ps", 2, 640, 0.5, 0.8)]
    results = recorded(early, metrics=shown)
    assert summarise(aimed_at(results, "accuracy", 0.7)).algorithms[0].time.middle == 10
    for metric, target in (("accuracy", 0.9), ("loss", 0.6)):
        with pytest.raises(ValueError, match="its runs ended at 80 %"):
            aimed_at(results, metric, target)
