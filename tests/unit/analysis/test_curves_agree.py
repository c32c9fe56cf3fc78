"""On every axis, the curves and markers of generated experiments agree with the table."""

import math
import os
from dataclasses import replace
from pathlib import Path
from statistics import median, median_high, median_low

import numpy as np
import pytest

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.energy import plot_energy_to_accuracy
from testbed.analysis.figures.metric_vs_time import plot_metric_vs_time
from testbed.analysis.figures.paper.metric_vs_rounds import plot_metric_vs_rounds
from testbed.analysis.report.curves import plot_scores
from testbed.record import load_results
from tests.support.result_factory import TARGET, FakeRun
from tests.unit.analysis.measures.cost.test_energy import WORKER

QUANTITIES = {"time": "time", "sent": "bytes", "rounds": "rounds", "samples": "samples", "energy": "energy"}
"""The table's name for each axis."""


def write_run(folder: Path, label: str, seed: int, rng: np.random.Generator, reaches: bool) -> dict[str, float]:
    """Write a noisy run that stops at the target or misses it, and return its costs."""
    rounds = int(rng.integers(8, 30))
    times = np.cumsum(rng.uniform(0.5, 3, rounds))
    scores = rng.uniform(0.6, TARGET - 0.01, rounds)
    sizes = rng.integers(10**6, 4 * 10**6, rounds)
    if reaches:
        scores[-1] = rng.uniform(TARGET, 0.9)
    FakeRun(label, seed, list(zip(times, scores, strict=True)), list(zip(times, sizes, strict=True))).write(folder)
    if not reaches:
        return dict.fromkeys(QUANTITIES, math.inf)
    energy = WORKER.waiting * times[-1]  # only w1 has a power model, and it is idle
    return {"time": times[-1], "sent": float(sizes.sum()), "rounds": rounds, "samples": 320 * rounds, "energy": energy}


@pytest.mark.parametrize("case", range(int(os.environ.get("GENERATED_CURVES", "2"))))
@pytest.mark.slow
def test_curves_and_markers_meet_the_target_where_the_table_says(case: int, tmp_path: Path) -> None:
    """With an even number of seeds, both the table and the curve lie between the two middle ones."""
    rng = np.random.default_rng(case)
    num_seeds = 3 + case % 4
    costs = {}
    for label, num_missed in {"all": 0, "most": 1, "one": num_seeds - 1}.items():
        costs[label] = [write_run(tmp_path, label, seed, rng, seed >= num_missed) for seed in range(num_seeds)]
    comparison = Comparison(replace(load_results(tmp_path, "demo"), power={"w1": WORKER}))
    table = comparison.frame.set_index(["quantity", "algorithm"])["median"]
    plots = (plot_metric_vs_time, plot_metric_vs_rounds, plot_energy_to_accuracy)
    panels = [axes for plot in plots for axes in plot(comparison).axes]
    charts = {chart.name: chart.figure for chart in plot_scores(comparison)}

    for (x, quantity), axes in zip(QUANTITIES.items(), panels, strict=True):
        unit = {"sent": 1e6}.get(x, 1)
        for label, runs in costs.items():
            values = [run[x] for run in runs]
            expected = median(values)
            assert table[quantity, label] == pytest.approx(expected)

            (line,) = (line for line in axes.lines if line.get_label() == label)
            points = line.get_xydata()
            crossing = unit * points[points[:, 1] >= TARGET, 0].min(initial=math.inf)
            assert median_low(values) - 1e-6 <= crossing <= median_high(values) + 1e-6

            (marker,) = (x for x in axes.lines if x.get_color() == line.get_color() and x.get_marker() != "None")
            circles = list(charts[f"score-{x}"].select_traces({"mode": "markers", "legendgroup": label}))
            if math.isinf(expected):
                assert marker.get_markerfacecolor() == "white" and not circles
                np.testing.assert_allclose(marker.get_xydata(), points[-1:])
            else:
                np.testing.assert_allclose(marker.get_xydata(), [[expected / unit, TARGET]])
                assert circles[0].x[0] == pytest.approx(expected / {"energy": 1e3}.get(x, unit))

        for curve in comparison.get_curves(x):
            if num_seeds % 2 and math.isfinite(curve.crossing):
                coarse = curve.downsample(5)
                assert coarse.x[coarse.median >= TARGET][0] == pytest.approx(table[quantity, curve.label])
