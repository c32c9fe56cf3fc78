"""No default decides a comparison: the weighting, the time limit, the length of a round or the step of a batch."""

from itertools import pairwise

import numpy as np
import pandas as pd
import pytest

from testbed.analysis.text.headline import format_headline
from testbed.analysis.text.sweep import format_sweep_headline
from testbed.runner.loading import read_experiment
from testbed.runner.reuse.conflicts import ConflictError
from testbed.runner.validation.settings_checks import check_forced_weights
from tests.support.edited_project import MINE, Project

STAR = {"preset": "star", "workers": 4, "links": {"bandwidth": "20 Mbit/s", "rtt": "60 ms"}}
TASK = {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1}
UNEQUAL = TASK | {"partition": {"quantity": 1}}


def read(directory, **sections):
    return read_experiment(Project(directory, **{"network": STAR, **sections}).file)


def write_clinics(directory, shuffle=False):
    """Write 10,100 rows, of which 19% are positive. Small clinics see far more positive cases."""
    rng = np.random.default_rng(0)
    (directory / "sites").mkdir()
    for site, rows, rate in (("w1", 8000, 0.15), ("w2", 1500, 0.3), ("w3", 400, 0.6), ("w4", 200, 0.8)):
        label = (rng.random(rows) < rate).astype(int)
        features = rng.normal(size=(rows, 6)) + 0.6 * label[:, None]
        table = pd.DataFrame(features).add_prefix("x").assign(label=rng.permutation(label) if shuffle else label)
        table.to_csv(directory / "sites" / f"{site}.csv", index=False)
    return {"data": {"files": "./sites", "label": "label"}, "model": "softmax", "batch_size": 32, "lr": 0.1}


@pytest.mark.parametrize(
    ("algorithms", "sections", "weighting", "named"),
    [
        (["fedavg", "ssgd", "nbsync", "allreduce", "local", "centralised"], {}, "samples", ""),
        (["fedavg", "adpsgd"], {}, "equal", "AD-PSGD forces"),
        (["fedavg", "diloco", "netmax"], {}, "equal", "DiLoCo and NetMax force"),
        (["ssgd", {"fedavg": {"aggregator": "median"}}], {}, "equal", "FedAvg + median aggregator forces"),
        (["fedavg", MINE], {}, "equal", "mine forces"),
        (["adpsgd", "diloco"], {}, "equal", ""),
        (["fedavg", "ssgd"], {"horizon": {"time": "2 s", "target": {"worst": "60%"}}}, "equal", ""),
        (["fedavg", "adpsgd"], {"horizon": {"time": "2 s", "target": {"personal": "60%"}}}, "equal", ""),
        (["fedavg", "adpsgd"], {"workload": UNEQUAL | {"weighting": "equal"}}, "equal", ""),
        (["fedavg", "adpsgd"], {"workload": TASK | {"partition": {"quantity": 0.001}}}, "equal", ""),
        (["fedavg", "adpsgd"], {"workload": TASK}, "", ""),
        (["fedavg", "adpsgd"], {"fair": False}, "", ""),
    ],
)
def test_weighting_and_the_entries_that_force_it(algorithms, sections, weighting, named, tmp_path):
    sweep = read(tmp_path, **{"workload": UNEQUAL, "algorithms": algorithms, **sections})
    assert {run.workload.weighting for run in sweep.runs} == {weighting}
    assert [caveat.text.partition(" equal")[0] for caveat in check_forced_weights(sweep)] == [named] * bool(named)


@pytest.mark.slow
@pytest.mark.parametrize("metrics", [[], ["auc"]])
@pytest.mark.parametrize("shuffle", [False, True])
def test_four_points_on_2020_rows_are_learned_but_shuffled_labels_are_not(shuffle, metrics, tmp_path):
    """Always predicting the majority scores 81%, with a standard error of 0.9 points. The optimum is about 85%."""
    workload = write_clinics(tmp_path, shuffle) | ({"metrics": metrics} if metrics else {})
    project = Project(tmp_path, network=STAR, workload=workload, horizon={"time": "20 s", "evaluate_every": "1 s"})
    summary = project.run().analysis.summary
    assert summary.learned_nothing == shuffle
    if not shuffle and not metrics:
        assert [row.final.value for row in summary.ranked] == pytest.approx([0.85, 0.85], abs=0.01)


@pytest.mark.parametrize("limits", [{"time": "7 s"}, {"time": "100 s"}, {"time": "1 h", "epochs": 900}])
def test_interval_grows_from_one_step_to_a_200th_of_the_limit(limits, tmp_path):
    horizon = read(tmp_path, horizon=limits, compute={"step": "40 ms", "slowdown": {"w2": 0.5}}).runs[0].horizon
    times = list(horizon.iter_eval_times())
    assert times[:40] == pytest.approx([0.02 * index for index in range(1, 41)])
    assert times[-2:] == pytest.approx([horizon.time * 199 / 200, horizon.time])
    for index, (time, following) in enumerate(pairwise(times), 1):
        assert 0 < following - time <= min(max(0.02, time / 20), horizon.time / 200) * (1 + 1e-9)
        assert horizon.count_intervals(time) == pytest.approx(index, abs=1 if time > horizon.time / 10 else 1e-6)
    assert horizon.count_intervals(horizon.time) == pytest.approx(len(times))


