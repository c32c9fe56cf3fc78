"""The check before training passes valid networks, and fails those that are shaped wrongly."""

import json
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from testbed.network.plan import Plan
from testbed.network.planner import plan_changing_network
from testbed.spec.network.topology import parse_topology
from testbed.spec.serialisation import serialise
from tests.support.generated_networks import generate_network
from tests.support.guest import SCRIPTS, RunInGuest

NUM_NETWORKS = int(os.environ.get("CHECKED_NETWORKS", "300"))
NETWORKS_PER_GUEST = 20
FIRST_SEED = 10_000


def make_line(*links: dict[str, str], lan: str = "", **keys: Any) -> dict[str, Any]:
    """Return links in series, with two hosts at one end and one at the other."""
    sites: dict[str, Any] = {f"s{index}": {} for index in range(len(links) + 1)}
    sites["s0"]["hosts"] = ["w1", "w2"]
    sites[f"s{len(links)}"]["hosts"] = ["w3"]
    if lan:
        sites["s0"]["lan"] = {"bandwidth": lan, "delay": "50 us"}
    joined = [{"between": [f"s{index}", f"s{index + 1}"], **link} for index, link in enumerate(links)]
    return {"sites": sites, "links": joined, **keys}


LINK = {"bandwidth": "95 Mbit/s", "rtt": "80 ms"}
DIFFICULT = {
    "s1>s2": make_line({"bandwidth": "100 Mbit/s", "rtt": "2 ms"}, LINK),
    "s0>s1": make_line(LINK | {"bandwidth": "1 Gbit/s", "rtt": "10 ms"}, tcp={"buffer": "default"}),
    "w1>r_s0": make_line(LINK, lan="10 Gbit/s", tcp={"buffer": "default"}),
    "w2>r_s0": make_line(LINK | {"loss": "0.01%"}, lan="25 Gbit/s"),
}
"""Networks by the port that is hard to measure."""


def make_plan(section: dict[str, Any]) -> Plan:
    topology = parse_topology(section, [])
    return plan_changing_network(topology.network, topology.tcp, ())


def check(run_in_guest: RunInGuest, directory: Path, built: list[Plan], planned: list[Plan]) -> Any:
    cases = [{"built": serialise(a), "planned": serialise(b)} for a, b in zip(built, planned, strict=True)]
    (directory / "plans.json").write_text(json.dumps(cases))
    return run_in_guest(SCRIPTS / "check_networks.py", str(directory / "plans.json"))


def assert_passes(run_in_guest: RunInGuest, directory: Path, sections: list[dict[str, Any]]) -> None:
    plans = [make_plan(section) for section in sections]
    records = check(run_in_guest, directory, plans, plans)
    for section, record in zip(sections, records, strict=True):
        assert record["degraded"] == [], section
    flows = [flow for record in records for flow in record["goodputs"]]
    assert sum(bool(flow["expected"] and flow["measured"]) for flow in flows) > len(flows) / 2


@pytest.mark.slow
def test_valid_networks_pass(run_in_guest: RunInGuest, tmp_path: Path) -> None:
    sections = [*DIFFICULT.values(), make_line(LINK | {"queue": "15 kB"}), *map(generate_network, range(6))]
    assert_passes(run_in_guest, tmp_path, sections)


@pytest.mark.exhaustive
@pytest.mark.parametrize("first", range(FIRST_SEED, FIRST_SEED + NUM_NETWORKS, NETWORKS_PER_GUEST))
def test_generated_networks_pass(run_in_guest: RunInGuest, tmp_path: Path, first: int) -> None:
    assert_passes(run_in_guest, tmp_path, [generate_network(first + index) for index in range(NETWORKS_PER_GUEST)])


@pytest.mark.parametrize("factor", [0.95, 1.05])
@pytest.mark.slow
def test_link_that_is_five_percent_off_fails(run_in_guest: RunInGuest, tmp_path: Path, factor: float) -> None:
    planned = [make_plan(section) for section in DIFFICULT.values()]
    built = []
    for name, plan in zip(DIFFICULT, planned, strict=True):
        rate = next(port.channel.rate for port in plan.ports if port.name == name)
        ports = []
        for port in plan.ports:
            channel = replace(port.channel, rate=factor * rate) if port.channel.rate == rate else port.channel
            ports.append(replace(port, channel=channel))
        built.append(replace(plan, ports=tuple(ports)))
    for name, record in zip(DIFFICULT, check(run_in_guest, tmp_path, built, planned), strict=True):
        assert any(f"goodput over {name} " in text for text in record["degraded"]), name
