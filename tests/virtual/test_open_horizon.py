"""Runs whose length is given in epochs, samples or rounds, on both engines."""

import json
import re
from itertools import islice, pairwise
from types import SimpleNamespace

import pytest

import testbed as tb
from testbed.analysis.measures.run_times import get_lead_resolution
from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.spec.horizon import GROWING, OPEN_TIME, Horizon
from testbed.spec.sections.horizon import HorizonSection
from testbed.terminal.console import render_blocks
from testbed.terminal.listener import format_result
from tests.support.edited_project import ALGORITHM, MINE, Project
from tests.support.recipes import NETWORK, Recipe
from tests.support.small_runs import make_small_run

ENGINES = ["sim", pytest.param("virtual", marks=pytest.mark.exhaustive)]
NUM_DIGITS = 1438


def make_project(directory, limits, **sections):
    return Project(directory, horizon={**limits, "target": "80%"}, **sections)


@pytest.mark.parametrize("first", [0.001, 0.03, 0.7, 11.0])
def test_interval_stays_a_small_fraction_of_the_elapsed_time(first):
    horizon = Horizon(OPEN_TIME, first, 0.9, open_end=GROWING)
    times = list(horizon.iter_eval_times())
    assert times[:42] == pytest.approx([first * index for index in (*range(1, 41), 42, 44)])
    for index, (time, following) in islice(enumerate(pairwise(times), 1), 20, None):
        assert 0.025 < (following - time) / time < 0.0501
        assert horizon.get_interval(time) == pytest.approx(following - time)
        assert horizon.count_intervals(time) == pytest.approx(index)


@pytest.mark.parametrize(("epochs", "samples"), [(2.5, 2500), (0.1, 100), (3, 3000)])
def test_fraction_of_an_epoch_counts(epochs, samples):
    section = HorizonSection.model_validate({"epochs": epochs, "target": "80%"})
    assert section.resolve(epoch_size=1000, step_time=0.1).samples == samples


@pytest.mark.parametrize(("times", "interval"), [((10, 30, 500), 1), ((30, 50, 500), 2), ((90, 100, 500), 4)])
def test_lead_must_exceed_the_interval_at_the_time_of_the_runner_up(times, interval):
    """An interval of 1 s doubles at 40 s and at 80 s."""
    run = make_small_run(horizon=Horizon(OPEN_TIME, 1.0, 0.9, open_end=GROWING))
    results = SimpleNamespace(specs={("ssgd", 1): run}, lacks_dataset=False)
    ranked = [SimpleNamespace(time=SimpleNamespace(value=time)) for time in times]
    assert get_lead_resolution(results, ranked) == interval


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.slow
def test_epochs_give_a_whole_curve_and_the_times_of_a_fine_grid(tmp_path, kernel, engine):
    project = make_project(tmp_path, {"epochs": 8}, algorithms=["ssgd", "adpsgd"], engine=engine)
    comparison = project.run()
    fine = project.run("horizon={time: 10 s, evaluate_every: 0.02 s, target: 80%}", results="fine")
    for row, exact in zip(comparison.summary.ranked, fine.summary.ranked, strict=True):
        assert row.time.value == pytest.approx(exact.time.value, rel=0.1)
    for _, curve in tb.Results(comparison).metrics.groupby("algorithm"):
        assert curve["samples"].max() == pytest.approx(8 * NUM_DIGITS, abs=2 * 64)
        assert 50 < curve["time"].nunique() < 120
    assert comparison.summary.horizon == pytest.approx(8 * NUM_DIGITS / 64 * 0.115, rel=0.1)  # SSGD's rounds
    assert tb.load(project.root).answer == tb.Results(comparison).answer


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.parametrize("limits", [{"rounds": 20}, {"samples": 1280, "evaluate_every": "0.2 s"}])
def test_progress_follows_the_limit(tmp_path, kernel, engine, limits):
    project = make_project(tmp_path, limits, algorithms=["ssgd"], engine=engine)
    project.run()
    progress = json.loads((project.root / "ssgd/seed=1/progress.json").read_text())["progress"]
    assert progress["fraction"] == 1 and progress["time"] == pytest.approx(20 * 0.115, rel=0.1)


