"""Tests for GSSP."""

from collections import Counter

import numpy as np
import pytest

from algorithms.gssp import GSSP
from algorithms.gssp import Hyper as GSSPHyper
from algorithms.ssp import SSP
from algorithms.ssp import Hyper as SSPHyper
from testbed.network.model import Channel, Network, Site
from testbed.network.presets import two_racks
from tests.support.gossip import ConstantGradient
from tests.support.quadratic import WORKLOAD, get_models, solve

FAST_LAN = Channel(1e9, 0.0001)


def test_reduces_to_ssp_with_one_group() -> None:
    """All workers are in one site, and SSP's cache is disabled."""
    hosts = ("server", "w1", "w2", "w3")
    network = Network("one", (Site("here", hosts, Channel(20e6, 0.005)),), (), hosts[1:], "server")
    speeds = (1.0, 1.31, 4.17)
    gssp, _ = solve(GSSP, GSSPHyper(bound=2), workers=3, network=network, speeds=speeds, horizon=4.0)
    ssp, _ = solve(SSP, SSPHyper(bound=2, cache=False), workers=3, network=network, speeds=speeds, horizon=4.0)
    (node,) = {snapshot.node for snapshot in gssp.snapshots}
    actual, expected = get_models(gssp, node), get_models(ssp, "server")
    assert len(actual) > 50
    assert all(actual[version].tobytes() == expected[version].tobytes() for version in range(1, 50))


def test_slow_group_does_not_block_others() -> None:
    """Two sites have two workers each, and w4 is a straggler.

    With constant gradients, per-worker update counts can be recovered from the model.
    """
    link = Channel(20e6, 0.010)
    network, problem = two_racks(4, FAST_LAN, (link, link)), ConstantGradient(4)
    result, _ = solve(GSSP, GSSPHyper(bound=2), problem=problem, network=network, speeds=(1, 1, 1, 8), horizon=8.0)
    steps = Counter(row["source"] for row in result.messages if row["tag"] == "gradient" and "@" not in row["source"])
    assert steps["w1"] == pytest.approx(steps["w2"], abs=3) and steps["w1"] > 6 * steps["w4"]
    assert steps["w3"] - steps["w4"] in (2, 3)
    last = max((snapshot for snapshot in result.snapshots), key=lambda snapshot: snapshot.version)
    displacement = (problem.initial - last.model) / (WORKLOAD.lr / 4)
    counts = np.linalg.lstsq(problem.direction.T, displacement, rcond=None)[0]
    np.testing.assert_allclose(counts, np.round(counts), atol=1e-2)
    assert np.round(counts) == pytest.approx([steps[f"w{rank + 1}"] for rank in range(4)], abs=4)


def test_groups_by_speed() -> None:
    result, _ = solve(GSSP, GSSPHyper(groups=2), speeds=(1.0, 5.0, 1.2, 4.0), horizon=3.0)
    groups = {row["source"]: row["target"] for row in result.messages if row["tag"] == "gradient"}
    assert groups["w1"] == groups["w3"] != groups["w2"] == groups["w4"]
