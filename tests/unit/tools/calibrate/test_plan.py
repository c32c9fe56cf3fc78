"""Tests of the selection of calibration runs and probes."""

from dataclasses import replace

import pytest

from testbed.network.model import Channel, Link, Network, Site
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.run import Failure
from testbed.tools.calibrate.plan import PROBE_FILES, build_probes, find_slowest_pair, select_first_seed, select_probe
from tests.support.result_factory import build_star, make_run_spec

MODEL_BYTES = 1_000_000


def make_link(a: str, b: str, forward: float, backward: float, delay: float) -> Link:
    return Link(a, b, Channel(forward, delay), Channel(backward, delay))


def make_mesh(back: float = 5e6) -> Network:
    """Build a three-site mesh without a server.

    The links of c have 5 Mbit/s, except for `back` from c to b. Its closest site is a, with an RTT of 30 ms.
    """
    sites = tuple(Site(name, (f"w{i}",)) for i, name in enumerate("abc"))
    links = (
        make_link("a", "b", 10e6, 10e6, 0.010),
        make_link("b", "c", 5e6, back, 0.020),
        make_link("a", "c", 5e6, 5e6, 0.015),
    )
    return Network("mesh", sites, links, ("w0", "w1", "w2"))


def test_selects_first_seed() -> None:
    runs = [make_run_spec(label, seed) for label in ("ssgd", "fedavg") for seed in (4, 2)]
    assert select_first_seed(runs) == [make_run_spec("ssgd", 4), make_run_spec("fedavg", 4)]


def test_slowest_pair_of_star() -> None:
    assert find_slowest_pair(build_star((100e6, 10e6))) == ("w1", "ps")
    # Both workers have the same bandwidth, but w1 has twice the RTT.
    assert find_slowest_pair(build_star((10e6, 10e6))) == ("w0", "ps")


def test_slowest_pair_breaks_ties_by_rtt() -> None:
    assert find_slowest_pair(make_mesh()) == ("w0", "w2")


def test_slowest_pair_is_directional() -> None:
    assert find_slowest_pair(make_mesh(back=2e6)) == ("w2", "w1")


def test_single_host_has_no_probes() -> None:
    network = Network("alone", (Site("a", ("w0",)),), (), ("w0",))
    assert find_slowest_pair(network) is None
    assert build_probes(make_run_spec("ssgd", 1, network=network), MODEL_BYTES) == []


def test_idle_hosts_are_not_probed() -> None:
    network = Network(
        "far", (Site("a", ("w0", "idle")), Site("b", ("w1",))), (make_link("a", "b", 1e6, 1e6, 0.01),), ("w0",)
    )
    assert find_slowest_pair(network) is None


def test_star_probe_placement() -> None:
    run = replace(make_run_spec("fedavg", 3, "demo-sim"), engine="sim", failures=(Failure("w0", 5.0),))
    push, pull, incast = build_probes(run, MODEL_BYTES)
    placements = [{role.role: role.hosts for role in probe.network.roles} for probe in (push, pull, incast)]
    assert placements == [{"left": ("w0",), "right": ("ps",)}, {"left": ("w0",), "right": ("ps",)}, {"sink": ("ps",)}]
    assert [probe.algorithm.label for probe in (push, pull, incast)] == ["both-ways-push", "both-ways-pull", "into-one"]
    assert [probe.algorithm.hyper for probe in (push, pull, incast)] == [
        {"messages": 10, "pull": False}, {"messages": 10, "pull": True}, {"messages": 10, "idle": ""},
    ]  # fmt: skip
    for probe in (push, pull, incast):
        assert (probe.experiment, probe.engine, probe.seed, probe.failures) == ("sim", "sim", 3, ())
        assert replace(probe.network, roles=()) == run.network
        assert (probe.tcp, probe.workload) == (run.tcp, run.workload)


def test_probe_timeout() -> None:
    push, pull, incast = build_probes(make_run_spec("ssgd", 1), MODEL_BYTES)
    # 10 MB at 10 Mbit/s take 8 s, ten RTTs of 20 ms take 0.2 s, and the margin is 1 s.
    assert push.horizon.time == pull.horizon.time == pytest.approx(10 * (8 + 0.2 + 1))
    # 20 MB at the lowest rate, plus ten RTTs of the farthest worker (40 ms).
    assert incast.horizon.time == pytest.approx(10 * (16 + 0.4 + 1))


@pytest.mark.parametrize(("size", "messages"), [(1000, 10), (2_000_000, 5), (3_000_000, 3), (90_000_000, 1)])
def test_message_count_decreases_with_model_size(size: int, messages: int) -> None:
    """Two senders share a budget of 20 MB."""
    assert [probe.algorithm.hyper["messages"] for probe in build_probes(make_run_spec("ssgd", 1), size)] == [
        messages
    ] * 3


def test_incast_sink_defaults_to_first_worker() -> None:
    incast = build_probes(make_run_spec("ssgd", 1, network=make_mesh()), MODEL_BYTES)[-1]
    assert [(role.role, role.hosts) for role in incast.network.roles] == [("sink", ("w0",))]
    assert incast.algorithm.hyper == {"messages": 10, "idle": "w0"}
    # 20 MB at the 5 Mbit/s of w2 take 32 s, and its RTT is 30 ms.
    assert incast.horizon.time == pytest.approx(10 * (32 + 0.3 + 1))


@pytest.mark.parametrize("name", PROBE_FILES)
def test_probe_names_resolve(name: str) -> None:
    roles = {"both_ways": ("left", "right"), "into_one": ("sink",), "one_by_one": ("server",)}
    assert find_algorithm(select_probe(name, name)).roles == roles[name]
