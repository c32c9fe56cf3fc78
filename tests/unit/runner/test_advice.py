"""What `testbed advise` tries, without running it."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from testbed.errors import UserError
from testbed.paths import ALGORITHMS
from testbed.runner.experiment import Options
from testbed.runner.studies import advice
from testbed.runner.studies.advice import _settings, advise, experiment_in, name_of
from testbed.spec.sweep import Sweep
from tests.unit.commands.test_cli import EXPERIMENT


@pytest.mark.parametrize(
    ("name", "steps"),
    [
        ("fedavg", [None, 5, 20, 100]),
        ("streaming_diloco", [None, 20, 100]),  # its two parts take turns, and with 5 steps a message has no time
        ("dpsgd", [None]),  # without local momentum it averages after each step
        ("ssgd", [None]),
    ],
)
def test_only_local_steps_that_an_algorithm_takes_are_tried(name: str, steps: list[int | None]) -> None:
    assert [entry.get("local_steps") for entry in _settings({"use": name, "label": name})] == steps


def test_the_first_race_has_all_algorithms_and_the_failures_of_the_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The user's own algorithm has a rate, and the worker fails long after the first race, a 64th of 10 s."""
    shutil.copy(ALGORITHMS / "ssgd.py", tmp_path / "my_idea.py")
    text = EXPERIMENT.replace("[ssgd,", "[{./my_idea.py: {lr: 0.2}},") + "failures: {w2: 5 s}\n"
    (tmp_path / "mine.yaml").write_text(text)
    races: list[Sweep] = []

    def begun(sweep: Sweep, *_: object) -> None:
        races.append(sweep)
        raise UserError("that is enough")

    monkeypatch.setattr(advice, "run_experiment", begun)
    sections = experiment_in(tmp_path / "mine.yaml")
    assert sections is not None
    with pytest.raises(UserError, match="that is enough"):
        advise(sections, "advice-mine", tmp_path, tmp_path / "results", Options(), None)  # type: ignore[arg-type]
    (race,) = races
    assert "my_idea" in {run.algorithm.label for run in race.runs}
    assert {(run.horizon.time, run.failures[0].time) for run in race.runs} == {(10 / 64, 5.0)}


def test_results_of_other_questions_do_not_get_in_the_way(tmp_path: Path) -> None:
    (tmp_path / "my plan (1).yaml").write_text(EXPERIMENT)
    (tmp_path / "named.yaml").write_text(f"name: second\n{EXPERIMENT}")
    assert name_of("homes") == "advice-homes"
    assert name_of("homes", "2 MB", "100ms") == "advice-homes-2MB-100ms"
    assert name_of(str(tmp_path / "my plan (1).yaml")) == "advice-my-plan-1"
    assert name_of(str(tmp_path / "named.yaml")) == "advice-second"
