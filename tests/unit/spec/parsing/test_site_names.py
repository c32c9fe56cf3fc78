"""Tests for site names."""

import re
import unicodedata
from pathlib import Path

import pytest

from testbed.engines.sim.paths import PathTable
from testbed.network.backbone import sort_by_rank
from testbed.network.model import Network, Tcp
from testbed.network.planner import plan_network
from testbed.network.routes import compute_rtt
from testbed.record.run_dir import RunDir
from testbed.spec.network.topology import Topology, load_topology
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.site_names import make_unique
from tests.support.result_factory import make_run_spec

REGIONS = """a,b,rtt_ms
ap-southeast-1,ap-southeast-2,92
ap-southeast-1,ap-south-2,35
ap-southeast-2,ap-south-2,150
"""
CITIES = "a,b,rtt_ms\nNew York,São Paulo,120\nNew York,上海,230\nSão Paulo,上海,340\n"


def load_network(root: Path, table: str, extra: str) -> Topology:
    (root / "places.csv").write_text(table, encoding="utf-8")
    (root / "net.yaml").write_text(f"matrix: places.csv\nbandwidth: 10 Mbit/s\n{extra}\n", encoding="utf-8")
    return load_topology(root / "net.yaml")


def get_site(network: Network, host: str) -> str:
    return network.get_site(host).name


def test_places_hosts_at_named_sites(tmp_path: Path) -> None:
    extra = "workers: {ap-southeast-1: 1, ap-southeast-2: 1, ap-south-2: 1}\nserver: ap-south-2"
    network = load_network(tmp_path, REGIONS, extra).network
    assert {get_site(network, host) for host in ("server", "w3")} == {"ap-south-2"}
    assert [compute_rtt(network, "server", host) for host in ("w1", "w2")] == pytest.approx([0.035, 0.150])


def test_preserves_unicode_names(tmp_path: Path) -> None:
    events = "events: [{at: 1 s, between: [上海, New York], slowdown: 2}, {at: 2 s, site: São Paulo, cut: true}]"
    result = load_network(tmp_path, CITIES, f"workers: {{上海: 1, São Paulo: 1}}\nserver: New York\n{events}")
    assert [get_site(result.network, host) for host in ("w1", "w2", "server")] == ["上海", "São Paulo", "New York"]
    assert result.events[0].links == (("New York", "上海"),)
    assert {frozenset(pair) for pair in result.events[1].links} == {
        frozenset(("New York", "São Paulo")), frozenset(("São Paulo", "上海"))
    }  # fmt: skip


def test_normalises_invisible_characters(tmp_path: Path) -> None:
    """Files from macOS use NFD, and text copied from the web has non-breaking spaces and direction marks."""
    table = unicodedata.normalize("NFD", CITIES).replace("New York,上海", "New\u00a0York ,\u200e上海")
    result = load_network(tmp_path, table, "server: São Paulo")
    assert get_site(result.network, "server") == "São Paulo"
    assert [site.name for site in result.network.sites] == ["New York", "São Paulo", "上海"]


def test_matches_names_in_any_case(tmp_path: Path) -> None:
    text = "topohub: topozoo/Abilene\nbandwidth: 1 Gbit/s\nworkers: {new york: 1, Chicago: 1}\nserver: LOS ANGELES\n"
    extra = "events: [{at: 1 s, between: [washington dc, New York], slowdown: 2}]\ncoordinates: {seattle: [1, 2]}\n"
    (tmp_path / "net.yaml").write_text(text + extra)
    result = load_topology(tmp_path / "net.yaml")
    assert [get_site(result.network, host) for host in ("w1", "w2", "server")] == ["New York", "Chicago", "Los Angeles"]
    assert result.events[0].links == (("New York", "Washington DC"),)
    assert result.coordinates["Seattle"] == (1, 2)


def test_shortened_name_gets_a_suggestion(tmp_path: Path) -> None:
    with pytest.raises(SpecError, match=r'server: "new-york" is not a site .* mean "New York"'):
        load_network(tmp_path, CITIES, "server: new-york")


def test_numbers_duplicate_names() -> None:
    assert make_unique(["Palma", "Valencia", "Valencia", "Valencia 1"]) == (
        "Palma", "Valencia 2", "Valencia 3", "Valencia 1"
    )  # fmt: skip


def test_places_hosts_at_same_named_sites(tmp_path: Path) -> None:
    table = "rtt_ms,server,w2,w1\nserver,0,20,10\nw2,20,0,30\nw1,10,30,0\n"
    network = load_network(tmp_path, table, "workers: 2").network
    assert [get_site(network, host) for host in ("w1", "w2", "server")] == ["w1", "w2", "server"]
    assert sort_by_rank(("w2", "paris")) == ("w2", "paris")


@pytest.mark.parametrize(("name", "message"), [("a>b", 'invalid site name "a>b"'), ("x" * 101, "has 101 characters")])
def test_rejects_invalid_site_name(tmp_path: Path, name: str, message: str) -> None:
    with pytest.raises(SpecError, match=message):
        load_network(tmp_path, f"a,b,rtt_ms\nparis,{name},1\n", "")


def test_shortens_kernel_names_but_not_port_names(tmp_path: Path) -> None:
    network_plan = plan_network(
        load_network(tmp_path, CITIES, "lan: {bandwidth: 1 Gbit/s, delay: 50 us}").network, Tcp()
    )
    interfaces = [end.interface for wire in network_plan.veth_pairs for end in (wire.a, wire.b)]
    assert len(set(interfaces)) == len(interfaces) == 2 * (4 + 3)
    assert all(re.fullmatch(r"[\w.-]{1,15}", name, re.ASCII) for name in interfaces)
    assert [router.name for router in network_plan.routers] == ["r_New_York", "r_Sao_Paulo", "r_site3"]
    assert {"New York>上海", "上海>New York", "São Paulo>上海", "w3>r_上海", "r_New_York>w1"} < {
        p.name for p in network_plan.ports
    }


def test_renamed_site_does_not_make_runs_stale(tmp_path: Path) -> None:
    tables = CITIES.replace("New York", "new-york"), CITIES
    old, new = (make_run_spec("ssgd", 1, network=load_network(tmp_path, table, "").network) for table in tables)
    root = RunDir.for_run(tmp_path, old)
    root.begin(old, {})
    assert root.matches_spec(new)


def test_sim_ports_are_unique_when_site_and_host_names_match(tmp_path: Path) -> None:
    table = "rtt_ms,server,w1,w2\nserver,0,10,20\nw1,10,0,30\nw2,20,30,0\n"
    paths = PathTable(load_network(tmp_path, table, "lan: {bandwidth: 1 Gbit/s, delay: 50 us}").network)
    ports = [paths.names[port] for port in paths.monitored_ports]
    assert len(set(ports)) == len(ports) == 2 * (3 + 4)
