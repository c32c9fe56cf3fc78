"""Tests of energy accounting, using SSGD on a quadratic so that all rounds are identical."""

from dataclasses import replace

import pytest

from algorithms.ssgd import SSGD
from testbed.analysis.measures.cost.energy import build_energy_frame, compute_energy, compute_host_energy
from testbed.record.tables import TABLES
from testbed.spec.horizon import Horizon
from testbed.spec.sections.power import Power
from tests.support.frame_factory import make_run_results
from tests.support.quadratic import solve
from tests.support.result_factory import make_run_spec

STEP, MEGABYTES = 0.02, 2648e-6
"""Step time in seconds, and the size in MB of a message with 650 parameters."""


def test_energy_matches_analytic_value() -> None:
    """At version k, each of two workers has computed k steps, received k models and sent k gradients."""
    trial, _ = solve(SSGD, workers=2, step=STEP, horizon=2.0)
    rows = {
        name: [tuple(row.get(column) for column in TABLES[name]) for row in getattr(trial, name)]
        for name in ("spans", "messages")
    }
    run = replace(make_run_spec("ssgd", 1), horizon=Horizon(2.0, 0.1, 0.8))
    power = dict.fromkeys(("w1", "w2"), Power(computing=10, waiting=3, sent=5e-6, received=4e-6))
    results = replace(make_run_results(run, **rows), power=power)
    times = {snapshot.version: snapshot.time for snapshot in trial.snapshots}
    for version in (1, 10, max(times)):
        compute_time = version * STEP
        per_worker = 10 * compute_time + 3 * (times[version] - compute_time) + version * MEGABYTES * (5 + 4)
        assert compute_energy(results, "ssgd", 1, [times[version]])[0] == pytest.approx(2 * per_worker)
    totals = build_energy_frame(results)
    assert (totals["computing"] + totals["waiting"]).tolist() == pytest.approx([2.0, 2.0])
    assert compute_host_energy(results, "ssgd", 1, [times[10]])["computing"].tolist() == pytest.approx([0.2, 0.2])
