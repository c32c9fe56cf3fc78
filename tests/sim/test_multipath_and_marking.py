"""Tests of the keys `ecmp` and `ecn` that need no guest: tables, simulated paths, warnings and errors."""

import json
from collections import Counter
from functools import partial
from pathlib import Path

import pytest
from pydantic import ValidationError

from testbed.analysis.checks.network import find_hashed_routes, find_tied_routes
from testbed.engines.sim.simulate import simulate
from testbed.network.ecmp import MAX_TABLE_SIZE, build_next_hop_tables
from testbed.network.gso import get_gso_max_segs
from testbed.network.model import Network
from testbed.network.scaling import scale_network
from testbed.network.sysctl import compute_max_bdp
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_document
from testbed.spec.loader.network_checks import check_idle_links
from testbed.spec.loader.sweep import Sweep
from testbed.spec.network.topology import parse_topology
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise, serialise
from testbed.spec.sim_limits import list_unsupported
from testbed.workload.objective import Objective
from tests.support.multipath import DIAMOND, FAT_TREE, make_section, make_topology
from tests.support.planned_warnings import list_settings_warnings


def make_sweep(network: dict, **keys: object) -> Sweep:
    content = {
        "engine": "sim",
        "network": network | {"server": network["sites"]["a"]["hosts"][0]},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1, "payload": "4 MB"},
        "compute": {"step": "1 ms"},
        "algorithms": ["ssgd"],
        "horizon": {"time": "20 s", "evaluate_every": "20 s", "target": "99%", "rounds": 1},
    }
    return read_document(Document("x.yaml", content | keys), Path("x.yaml"))


def make_run(network: dict, **keys: object) -> RunSpec:
    return make_sweep(network, **keys).runs[0]


def count_wan_bytes(run: RunSpec) -> dict[str, int]:
    result = simulate(run, partial(make_algorithm, run.algorithm), Objective.from_run(run), lambda snapshot: None)
    return {row["port"]: row["bytes"] for row in result.rows["links"]}


