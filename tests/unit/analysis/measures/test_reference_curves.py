"""Scores, times, bounds and axes of drawn evaluations equal those of plain loops."""

import math
from dataclasses import replace
from functools import cache
from random import Random
from statistics import fmean, median
from typing import NamedTuple

import numpy as np
import pytest

from testbed.analysis.measures import curves
from testbed.analysis.measures.milestones import list_quantities, milestones
from testbed.record.host_usage import TIMING_NOTES
from testbed.record.tables import MEAN
from testbed.spec.horizon import CONSENSUS, WORKERS, Horizon
from testbed.spec.metric import METRICS
from testbed.spec.pricing import Prices, Pricing
from testbed.spec.run import AlgorithmConfig, ProgramSpec
from testbed.spec.sections.power import Power
from tests.support.frame_factory import make_results
from tests.support.reference_answer import find_earliest, find_time
from tests.support.result_factory import make_run_spec

END = 10.0
TARGET = 0.625
LAYOUTS = ("server", "one trainer", "two publishers", "publishers", "replicas")
SETTINGS = [("accuracy", CONSENSUS, 1), ("loss", WORKERS, 2), ("accuracy", WORKERS, 3), ("loss", CONSENSUS, 2)]
each_setting = pytest.mark.parametrize("setting", SETTINGS, ids=str)


class Row(NamedTuple):
    time: float
    node: str
    version: int
    samples: int
    loss: float
    accuracy: float
    worst: None
    distance: float | None


def draw_rows(rng, layout):
    """Draw evaluations that cross the target repeatedly, some of them after the end or at the same instant."""

    def add(time, node, version, distance=None):
        score = math.nan if rng.random() < 0.05 else rng.randint(3, 8) / 8
        rows.append(Row(time, node, version, int(100 * time) + version, 1 - score, score, None, distance))

    rows = []
    nodes = {"server": ["ps"], "one trainer": ["w0"], "two publishers": ["w0", "w1"]}.get(layout, ["w0", "w1", "w2"])
    versions = dict.fromkeys(nodes, 0)
    add(0.0, "ps", 0)
    if "publishers" in layout and rng.random() < 0.5:
        add(0.0, "w0", 0)
    for time in (0.5, *range(1, 13)):
        if layout == "replicas":
            add(time, MEAN, int(2 * time), 1.0)
            for node in nodes * (time % 2 == 0):
                add(time, node, rng.randint(1, 30), 1.0)
            continue
        for node in nodes:
            for _ in range(rng.choice([0, 1, 1, 1, 2])):
                versions[node] += rng.randint(1, 3)
                add(time, node, versions[node])
    return rows


def compute_curve(rows, is_loss, score):
    """Return the time and the accuracy of each evaluation up to the end."""
    worst = -math.inf if is_loss else 0.0
    rows = [row._replace(accuracy=worst) if math.isnan(row.accuracy) else row for row in rows if row.time <= END]
    if any(row.node == MEAN for row in rows):
        rows = [row for row in rows if row.time == 0 or (row.node == MEAN) == (score == CONSENSUS)]
    trainers = {row.node for row in rows if row.version}
    curve = []
    for time in sorted({row.time for row in rows}):
        latest = {row.node: row.accuracy for row in rows if row.time <= time}
        curve.append((time, fmean(latest.get(node, latest["ps"]) for node in trainers)))
    return curve


@cache
def build(setting):
    """Return the results, and the evaluations, the messages and the expected curve of each run."""
    metric, score, sustain = setting
    rng = Random(str(setting))
    horizon = Horizon(END, 1.0, 1 - TARGET if metric == "loss" else TARGET, metric, score=score, sustain=sustain)
    rows = {(layout, seed): draw_rows(rng, layout) for layout in LAYOUTS for seed in (1, 2, 3)}
    messages = {}
    for key in rows:
        targets = rng.choices(["ps", "w1", "monitor@w0"], k=20)  # the last is on the sender's host
        messages[key] = [("w0", target, "g", 0, rng.randint(1, 99), rng.randint(0, 22) / 2) for target in targets]
    specs = [replace(make_run_spec(*key), horizon=horizon) for key in rows]
    classes = dict.fromkeys(rows, (("w0", 0, 150), ("w1", 0, 50)))
    results = make_results(specs, metrics=rows, messages=messages, classes=classes)
    expected = {key: compute_curve(rows[key], metric == "loss", score) for key in rows}
    return results, curves.compute_target_scores(results), rows, messages, expected


def select(frame, key):
    return frame[(frame["algorithm"] == key[0]) & (frame["seed"] == key[1])]


def count_bytes(messages, time):
    return sum(size for _, target, _, _, size, sent in messages if sent <= time and "@" not in target)


@each_setting
def test_scores_and_axes(setting):
    results, steps, rows, messages, expected = build(setting)
    remote = results.messages[results.messages["target"] != "monitor@w0"]
    steps = curves.add_progress(curves.add_bytes_sent(steps, remote), results.metrics)
    for key, curve in expected.items():
        points = []
        for time, score in curve:
            earlier = [row for row in rows[key] if row.time <= time]
            progress = max(row.version for row in earlier), max(row.samples for row in earlier)
            points.append(
                (time, 1 - score if setting[0] == "loss" else score, count_bytes(messages[key], time), *progress)
            )
        np.testing.assert_allclose(
            select(steps, key)[["time", "score", "sent", "rounds", "samples"]], points, atol=1e-12
        )


