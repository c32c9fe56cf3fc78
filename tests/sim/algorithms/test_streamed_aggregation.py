"""Streamed aggregation: its arithmetic, step time, traffic and staleness bound."""

from dataclasses import replace

import numpy as np
import pytest

from testbed.network.model import Channel
from testbed.network.presets import star, two_racks
from tests.sim.algorithms.test_pipeline import GOODPUT, get_step_time, train
from tests.support.quadratic import WORKLOAD, Quadratic, get_models, solve_builtin

RACKS = two_racks(5, Channel(1e9, 1e-4), (Channel(2e7, 0.005),) * 2)


@pytest.mark.parametrize(("hyper", "tolerance"), [({"chunks": 7, "slots": 2}, 0), ({"chunks": 3, "levels": 2}, 1e-6)])
def test_models_equal_those_of_ssgd(hyper, tolerance):
    expected = get_models(train("ssgd", network=RACKS), "server")
    models = get_models(train("streamed_aggregation", hyper, network=RACKS), "w1")
    for version in range(1, 8):
        np.testing.assert_allclose(models[version], expected[version], rtol=0, atol=tolerance)


@pytest.mark.parametrize(("chunks", "slots"), [(32, 8), (32, None), (16, 4), (16, 1)])
def test_step_time_follows_the_formula(chunks, slots):
    """The formula has no loss, so a queue holds a whole gradient. A lost last segment would add a timeout of 200 ms."""
    problem, hyper = Quadratic(4, replace(WORKLOAD, payload=5_000_000)), {"chunks": chunks, "slots": slots}
    network = star([(Channel(1e8, 5e-4, 6_000_000),) * 2] * 4)
    result, _ = solve_builtin("streamed_aggregation", hyper, problem=problem, network=network, horizon=4)
    assert not any(row["drops"] for row in result.links)
    transfer, rtt = 5e6 / (1e8 * GOODPUT), 1e-3
    expected = max((1 + 1 / chunks) * transfer + rtt, chunks / (slots or chunks) * (rtt + 2 * transfer / chunks))
    assert get_step_time(result) == pytest.approx(0.02 + expected, rel=0.05)


def test_one_gradient_per_site_reaches_the_server():
    rows = train("streamed_aggregation", {"chunks": 1, "levels": 2}, network=RACKS, horizon=0.2).messages
    assert sum((row["target"], row["tag"], row["version"]) == ("server", "chunk", 1) for row in rows) == 2


@pytest.mark.parametrize("bound", [0, 2])
def test_fast_worker_leads_by_the_bound(bound):
    hyper = {"chunks": 2, "bound": bound}
    result, _ = solve_builtin("streamed_aggregation", hyper, workers=2, speeds=(1, 20), horizon=3)
    updates = [snapshot.time for snapshot in result.snapshots if snapshot.version]
    starts = [span["start"] for span in result.spans if (span["node"], span["phase"]) == ("w1", "compute")]
    assert max(step - sum(time <= start for time in updates) for step, start in enumerate(starts)) == bound