@pytest.mark.parametrize("engine", ENGINES)
@pytest.mark.slow
def test_run_ends_when_its_workers_have_returned(tmp_path, kernel, engine):
    project = make_project(tmp_path, {"epochs": 50}, algorithms=[MINE], engine=engine)
    (tmp_path / MINE).write_text(ALGORITHM.replace("STEPS", "10").replace("count(1)", "range(1, 4)"))
    summary = project.run().summary
    assert 1.5 < summary.horizon < 5
    assert any("did not complete 50 epochs" in caveat.text for caveat in summary.caveats)


@pytest.mark.parametrize("engine", ENGINES)
def test_round_of_the_last_epoch_counts(tmp_path, kernel, engine):
    project = make_project(tmp_path, {"epochs": 3}, algorithms=[{"fedavg": {"local_epochs": 1}}], engine=engine)
    assert list(tb.Results(project.run()).metrics["version"]) == [0, 1, 2, 3]


@pytest.mark.exhaustive
@pytest.mark.parametrize("tune", [{"lr": [0.001, 0.3], "finalists": 1}, {"trials": 4}])
def test_tuning_needs_no_time(tmp_path, tune):
    assert make_project(tmp_path, {"epochs": 3}, tune=tune).run().summary.ranked[0].time.value < 5


@pytest.mark.slow
def test_long_interval_gives_a_fix_instead_of_speedups(tmp_path):
    project = make_project(tmp_path, {"time": "24 h", "rounds": 100})
    comparison = project.run("horizon.evaluate_every=400 s")
    (caveat,) = (item for item in comparison.summary.caveats if item.kind == "few evaluations")
    assert "evaluate_every to 0.1 s" in caveat.action  # a hundredth of SSGD's 100 rounds
    assert not re.search(r"\dx", render_blocks(format_result(comparison)))
    assert all(row.speedup for row in comparison.summary.ranked)
    assert re.search(r"\dx", render_blocks(format_result(project.run(results="default"))))


def test_run_that_the_implicit_time_limit_stops_is_named(tmp_path):
    project = make_project(tmp_path, {"rounds": 100}, algorithms=["ssgd"], compute={"step": "100 h"})
    assert any("did not complete 100 rounds" in caveat.text for caveat in project.run().summary.caveats)


def test_dpsgd_warns_that_its_local_steps_count_as_rounds(tmp_path):
    project = make_project(tmp_path, {"rounds": 20}, algorithms=[{"dpsgd": {"local_steps": 5, "momentum": "local"}}])
    assert any("stops after 20 steps" in caveat.text for caveat in project.run().summary.caveats)


@pytest.mark.parametrize(
    ("setting", "message"),
    [
        ("failures={w1: 1 s}", "time limit"),
        ("network.events=[{every: 1 s, slowdown: [2, 3]}]", "recurring"),
        ("network.events=[{at: 1 s, site: hub, loss: 100%}]", "stays down"),
        ("network.traffic=[{between: [w1, w2], bandwidth: 1 Mbit/s}]", "cross traffic"),
        ("compute.step=measured", "measured steps"),
        ("programs=['true']", "programs"),
        ("engine=live", "live engine"),
        ("engine=hosts", "hosts engine"),
        ("horizon.epochs=null", "horizon.time: missing"),
        ("horizon.samples=100", "remove one"),
        ("horizon.epochs=0", "horizon.epochs"),
    ],
)
def test_invalid_length_gets_one_message(tmp_path, setting, message):
    with pytest.raises(UserError, match=message) as error:
        read_experiment(make_project(tmp_path, {"epochs": 2}).file, settings=[setting])
    assert len(error.value.diagnostics) == 1


@pytest.mark.exhaustive
@pytest.mark.parametrize("seed", range(6))
def test_emulated_recipe_has_the_rounds_and_losses_of_the_simulated_one(tmp_path, kernel, seed):
    project = Project(tmp_path, **Recipe.draw(seed).to_sections())
    simulated, emulated = (
        tb.Results(project.run(f"engine={name}", results=name)).metrics for name in ("sim", "virtual")
    )
    assert list(emulated["version"]) == list(simulated["version"])
    assert list(emulated["loss"]) == pytest.approx(list(simulated["loss"]), rel=1e-5)


@pytest.mark.exhaustive
def test_emulated_replicas_all_finish_the_last_round(tmp_path, kernel):
    algorithms = [MINE, {"diloco": {"local_steps": 3}}]
    project = make_project(tmp_path, {"samples": 4 * 576}, algorithms=algorithms, network=NETWORK, engine="virtual")
    assert set(tb.Results(project.run()).metrics.groupby(["algorithm", "node"], observed=True)["version"].max()) == {4}