@each_setting
def test_costs_of_each_target(setting):
    results, steps, rows, messages, expected = build(setting)
    results = replace(results, power={"w0": Power(computing=9.0, waiting=2.0)})
    targets = [0.0, 0.875] if setting[2] == 1 else [TARGET]
    frame = milestones(results, [1 - target if setting[0] == "loss" else target for target in targets], steps)
    assert list_quantities(results) == ("time", "bytes", "rounds", "samples", "epoch", "energy")
    for key, curve in expected.items():
        costs = []
        for target in targets:
            time = find_time(curve, target - 1e-12, setting[2])
            earlier = [row for row in rows[key] if row.time <= time]
            amounts = count_bytes(messages[key], time), *(max(row[column] for row in earlier) for column in (2, 3))
            epoch = 200 * max(row.time for row in rows[key]) / max(row.samples for row in rows[key])
            costs.append((time, *(amounts if math.isfinite(time) else [math.inf] * 3), epoch, 2 * time))
        np.testing.assert_allclose(select(frame, key)[list(list_quantities(results))], costs)


@each_setting
def test_bound_of_each_seed_comes_from_its_own_curve(setting):
    results, steps, _, _, expected = build(setting)
    ends = {1: END, 2: END + 1, 3: END + 2}
    for label in LAYOUTS:
        own = steps[steps["algorithm"] == label]
        bounds = curves.compute_lower_bounds(own, ends, results.horizon.target, METRICS[setting[0]])
        assert bounds == {seed: find_earliest(expected[label, seed], TARGET - 1e-12, end) for seed, end in ends.items()}


@pytest.mark.parametrize("grid", [None, np.array([-1.0, 0.0, 2.25, 99.0])])
def test_curves_over_seeds(grid):
    _, steps, _, _, expected = build(SETTINGS[0])
    frame = curves.compute_mean_curve(steps, grid)
    for label in LAYOUTS:
        runs = [expected[label, seed] for seed in (1, 2, 3)]
        points = []
        for now in sorted({time for curve in runs for time, _ in curve}) if grid is None else grid[1:]:
            scores = [[score for time, score in curve if time <= now][-1] for curve in runs]
            points.append((now, fmean(scores), min(scores), max(scores), 3, median(scores)))
        np.testing.assert_allclose(frame[frame["algorithm"] == label].drop(columns="algorithm"), points)


@pytest.mark.parametrize("total_steps", [None, 1000])
def test_price_of_the_target(total_steps):
    """Two workers cost 1,800 an hour each, so the price is the time in seconds. Total steps replace the target."""
    rows = {("a", seed): [(7.0, "ps", 1, 10, 1.0, score)] for seed, score in ((1, 0.9), (2, 0.1))}
    results = make_results([make_run_spec(*key) for key in rows], metrics=rows)
    frame = milestones(replace(results, pricing=Pricing(Prices(1800.0, 0.0), total_steps)))
    assert list(frame.get("cost", [])) == ([] if total_steps else pytest.approx([7.0, math.inf]))


def test_program_beside_an_algorithm():
    horizon = Horizon(END, 1.0, TARGET, until_target=True)
    program = AlgorithmConfig("b", "b", programs=(ProgramSpec("train"),))
    specs = [replace(make_run_spec(label, 1), horizon=horizon) for label in "ab"]
    rows = {("a", 1): [(2.0, "ps", 1, 10, 1.0, 0.75)]}
    results = make_results([specs[0], replace(specs[1], algorithm=program)], metrics=rows)
    assert curves.get_metric(results).label == "accuracy"  # a program need not use a test set
    with pytest.raises(ValueError, match="before 90%"):
        curves.reject_harder_targets(results, [0.9])


def test_time_of_a_timing_only_run_is_its_step():
    algorithm = AlgorithmConfig("a", "a", programs=(ProgramSpec("train", timing_only=True),))
    specs = [replace(make_run_spec("a", seed), algorithm=algorithm) for seed in (1, 2)]
    notes = [(9.0, "w0", name, "", 0.25 if field == "seconds" else 4.0) for field, name in TIMING_NOTES.items()]
    frame = milestones(make_results(specs, notes={("a", 2): notes}))
    assert dict(zip(frame["seed"], frame["time"], strict=True)) == {1: math.inf, 2: 0.25}


@pytest.mark.parametrize(("end", "target", "is_refused"), [(2, 0.7, False), (2, 0.9, True), (END, 0.9, False)])
def test_only_a_run_that_stopped_early_rules_out_a_harder_target(end, target, is_refused):
    spec = replace(make_run_spec("a", 1), horizon=Horizon(END, 1.0, TARGET, until_target=True))
    results = make_results([spec], metrics={("a", 1): [(1.0, "ps", 1, 10, 1.0, 0.5), (end, "ps", 2, 20, 1.0, 0.75)]})
    if is_refused:
        with pytest.raises(ValueError, match="1 of them before 90%"):
            milestones(results, [target])
    else:
        assert list(milestones(results, [target])["time"]) == [end if target < 0.75 else math.inf]
