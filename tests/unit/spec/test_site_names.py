"""Sites are called as their files call them; what files of version 0.1.0 called them still finds them."""

import re
import unicodedata
from pathlib import Path

import pytest

from testbed.engines.sim.paths import Paths
from testbed.network.backbone import by_rank
from testbed.network.model import Network, Tcp
from testbed.network.planner import plan
from testbed.network.routes import round_trip
from testbed.record.run_dir import RunFolder
from testbed.spec.importers.site_names import former_names, numbered, other_names
from testbed.spec.network.topology import Topology, load_topology
from testbed.spec.parsing.diagnostics import SpecError
from tests.support.result_factory import run_spec

REGIONS = """a,b,rtt_ms
ap-southeast-1,ap-southeast-2,92
ap-southeast-1,ap-south-2,35
ap-southeast-2,ap-south-2,150
"""
CITIES = "a,b,rtt_ms\nNew York,São Paulo,120\nNew York,上海,230\nSão Paulo,上海,340\n"


def drawn(folder: Path, table: str, more: str) -> Topology:
    (folder / "places.csv").write_text(table, encoding="utf-8")
    (folder / "net.yaml").write_text(f"matrix: places.csv\nrate: 10 Mbit/s\n{more}\n", encoding="utf-8")
    return load_topology(folder / "net.yaml")


def site_of(network: Network, host: str) -> str:
    return network.site_of(host).name


def test_hosts_are_at_the_sites_that_the_file_names(tmp_path: Path) -> None:
    more = "workers: {ap-southeast-1: 1, ap-southeast-2: 1, ap-south-2: 1}\nserver: ap-south-2"
    network = drawn(tmp_path, REGIONS, more).network
    assert {site_of(network, host) for host in ("server", "w3")} == {"ap-south-2"}
    assert [round_trip(network, "server", host) for host in ("w1", "w2")] == pytest.approx([0.035, 0.150])


def test_names_of_any_script_are_used_as_they_are(tmp_path: Path) -> None:
    events = "events: [{at: 1 s, between: [上海, New York], slow: 2}, {at: 2 s, site: São Paulo, cut: true}]"
    found = drawn(tmp_path, CITIES, f"workers: {{上海: 1, São Paulo: 1}}\nserver: New York\n{events}")
    assert [site_of(found.network, host) for host in ("w1", "w2", "server")] == ["上海", "São Paulo", "New York"]
    assert found.events[0].links == (("New York", "上海"),)
    assert {frozenset(pair) for pair in found.events[1].links} == {
        frozenset(("New York", "São Paulo")), frozenset(("São Paulo", "上海"))
    }  # fmt: skip


def test_what_nobody_sees_is_no_part_of_a_name(tmp_path: Path) -> None:
    """Macs write a letter and its accent apart; web pages leave spaces that do not break, and marks of direction."""
    table = unicodedata.normalize("NFD", CITIES).replace("New York,上海", "New\u00a0York ,\u200e上海")
    found = drawn(tmp_path, table, "server: São Paulo")
    assert site_of(found.network, "server") == "São Paulo"
    assert [site.name for site in found.network.sites] == ["New York", "São Paulo", "上海"]


WORDS = ["New York", "N_Virginia", "São Paulo", "Washington DC", "Washington, D.C.", "server", "w1", "3", "???"]
FORMER = ["new-york", "n-virginia", "sao-paulo", "washington", "washingt-2", "server-2", "w1-2", "site3", "site"]


def test_former_names_find_their_sites() -> None:
    assert former_names(WORDS) == tuple(FORMER)
    others = other_names(WORDS, WORDS)
    assert [others[word] for word in FORMER] == WORDS
    assert "washington" not in other_names([*WORDS, "Washington"], [*WORDS, "Washington"])  # nobody knows which of two


