"""Tests of ECMP, ECN marking and DCTCP with real TCP flows, in a single guest.

`pytest -s` prints these figures for four flows on a link with a bandwidth-delay product of 125 kB:

    congestion  ecn    utilisation  longest queue
    dctcp       none   100%         248 kB
    dctcp       60 kB  99%          68 kB
    dctcp       30 kB  94%          35 kB
    cubic       30 kB  94%          35 kB
    reno        30 kB  81%          36 kB
"""

import json
from collections import Counter
from pathlib import Path
from statistics import mean

import pytest

from testbed.network.planner import plan_changing_network
from testbed.spec.network.topology import Topology
from testbed.spec.serialisation import serialise
from tests.support.guest import SCRIPTS, boot
from tests.support.multipath import DIAMOND, FAT_TREE, make_topology

pytestmark = pytest.mark.exhaustive

RATE = 50e6
QUEUE = 250_000
THRESHOLD = 30_000
"""About a quarter of the bandwidth-delay product of 125 kB."""
NUM_FLOWS = 4
FRAME = 1514


def make_bottleneck(congestion: str, **keys: object) -> tuple[str, Topology, int]:
    link = {"bandwidth": f"{RATE:.0f} bit/s", "delay": "10 ms", "queue": f"{QUEUE} B", **keys}
    return "saturate", make_topology(("a b",), {"a b": link}, tcp={"congestion": congestion}), NUM_FLOWS


@pytest.fixture(scope="module")
def results(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict:
    unequal = {"a y": {"bandwidth": "2 Mbit/s"}, "y b": {"connection_bandwidth": "5 Mbit/s"}}
    cases = {
        "dctcp": make_bottleneck("dctcp", ecn=f"{THRESHOLD} B"),
        "dctcp, 2K": make_bottleneck("dctcp", ecn=f"{2 * THRESHOLD} B"),
        "reno": make_bottleneck("reno", ecn=f"{THRESHOLD} B"),
        "unmarked": make_bottleneck("dctcp"),
        "fifo": make_bottleneck("cubic", ecn=f"{THRESHOLD} B"),
        "red": make_bottleneck("cubic", qdisc="red", ecn=True),
        "fq_codel": make_bottleneck("cubic", qdisc="fq_codel", ecn=True),
        "fat tree": ("trace", make_topology(FAT_TREE, ecmp=True), 100),
        "self-test": ("self_test", make_topology(DIAMOND, unequal, ecmp=True), 2),
    }
    content = {}
    for name, (measurement, topology, num_flows) in cases.items():
        plan = plan_changing_network(topology.network, topology.tcp, ())
        content[name] = measurement, serialise(plan), num_flows
    root = tmp_path_factory.mktemp("flows")
    (root / "cases").write_text(json.dumps(content))
    results = boot(kernel, root, SCRIPTS / "measure_flows.py", str(root / "cases"))
    for name, result in results.items():
        if cases[name][0] == "saturate":  # the figures in the module's docstring
            print(f"{name}: {result['rate'] / RATE:.0%} busy, queue up to {max(result['queues']) / 1e3:.0f} kB")
    return results


@pytest.mark.parametrize(("case", "threshold"), [("dctcp", THRESHOLD), ("dctcp, 2K", 2 * THRESHOLD)])
def test_dctcp_queue_peaks_one_frame_per_flow_above_the_threshold(results: dict, case: str, threshold: int) -> None:
    assert results[case]["drops"] == 0
    assert max(results[case]["queues"]) == pytest.approx(threshold + NUM_FLOWS * FRAME, abs=3 * FRAME)


def test_dctcp_keeps_the_link_busy(results: dict) -> None:
    """In the fluid model, a seventh of the bandwidth-delay product fills the link. Linux needs about half."""
    assert results["dctcp, 2K"]["rate"] == pytest.approx(RATE, rel=0.02)
    assert results["dctcp"]["rate"] > 0.9 * RATE > results["reno"]["rate"]


def test_dctcp_fills_a_queue_that_does_not_mark(results: dict) -> None:
    assert max(results["unmarked"]["queues"]) > 0.9 * QUEUE


@pytest.mark.parametrize("qdisc", ["fifo", "red", "fq_codel"])
def test_marks_replace_drops(results: dict, qdisc: str) -> None:
    assert results[qdisc]["drops"] == 0
    assert mean(results[qdisc]["queues"]) < QUEUE / 2
    assert results[qdisc]["rate"] > 0.85 * RATE


def test_each_flow_keeps_one_path_and_all_cores_are_used(results: dict) -> None:
    paths = results["fat tree"]
    assert all(len(ports) == 4 for ports in paths)
    counts = Counter(map(tuple, paths))
    assert len(counts) == 4
    assert all(10 <= count <= 40 for count in counts.values())  # binomial: mean 25, standard deviation 4.3


def test_self_test_passes_with_unequal_paths(results: dict) -> None:
    record = results["self-test"]
    assert record["degraded"] == []
    assert [flow["measured"] for flow in record["goodputs"]] == pytest.approx([5e6, 5e6], rel=0.02)