def follow_hashes(network: Network, num_hashes: int) -> Counter[tuple[str, ...]]:
    """Count the paths from a to b of evenly spaced hashes, with the hash-threshold method of RFC 2992."""
    tables = build_next_hop_tables(network, "b")
    assert max(map(len, tables.values())) <= MAX_TABLE_SIZE
    paths = Counter()
    for value in range(num_hashes):
        path = ["a"]
        while path[-1] != "b":
            table = tables[path[-1]]
            path.append(table[value * len(table) // num_hashes])
        paths[tuple(path)] += 1
    return paths


def test_tables_avoid_polarisation() -> None:
    assert list(follow_hashes(make_topology(FAT_TREE, ecmp=True).network, 400).values()) == [100] * 4


def test_tables_of_many_stages_stay_small_and_balanced() -> None:
    joints = ["a", *(f"j{stage}" for stage in range(11)), "b"]
    pairs = tuple(f"{joints[i + end]} {side}{i}" for i in range(12) for side in "xy" for end in (0, 1))
    paths = follow_hashes(make_topology(pairs, ecmp=True).network, 1024)
    load = Counter(site for path in paths.elements() for site in path)
    assert {load[f"{side}{stage}"] for stage in range(12) for side in "xy"} == {512}


def test_paths_are_equal_despite_rounding_and_a_longer_one_is_unused() -> None:
    delays = {"a x": "100 ms", "x b": "200 ms", "a y": "150 ms", "y b": "150 ms", "a z": "1 ms", "z b": "299.001 ms"}
    network = make_topology(tuple(delays), {pair: {"delay": text} for pair, text in delays.items()}, ecmp=True).network
    assert build_next_hop_tables(network, "b")["a"] == ["x", "y"]


def test_hosts_are_sized_for_every_path() -> None:
    fast = {"bandwidth": "1 Gbit/s", "loss": "1%"}
    network = make_topology(DIAMOND, {"a y": fast, "y b": fast}, ecmp=True).network
    assert compute_max_bdp(network, ()) == pytest.approx(1e9 * 0.004 / 8)
    assert get_gso_max_segs(network, ()) == 1


def test_matrix_keeps_the_sites_of_all_equal_paths(tmp_path: Path) -> None:
    rows = [f"{pair.replace(' ', ',')},10" for pair in DIAMOND]
    (tmp_path / "m.csv").write_text("\n".join(["source,target,rtt_ms", *rows]))
    section = {"matrix": "m.csv", "bandwidth": "1 Gbit/s", "workers": {"a": 1, "b": 1}, "ecmp": True}
    assert len(parse_topology(section, [], tmp_path).network.links) == 4


@pytest.mark.parametrize(("streams", "num_cores"), [(1, 1), (32, 4)])
def test_simulated_connections_take_one_path_each(streams: int, num_cores: int) -> None:
    sent = count_wan_bytes(make_run(make_section(FAT_TREE, ecmp=True, tcp={"streams": streams})))
    uploads = [sent[port] for port in ("c1>u1", "c2>u1", "c3>u2", "c4>u2")]
    assert sum(size > 250_000 for size in uploads) == num_cores  # the ACKs of 4 MB are less


def test_simulated_paths_depend_on_the_seed_but_not_on_names_or_order() -> None:
    section = make_section(FAT_TREE, ecmp=True, tcp={"streams": 4})
    other = json.loads(json.dumps(section).replace("h2", "client"))
    other["links"].reverse()
    sent = count_wan_bytes(make_run(section))
    assert count_wan_bytes(make_run(other)) == pytest.approx(sent, abs=200_000)  # a stream has 1 MB
    assert count_wan_bytes(make_run(section, seeds=[2])) != pytest.approx(sent, abs=200_000)


def test_idle_equal_paths_get_a_warning() -> None:
    (caveat,) = check_idle_links(make_topology(FAT_TREE))
    assert caveat.severity == "warning"
    assert caveat.text.startswith("No route uses 8 links") and 'set "ecmp: true"' in caveat.action
    assert not list(check_idle_links(make_topology(FAT_TREE, ecmp=True)))
    assert not list(find_tied_routes(make_topology(FAT_TREE, ecmp=True).network))


def test_ties_get_a_note_if_every_link_is_on_a_route() -> None:
    ring = parse_topology({"preset": "ring", "workers": 4, "link": {"bandwidth": "1 Gbit/s", "rtt": "2 ms"}}, [])
    assert [caveat.severity for caveat in find_tied_routes(ring.network)] == ["note"]


@pytest.mark.parametrize(("seeds", "severity"), [([1], "warning"), ([1, 2], "note")])
def test_one_draw_of_paths_gets_a_warning(seeds: list[int], severity: str) -> None:
    runs = [make_run(make_section(DIAMOND, ecmp=True), seeds=[seed]) for seed in seeds]
    assert [caveat.severity for caveat in find_hashed_routes(runs)] == [severity]


@pytest.mark.parametrize(("model", "ignored"), [("packet", {"ecn", "dctcp"}), ("flow", {"ecn", "dctcp", "ecmp"})])
def test_models_name_what_they_lack(model: str, ignored: set[str]) -> None:
    sweep = make_sweep(make_section(DIAMOND, ecmp=True, ecn="10 kB", tcp={"congestion": "dctcp"}), sim={"model": model})
    run = sweep.runs[0]
    assert set(list_unsupported(run)) - {"packets"} == ignored
    warnings = " ".join(list_settings_warnings(sweep)).lower()
    assert all(key in warnings for key in ignored)
    reno = make_run(make_section(DIAMOND, ecmp=True, tcp={"congestion": "reno"}), sim={"model": model})
    assert count_wan_bytes(run) == count_wan_bytes(reno)


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"ecmp": True}, "ECMP has no effect"),
        ({"tcp": {"congestion": "dctcp"}}, "DCTCP behaves like Reno"),
        ({"ecn": "10 kB", "tcp": {"congestion": "bbr"}}, "BBR ignores ECN marks"),
        ({"ecn": "100 kB"}, "ECN has no effect on a>b"),
    ],
)
def test_ineffective_keys_warn(keys: dict, message: str) -> None:
    (warning,) = list_settings_warnings(make_sweep(make_section(("a b",), **keys), engine="virtual"))
    assert warning.startswith(message)


@pytest.mark.parametrize(
    ("link", "keys", "message"),
    [
        ({"ecn": True}, {}, "a FIFO needs the queue length"),
        ({"ecn": "10 kB", "qdisc": "red"}, {}, "red decides when to mark"),
        ({"ecn": "100 B"}, {}, "must be from 1514 B"),
        ({"queue": "10 kB"}, {"ecn": "10 kB"}, "never reaches this threshold"),
        ({"ecn": False}, {"ecn": "10 kB"}, "no link would mark"),
        ({}, {"ecmp": True, "forwarding": "sdn"}, "chooses its own paths"),
    ],
)
def test_invalid_keys(link: dict, keys: dict, message: str) -> None:
    with pytest.raises(ValidationError, match=message):
        make_topology(("a b",), {"a b": link}, **keys)


def test_ecn_is_inherited_scaled_and_stored_only_if_set() -> None:
    overrides = {"a x": {"ecn": "5 kB", "forward": {"ecn": False}}, "a y": {"qdisc": "red"}, "x b": {"ecn": "8 kB"}}
    network = make_topology(DIAMOND, overrides, ecn="20 kB", ecmp=True).network
    marking = [(link.forward.ecn, link.forward.ecn_threshold) for link in scale_network(network, 0.5).links]
    assert marking == [(False, None), (True, None), (True, 4000), (True, 10_000)]
    assert deserialise(Network, serialise(network)) == network
    plain = str(serialise(make_topology(DIAMOND).network))
    assert "ecn" not in plain and "ecmp" not in plain
