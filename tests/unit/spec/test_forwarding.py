"""`forwarding: sdn`: in every form of a network section, in the plan, and as flows of switches."""

from __future__ import annotations

import json
import sys
from pathlib import Path

import pytest

from testbed.emulation.sdn import checks
from testbed.emulation.sdn.flows import Flow, to_hosts, to_sites
from testbed.network.model import Tcp
from testbed.network.plan import Plan
from testbed.network.planner import plan
from testbed.spec.serialisation import from_plain, to_plain
from tests.unit.spec.test_network_files import FOLDER, SITES, drawn, faults
from tests.virtual.networks import loop

PRESET = "preset: ring\nworkers: 3\nlink: {rate: 1 Mbit/s, delay: 1 ms}\n"
JOINED = {("a", "b"): 1, ("b", "a"): 2, ("b", "c"): 3, ("c", "b"): 4, ("a", "c"): 5, ("c", "a"): 6}


@pytest.mark.parametrize("text", [SITES, PRESET, "use: two-racks\n"])
def test_every_network_section_can_ask_for_switches(text: str) -> None:
    assert drawn(text, FOLDER).network.forwarding == "routed"
    assert drawn(text + "forwarding: sdn\n", FOLDER).network.forwarding == "sdn"
    (fault,) = faults(text + "forwarding: sdm\n", FOLDER)
    assert 'forwarding: "sdm"' in fault and '"sdn"' in fault


def test_a_plan_for_switches_has_no_routes_and_travels_as_json() -> None:
    planned = plan(loop(), Tcp())
    assert planned.routes == () and planned.switched == loop()
    assert from_plain(Plan, json.loads(json.dumps(to_plain(planned)))) == planned


def test_flows_follow_the_shortest_path_that_is_alive() -> None:
    planned = plan(loop(), Tcp())
    to_a, to_b, to_c = ((f"10.{number}.255.254", 16) for number in range(3))
    assert to_sites(planned, loop(), JOINED)["r_a"] == {to_b: Flow(1), to_c: Flow(1)}
    cut = {pair: port for pair, port in JOINED.items() if pair != ("b", "a")}  # one direction is enough
    found = to_sites(planned, loop(), cut)
    assert found["r_a"] == {to_b: Flow(5), to_c: Flow(5)}
    assert found["r_b"] == {to_a: Flow(3), to_c: Flow(3)}
    alone = {pair: port for pair, port in cut.items() if "a" not in pair}
    assert to_sites(planned, loop(), alone)["r_a"] == {}


def test_the_last_switch_writes_the_hosts_own_address() -> None:
    planned = plan(loop(), Tcp())
    ports = {end.interface: end.index for wire in planned.wires for end in (wire.a, wire.b)}
    (h1, h2), (h3,) = (to_hosts(planned, ports)[name].items() for name in ("r_a", "r_b"))
    for (where, flow), host in zip((h1, h2, h3), planned.hosts, strict=False):
        wire = next(wire for wire in planned.wires if wire.b.node == host.name)
        assert (where, flow) == ((host.address, 32), Flow(wire.a.index, wire.b.mac))


def test_what_is_missing_is_said_with_its_remedy(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(checks, "SCHEMA", tmp_path)
    monkeypatch.setattr(checks, "PROGRAMS", ())
    monkeypatch.setattr(checks, "find_spec", lambda name: None)
    assert checks.missing() == (
        'a network with "forwarding: sdn" needs the Python package os-ken, which is not installed; '
        f"install it with: {sys.executable} -m pip install os-ken"
    )
    monkeypatch.setattr(checks, "SCHEMA", tmp_path / "none")
    assert "needs Open vSwitch" in str(checks.missing())