def test_a_former_name_that_reads_like_another_region_finds_none(tmp_path: Path) -> None:
    assert site_of(drawn(tmp_path, REGIONS, "server: ap-southea").network, "server") == "ap-southeast-1"
    two = "a,b,rtt_ms\nap-southeast-1,ap-southeast-2,92\n"
    with pytest.raises(SpecError, match=r'server: "ap-south-2" is not a site .* mean "ap-southeast-2"'):
        drawn(tmp_path, two, "server: ap-south-2")


def test_a_file_may_name_sites_of_topohub_in_both_ways(tmp_path: Path) -> None:
    text = "topohub: topozoo/Abilene\nrate: 1 Gbit/s\nworkers: {new-york: 1, Chicago: 1}\nserver: los-angele\n"
    more = "events: [{at: 1 s, between: [washington, New York], slow: 2}]\nplaces: {seattle: [1, 2]}\n"
    (tmp_path / "net.yaml").write_text(text + more)
    found = load_topology(tmp_path / "net.yaml")
    assert [site_of(found.network, host) for host in ("w1", "w2", "server")] == ["New York", "Chicago", "Los Angeles"]
    assert found.events[0].links == (("New York", "Washington DC"),)
    assert found.places["Seattle"] == (1, 2)
    assert list(found.former) == ["new-york", "washington", "los-angele", "kansas-cit", "indianapol"]


def test_places_that_are_called_alike_are_numbered() -> None:
    assert numbered(["Palma", "Valencia", "Valencia", "Valencia 1"]) == (
        "Palma", "Valencia 2", "Valencia 3", "Valencia 1"
    )  # fmt: skip


def test_hosts_are_at_sites_of_their_own_name(tmp_path: Path) -> None:
    table = "rtt_ms,server,w2,w1\nserver,0,20,10\nw2,20,0,30\nw1,10,30,0\n"
    network = drawn(tmp_path, table, "workers: 2").network
    assert [site_of(network, host) for host in ("w1", "w2", "server")] == ["w1", "w2", "server"]
    assert by_rank(("w2", "paris")) == ("w2", "paris")


@pytest.mark.parametrize(("name", "fault"), [("a>b", '"a>b" cannot name a site'), ("x" * 101, "has 101 characters")])
def test_a_name_that_no_site_can_have(tmp_path: Path, name: str, fault: str) -> None:
    with pytest.raises(SpecError, match=fault):
        drawn(tmp_path, f"a,b,rtt_ms\nparis,{name},1\n", "")


def test_the_kernel_sees_short_latin_names_and_records_whole_ones(tmp_path: Path) -> None:
    wired = plan(drawn(tmp_path, CITIES, "lan: {rate: 1 Gbit/s, delay: 50 us}").network, Tcp())
    interfaces = [end.interface for wire in wired.wires for end in (wire.a, wire.b)]
    assert len(set(interfaces)) == len(interfaces) == 2 * (4 + 3)
    assert all(re.fullmatch(r"[\w.-]{1,15}", name, re.ASCII) for name in interfaces)
    assert [router.name for router in wired.routers] == ["r_New_York", "r_Sao_Paulo", "r_site3"]
    assert {"New York>上海", "上海>New York", "São Paulo>上海", "w3>r_上海", "r_New_York>w1"} < {
        p.name for p in wired.ports
    }


def test_finished_runs_stay_though_their_sites_have_other_names_now(tmp_path: Path) -> None:
    tables = CITIES.replace("New York", "new-york"), CITIES
    then, now = (run_spec("ssgd", 1, network=drawn(tmp_path, table, "").network) for table in tables)
    folder = RunFolder.of(tmp_path, then)
    folder.begin(then, {})
    assert folder.same_spec(now)


def test_ports_of_the_sim_engine_differ_where_sites_are_called_as_hosts(tmp_path: Path) -> None:
    table = "rtt_ms,server,w1,w2\nserver,0,10,20\nw1,10,0,30\nw2,20,30,0\n"
    ports = Paths(drawn(tmp_path, table, "lan: {rate: 1 Gbit/s, delay: 50 us}").network).names
    assert len(set(ports)) == len(ports) == 2 * (3 + 4)