def test_interval_stays_fixed_if_it_is_given_or_shorter_than_a_step(tmp_path):
    for horizon, interval in (({"time": "1 h", "evaluate_every": "9 s"}, 9), ({"time": "4 s"}, 0.02)):
        run = read(tmp_path, horizon=horizon).runs[0]
        assert {run.horizon.get_interval(time) for time in (0, 3, 3000)} == {interval}


@pytest.mark.slow
def test_time_limit_does_not_change_the_times(tmp_path):
    times = []
    for index, limits in enumerate([{"time": "1 min"}, {"time": "10 h"}, {"epochs": 5000}]):
        horizon = {**limits, "target": "85%", "until_target": True}
        project = Project(tmp_path, network=STAR, algorithms=["fedavg", "adpsgd", "nbsync"], horizon=horizon)
        summary = project.run(results=f"results-{index}").analysis.summary
        times.append({row.algorithm: row.time.value for row in summary.ranked})
    assert times[0] == times[1] == times[2]
    assert len(set(times[0].values())) == 3


def test_longer_limit_reuses_a_run_only_if_its_interval_was_still_growing(tmp_path):
    horizon = {"time": "1 min", "target": "85%", "until_target": True}
    project = Project(tmp_path, algorithms=["ssgd"], horizon=horizon, workload=TASK)
    assert project.run().analysis.summary.ranked[0].time.value < 8  # the interval reaches 0.3 s only then
    project.run("horizon.time=1 h")
    project.run("horizon.time=15 s", results="short")  # 75 ms after 2 s
    with pytest.raises(ConflictError):
        project.run("horizon.time=1 h", results="short")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("algorithms", "horizon", "is_undecided"),
    [
        (["fedavg", "adpsgd"], {"rounds": 10}, True),
        (["nbsync", "fedasync", "local"], {"rounds": 10, "time": "1 min"}, True),
        (["fedavg", "ssgd", "nbsync", "dpsgd", MINE, "local"], {"rounds": 10}, False),
        (["adpsgd", "netmax"], {"rounds": 10}, False),
        (["fedavg", "adpsgd"], {"rounds": 10_000, "time": "2 s"}, False),
    ],
)
def test_unlike_rounds_name_no_winner(algorithms, horizon, is_undecided, tmp_path):
    summary = Project(tmp_path, network=STAR, algorithms=algorithms, horizon=horizon).run().analysis.summary
    assert (summary.verdict == "undecided") == (not summary.winning_rows) == is_undecided
    assert ("horizon.epochs or horizon.time" in format_headline(summary)) == is_undecided
    assert len(summary.algorithms) == len(algorithms)


@pytest.mark.draws
@pytest.mark.slow
def test_sweep_with_unlike_rounds_is_drawn_without_a_winner(tmp_path):
    sections = {"algorithms": ["fedavg", "adpsgd"], "horizon": {"rounds": 10}, "matrix": {"workload.lr": [0.1, 0.2]}}
    sweep = Project(tmp_path, draws=True, network=STAR, **sections).run().sweep
    assert "rounds are not comparable in 2 of 2" in format_sweep_headline(sweep)
    assert "analysis" not in {caveat.kind for caveat in sweep.caveats}


SIZES = {"workload.batch_size": [8, 64]}


@pytest.mark.parametrize(
    ("sections", "steps"),
    [
        ({}, [0.025, 0.2]),
        ({"workload": {key: TASK[key] for key in TASK if key != "batch_size"}}, [0.05, 0.4]),
        ({"matrix": SIZES | {"compute.slowdown": [2]}}, [0.025, 0.2]),
        ({"matrix": SIZES | {"compute.step": ["10 ms"]}}, [0.01, 0.01]),
        (
            {"matrix": SIZES | {"kind": {"a": {"compute.step": "1 ms"}, "b": {"workload.lr": 1}}}},
            [1e-3, 1e-3, 0.025, 0.2],
        ),
        ({"matrix": {"size": {"a": {"workload.batch_size": 8}, "b": {"workload.batch_size": 64}}}}, [0.05, 0.05]),
        ({"compute": {"step": {"base": "10 ms", "sample": "1 ms"}}}, [0.018, 0.074]),
    ],
)
def test_plain_step_follows_the_axis_of_the_batch_size(sections, steps, tmp_path):
    """A step takes 50 ms, and the file's batch has 16 samples."""
    sweep = read(tmp_path, **{"workload": TASK, "algorithms": ["ssgd"], "matrix": SIZES, **sections})
    assert [run.compute.step for run in sweep.runs] == pytest.approx(steps)


def test_refusal_explains_a_weighting_that_follows_the_entries(tmp_path):
    workload = {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1, "partition": {"quantity": 1.0}}
    Project(tmp_path, workload=workload, algorithms=["fedavg", "adpsgd"]).run()
    with pytest.raises(ConflictError, match=r'"fair" chooses one .* set "weighting: equal"'):
        Project(tmp_path, workload=workload, algorithms=["fedavg"]).run()
