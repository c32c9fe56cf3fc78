"""Advice for a network, from the race to the proof in a guest."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from testbed.runner.studies.advice import experiment_in, training_on
from tests.support.cli import command

EXPERIMENT = """
network: {preset: star, workers: 4, links: {rate: 1 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch: 8, lr: 0.1}
compute: {step: 20 ms}
horizon: {time: 60 s, evaluate_every: 0.1 s, target: 85 %}
tune: {lr: [0.1, 0.3]}
"""


def test_who_waits_least_is_recommended(kernel: Path, tmp_path: Path) -> None:
    """A step takes 20 ms, and its messages 100: so SSGD loses to whoever talks less."""
    (tmp_path / "mine.yaml").write_text(EXPERIMENT)
    done = command(tmp_path, "advise", "mine.yaml", "--among", "ssgd, fedavg")
    assert (done.returncode, done.stderr) == (0, "")
    assert "Fastest of 2 algorithms: fedavg" in done.stdout
    steps = re.search(r"algorithms: \[\{fedavg: \{(?:local_steps: (\d+), )?lr: [\d.]+\}\}\]", done.stdout)
    assert steps is not None
    assert int(steps[1] or 10) in (5, 10, 20, 100)
    assert (tmp_path / "results" / "advice-mine-proof" / "ssgd" / "seed=3" / "DONE").exists()


def test_there_is_time_for_a_model_on_the_slowest_link() -> None:
    """A megabyte takes 8 s at 1 Mbit/s, so 16 s there and back; ten steps take 1 s."""
    horizon = training_on("homes", "1 MB", "100 ms")["horizon"]
    assert float(horizon["time"].removesuffix(" s")) == pytest.approx(300 * (1 + 16), rel=0.01)


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["nowhere"], '"nowhere" is not a network'),
        (["homes", "--payload", "apples"], '"apples" is not a size'),
        (["homes", "--among", "ssgd,fedavgg"], 'did you mean "fedavg"?'),
        (["homes", "--among", "ssgd"], "a race needs two algorithms or more"),
        (["homes", "--among", "./none.py,ssgd"], "--among: there is no file"),
        (["homes", "--among", ","], "--among names no algorithm"),
        (["there/mine.yaml", "--among", "./broken.py,ssgd"], "broken.py:1: importing the file fails"),  # it is here
        (["mine.yaml", "--step", "1 s"], "says itself what is trained"),
        (["bare.yaml"], "bare.yaml:1: horizon: is missing"),
    ],
)
def test_what_cannot_be_answered_is_refused(tmp_path: Path, words: list[str], said: str) -> None:
    (tmp_path / "mine.yaml").write_text(EXPERIMENT)
    (tmp_path / "there").mkdir()
    (tmp_path / "there" / "mine.yaml").write_text(EXPERIMENT)
    (tmp_path / "broken.py").write_text("raise ValueError")
    (tmp_path / "bare.yaml").write_text(EXPERIMENT.partition("horizon")[0].strip())
    done = command(tmp_path, "advise", *words)
    assert done.returncode == 2
    assert said in done.stderr
    assert not (tmp_path / "results").exists()


def test_a_network_is_no_experiment(tmp_path: Path) -> None:
    (tmp_path / "network.yaml").write_text("preset: star\nworkers: 4\nlinks: {rate: 1 Mbit/s, rtt: 40 ms}\n")
    assert experiment_in(tmp_path / "network.yaml") is None


def test_all_that_race_may_go_on_and_programs_stay_out(tmp_path: Path) -> None:
    text = EXPERIMENT.replace("0.3]}", "0.3], finalists: 1}") + "programs: {hello: echo}\n"
    (tmp_path / "mine.yaml").write_text(text)
    sections = experiment_in(tmp_path / "mine.yaml")
    assert sections is not None
    assert sections["tune"] == {"lr": [0.1, 0.3]} and "programs" not in sections
