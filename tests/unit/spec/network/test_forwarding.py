"""Tests for SDN forwarding: parsing, planning and flow tables."""

import json
import sys
from pathlib import Path

import pytest

from testbed.engines.mininet.sdn import checks
from testbed.engines.mininet.sdn.flows import Flow, build_host_flows, build_site_flows
from testbed.network.model import Tcp
from testbed.network.plan import Plan
from testbed.network.planner import plan_network
from testbed.spec.serialisation import deserialise, serialise
from tests.support.network_files import SITES, TOPOLOGIES, collect_errors, parse_network
from tests.support.small_networks import make_triangle

PRESET = "preset: ring\nworkers: 3\nlink: {bandwidth: 1 Mbit/s, delay: 1 ms}\n"
PORTS = {("a", "b"): 1, ("b", "a"): 2, ("b", "c"): 3, ("c", "b"): 4, ("a", "c"): 5, ("c", "a"): 6}


@pytest.mark.parametrize("text", [SITES, PRESET, "use: two-racks\n"])
def test_all_network_forms_accept_sdn(text: str) -> None:
    assert parse_network(text, TOPOLOGIES).network.forwarding == "routed"
    assert parse_network(text + "forwarding: sdn\n", TOPOLOGIES).network.forwarding == "sdn"
    (message,) = collect_errors(text + "forwarding: sdm\n", TOPOLOGIES)
    assert 'forwarding: "sdm"' in message and '"sdn"' in message


def test_sdn_plan_has_no_routes_and_serialises() -> None:
    sdn_plan = plan_network(make_triangle(), Tcp())
    assert sdn_plan.routes == () and sdn_plan.sdn_network == make_triangle()
    assert deserialise(Plan, json.loads(json.dumps(serialise(sdn_plan)))) == sdn_plan


def test_flows_avoid_failed_links() -> None:
    sdn_plan = plan_network(make_triangle(), Tcp())
    to_a, to_b, to_c = ((f"10.{number}.255.254", 16) for number in range(3))
    assert build_site_flows(sdn_plan, make_triangle(), PORTS)["r_a"] == {to_b: Flow(1), to_c: Flow(1)}
    cut = {pair: port for pair, port in PORTS.items() if pair != ("b", "a")}  # a one-way failure disables the link
    flows = build_site_flows(sdn_plan, make_triangle(), cut)
    assert flows["r_a"] == {to_b: Flow(5), to_c: Flow(5)}
    assert flows["r_b"] == {to_a: Flow(3), to_c: Flow(3)}
    isolated = {pair: port for pair, port in cut.items() if "a" not in pair}
    assert build_site_flows(sdn_plan, make_triangle(), isolated)["r_a"] == {}


def test_last_hop_rewrites_destination_mac() -> None:
    sdn_plan = plan_network(make_triangle(), Tcp())
    ports = {end.interface: end.index for wire in sdn_plan.veth_pairs for end in (wire.a, wire.b)}
    (h1, h2), (h3,) = (build_host_flows(sdn_plan, ports)[name].items() for name in ("r_a", "r_b"))
    for (subnet, flow), host in zip((h1, h2, h3), sdn_plan.hosts, strict=False):
        wire = next(wire for wire in sdn_plan.veth_pairs if wire.b.node == host.name)
        assert (subnet, flow) == ((host.address, 32), Flow(wire.a.index, wire.b.mac))


def test_reports_missing_dependencies(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(checks, "SCHEMA", tmp_path)
    monkeypatch.setattr(checks, "PROGRAMS", ())
    monkeypatch.setattr(checks, "find_spec", lambda name: None)
    assert checks.check_sdn_dependencies() == (
        'a network with "forwarding: sdn" needs the Python package os-ken, which is not installed; '
        f"install it with: {sys.executable} -m pip install os-ken"
    )
    monkeypatch.setattr(checks, "SCHEMA", tmp_path / "none")
    assert "needs Open vSwitch" in str(checks.check_sdn_dependencies())
