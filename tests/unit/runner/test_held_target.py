"""The next step for a winner that falls back from the target, on hand-made curves with a target of 80%."""

from dataclasses import replace

import pytest

from testbed.analysis.comparison import Comparison, summarise_sweep
from testbed.record.results import load_results
from testbed.runner.reporting.next_steps import SUSTAIN, format_next_steps, list_next_steps
from testbed.runner.run_command import RunCommand
from tests.support.result_factory import FakeRun

SCORES = {".": 0.5, "-": 0.795, "+": 0.81}
STEADY = "....++++++++++++"


def advise(directory, winner, rival, options=(), **horizon):
    """Return the step and its text. A curve has one word per seed, and one character per evaluation."""
    for label, curves in (("fedavg", winner), ("ssgd", rival)):
        for seed, curve in enumerate(curves.split(), 1):
            FakeRun(label, seed, [(4.0 * index, SCORES[mark]) for index, mark in enumerate(curve, 1)]).write(directory)
    results = load_results(directory, "demo")
    specs = {key: replace(run, horizon=replace(run.horizon, **horizon)) for key, run in results.specs.items()}
    metrics = results.metrics.assign(loss=1 - results.metrics["accuracy"])
    comparison = Comparison(replace(results, specs=specs, metrics=metrics), caveats=())
    assert "fedavg" in [row.algorithm for row in comparison.summary.winners]
    sweep = summarise_sweep("demo", [({}, comparison)])
    steps = [step for step in list_next_steps(sweep, [comparison], "") if step.key == SUSTAIN]
    return [int(step.value) for step in steps], format_next_steps(steps, sweep, RunCommand(("x.yaml", *options)))


@pytest.mark.parametrize(
    ("winner", "rival", "horizon", "sustain"),
    [
        pytest.param(".+----++++++++++", STEADY, {}, [3], id="lucky"),
        pytest.param(".+++++++++++++++", STEADY, {}, [], id="held"),
        pytest.param(".+-+++++++++++++", STEADY, {}, [], id="recovers first"),
        pytest.param(".++++++++++++-++", STEADY, {}, [], id="late dip"),
        pytest.param(".+----++++++++++", "....+----+++++++++++", {}, [], id="lucky rival"),
        pytest.param(".+++--++++++++++", STEADY, {"sustain": 3}, [5], id="already sustained"),
        pytest.param(".+++++++++++....", STEADY, {}, [12], id="collapse"),
        pytest.param(".+----++++++++++", "....", {}, [], id="rival misses"),
        pytest.param(".+..", "....", {}, [3], id="nobody holds"),
        pytest.param(".+..", "", {}, [], id="no rival"),
        pytest.param("....+----+++++++", STEADY, {}, [3], id="tie"),
        pytest.param(".+", "....+", {"until_target": True}, [], id="no later evaluation"),
        pytest.param(".+-", "....+", {"until_target": True}, [3], id="stopped"),
        pytest.param(".+- .+ .+", "....+ " * 3, {"until_target": True}, [], id="one seed of three"),
        pytest.param(".+- .+- .+", "....+ " * 3, {"until_target": True}, [3], id="two seeds of three"),
    ],
)
def test_step_needs_a_relapse_that_could_change_the_winner(tmp_path, winner, rival, horizon, sustain):
    assert advise(tmp_path, winner, rival, **horizon)[0] == sustain


def test_complete_runs_are_kept(tmp_path):
    _, text = advise(tmp_path, ".+--", STEADY)
    assert "sustain: 3" in text
    assert not any(word in text for word in ("--name", "--replace", "well below"))


@pytest.mark.parametrize("options", [(), ("--name", "mine")])
def test_stopped_runs_are_repeated_under_a_new_name(tmp_path, options):
    _, text = advise(tmp_path, ".+.", "....+", options, until_target=True)
    assert "testbed run x.yaml --set horizon.sustain=3 --name x-2\n" in text
    assert "ends at 50.0%, well below" in text


def test_loss_ends_above_its_target(tmp_path):
    _, text = advise(tmp_path, ".+..", STEADY, metric="loss", target=0.2)
    assert "ends at 0.5, well above" in text
