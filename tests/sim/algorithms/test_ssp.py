"""Tests for SSP and its dynamic staleness bound."""

from typing import Any

import numpy as np
import pytest

from algorithms.asgd import ASGD
from algorithms.ssp import SSP
from algorithms.ssp import Hyper as SSPHyper
from testbed.api import Clocks, Gradient, Node, Vector
from testbed.network.model import Channel
from testbed.network.presets import star
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import get_models, get_notes, solve

pytestmark = pytest.mark.exhaustive

SLOWDOWNS = (1.0, 1.3, 1.7, 4.1)


@pytest.mark.parametrize("bound", [0, 1, 3, 10])
def test_enforces_staleness_bound(bound: int) -> None:
    result, _ = solve(SSP, SSPHyper(bound=bound), speeds=SLOWDOWNS, horizon=30.0)
    # A worker may start a step with a lead of `bound`, and ends it with a lead of `bound + 1`.
    assert max(get_notes(result, "gap")) == bound + 1


def test_replies_satisfy_bound() -> None:
    result, _ = solve(SSP, SSPHyper(bound=2, cache=False), speeds=SLOWDOWNS, horizon=20.0)
    pushed = dict.fromkeys(("w1", "w2", "w3", "w4"), 0)
    time_column = {"gradient": "arrived", "model": "sent"}
    for row in sorted(
        result.messages, key=lambda row: (row[time_column[row["tag"]]], row["tag"])
    ):  # "gradient" < "model"
        if row["tag"] == "gradient":
            pushed[row["source"]] += 1
        else:
            assert min(pushed.values()) >= pushed[row["target"]] - 2
            assert row["version"] == sum(pushed.values())  # includes every push received so far


def test_matches_asgd_without_straggler() -> None:
    """The bound is never reached."""
    speeds = (1.0, 1.01, 1.02, 1.03)
    ssp, _ = solve(SSP, SSPHyper(bound=1000, cache=False), speeds=speeds)
    asgd, _ = solve(ASGD, speeds=speeds)
    actual, expected = get_models(ssp, "server"), get_models(asgd, "server")
    assert actual.keys() == expected.keys()
    assert all(actual[version].tobytes() == expected[version].tobytes() for version in actual)


def test_cache_overlaps_communication() -> None:
    """With 20 ms steps and a 60 ms RTT, a bound of 8 hides the latency and a bound of 0 does not."""
    link = Channel(20e6, 0.03)
    utilisation = {}
    for bound, cache in ((8, True), (8, False), (0, True)):
        result, _ = solve(SSP, SSPHyper(bound=bound, cache=cache), network=star([(link, link)] * 4), horizon=20.0)
        spans = [span["end"] - span["start"] for span in result.spans if span["phase"] == "compute"]
        utilisation[bound, cache] = sum(spans) / (4 * 20.0)
    assert utilisation[8, True] > 0.99
    assert utilisation[8, False] < 0.02 / 0.08 and utilisation[0, True] < 0.02 / 0.08


def test_reads_include_local_and_old_updates() -> None:
    """With constant gradients, per-worker update counts can be recovered from the model."""
    bound, problem, reads = 2, ConstantGradient(3), dict[str, list[np.ndarray]]()

    class Instrumented(SSP):
        async def worker(self, node: Node) -> None:
            gradient = node.gradient

            async def spy(model: Vector, **settings: Any) -> Gradient:
                reads.setdefault(node.name, []).append(model.copy())
                return await gradient(model, **settings)

            node.gradient = spy  # type: ignore[method-assign]
            await super().worker(node)

    solve(Instrumented, SSPHyper(bound=bound), workers=3, speeds=(1.0, 1.7, 4.1), problem=problem, horizon=10.0)
    for rank in range(3):
        for clock, model in enumerate(reads[f"w{rank + 1}"]):
            displacement = (problem.initial - model) / (problem.workload.lr / 3)
            counts = np.linalg.lstsq(problem.direction.T, displacement, rcond=None)[0]
            np.testing.assert_allclose(counts, np.round(counts), atol=1e-2)
            assert round(counts[rank]) == clock
            assert min(counts) > clock - bound - 1e-2


def test_extra_steps_minimise_wait() -> None:
    """The fast worker ends a 1 s step at t = 10. The straggler's 3.4 s steps end at t = 9, 12.4 and 15.8."""
    clocks = Clocks(["fast", "slow"], bound=3)
    for _ in range(4):
        clocks.tick("fast")
    timings = {"fast": (10.0, 1.0), "slow": (9.0, 3.4)}
    assert [SSP(SSPHyper(extra=extra)).more_steps(clocks, timings, "fast") for extra in (0, 1, 2, 5)] == [0, 1, 2, 2]
    assert SSP(SSPHyper(extra=5)).more_steps(clocks, timings, "slow") == 0


def test_extra_steps_are_bounded() -> None:
    gaps = {}
    for extra in (0, 4):
        result, _ = solve(SSP, SSPHyper(bound=1, extra=extra), speeds=(1.0, 1.3, 1.7, 4.1), horizon=20.0)
        gaps[extra] = max(get_notes(result, "gap"))
    assert gaps[0] == 2 < gaps[4] <= 1 + 4 + 1
