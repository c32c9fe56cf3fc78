"""Warnings about networks that differ from what their author probably meant."""

from pathlib import Path

import pytest

from testbed.analysis.text.environment import describe_network
from testbed.network.routes import compute_rtt
from testbed.paths import NETWORKS
from testbed.runner.loading import read_document
from testbed.spec.loader.ineffective_settings import check_keys
from testbed.spec.loader.network_checks import check_idle_links, check_networks
from testbed.spec.network.topology import load_topology, parse_topology
from testbed.spec.parsing.yaml_loader import Document

TRIANGLE = {
    "sites": {"a": {"hosts": ["server", "w1"]}, "b": {"hosts": ["w2"]}, "c": {"hosts": ["w3"]}},
    "links": [
        {"between": ["a", "b"], "bandwidth": "100 Mbit/s", "rtt": "130 ms"},
        {"between": ["b", "c"], "bandwidth": "100 Mbit/s", "rtt": "100 ms"},
        {"between": ["a", "c"], "bandwidth": "10 Mbit/s", "rtt": "240 ms", "loss": "0.5%"},
    ],
    "server": "server",
}
DETOUR = TRIANGLE | {"routes": "least-delay"}
DIRECT = TRIANGLE | {"routes": "fewest-links"}


def list_warnings(network: dict, **sections) -> list[str]:
    experiment = {
        "network": network,
        "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1},
        "compute": {"step": "40 ms"},
        "algorithms": ["fedavg"],
        "horizon": {"time": "10 s", "target": "80%"},
    }
    sweep = read_document(Document("x.yaml", experiment | sections), Path("x.yaml"))
    return [str(caveat) for caveat in [*check_networks(sweep), *check_keys(sweep)] if caveat.severity == "warning"]


@pytest.mark.parametrize("keys", [{}, {"forwarding": "sdn"}])
def test_direct_link_is_used_although_a_detour_is_shorter(keys: dict) -> None:
    assert list_warnings(TRIANGLE | keys) == []
    assert compute_rtt(parse_topology(TRIANGLE | keys, []).network, "server", "w3") == pytest.approx(0.240)
    assert compute_rtt(parse_topology(DETOUR | keys, []).network, "server", "w3") == pytest.approx(0.230)


def test_direct_link_is_used_in_both_directions() -> None:
    direct = {"between": ["a", "c"], "bandwidth": "100 Mbit/s", "delay": "90 ms", "backward": {"delay": "150 ms"}}
    network = parse_topology(TRIANGLE | {"links": [*TRIANGLE["links"][:2], direct]}, []).network
    assert compute_rtt(network, "server", "w3") == pytest.approx(0.240)


@pytest.mark.parametrize(("extra", "rtt"), [(["a z", "z b"], 0.006), (["x b"], 0.302)])
def test_slow_links_through_routers_are_used_only_if_they_are_direct(extra: list[str], rtt: float) -> None:
    links = [{"between": pair.split(), "bandwidth": "1 Gbit/s", "rtt": "2 ms"} for pair in ("a x", "x y", "y b")]
    links += [{"between": pair.split(), "bandwidth": "1 Mbit/s", "rtt": "300 ms"} for pair in extra]
    sites = {name: {} for link in links for name in link["between"]} | {"a": {"hosts": ["w1"]}, "b": {"hosts": ["w2"]}}
    assert compute_rtt(parse_topology({"sites": sites, "links": links}, []).network, "w1", "w2") == pytest.approx(rtt)


def test_routes_stay_if_no_link_is_bypassed() -> None:
    links = [*TRIANGLE["links"][:2], TRIANGLE["links"][2] | {"rtt": "200 ms"}]
    assert parse_topology(TRIANGLE | {"links": links}, []).network.routes == "least-delay"


@pytest.mark.parametrize(("routes", "severities"), [("least-delay", ["note"]), ("fewest-links", [])])
def test_chosen_routes_get_no_warning(routes: str, severities: list[str]) -> None:
    caveats = check_idle_links(parse_topology(TRIANGLE | {"routes": routes}, []))
    assert [caveat.severity for caveat in caveats] == severities


@pytest.mark.parametrize("path", sorted(NETWORKS.glob("*.yaml")), ids=lambda path: path.stem)
def test_built_in_networks_use_all_links(path: Path) -> None:
    assert not list(check_idle_links(load_topology(path)))


@pytest.mark.parametrize("name", ["aws10", "centres", "abilene"])
def test_links_of_sites_without_workers_get_a_note(name: str) -> None:
    (caveat,) = check_idle_links(parse_topology({"use": name, "workers": 2}, [NETWORKS]))
    assert caveat.severity == "note"


def test_captions_leave_out_idle_links() -> None:
    assert describe_network(parse_topology(DETOUR, []).network).endswith(
        "custom, with a bandwidth of 100 Mbit/s and a round-trip time to the server of 130\N{EN DASH}230 ms"
    )
    assert "loss of 0\N{EN DASH}0.5%" in describe_network(parse_topology(DIRECT, []).network)


@pytest.mark.parametrize(
    ("event", "keys", "algorithm", "alternative"),
    [
        ({"between": ["a", "c"], "cut": True}, {}, "fedavg", "c > b > a"),
        ({"between": ["a", "c"], "flap": "1 s"}, {}, "fedavg", "c > b > a"),
        ({"between": ["b", "c"], "cut": True}, {}, "allreduce", "b > a > c"),
        ({"between": ["b", "c"], "cut": True}, {}, "fedavg", ""),
        ({"site": "c", "cut": True}, {}, "allreduce", ""),
        ({"between": ["a", "c"], "cut": True}, {"forwarding": "sdn"}, "fedavg", ""),
    ],
)
def test_cut_with_an_alternative_suggests_sdn(event: dict, keys: dict, algorithm: str, alternative: str) -> None:
    warnings = list_warnings(DIRECT | keys | {"events": [{"at": "1 s", **event}]}, algorithms=[algorithm])
    assert len(warnings) == bool(alternative)
    assert all(f'{alternative} is intact; "forwarding: sdn"' in warning for warning in warnings)


@pytest.mark.parametrize(("rate", "warns"), [(1, False), (25, True), (100, False)])
def test_event_that_raises_the_slow_direction(rate: int, warns: bool) -> None:
    link = {"bandwidth": "50 Mbit/s", "rtt": "30 ms", "up": {"bandwidth": "2 Mbit/s"}}
    events = [{"at": "1 s", "site": "hub", "bandwidth": f"{rate} Mbit/s"}]
    warnings = list_warnings({"preset": "star", "workers": 2, "links": link, "events": events})
    assert len(warnings) == warns
    assert all("from 2 Mbit/s to 25 Mbit/s" in warning and '"slowdown"' in warning for warning in warnings)


def test_batch_size_that_costs_no_time() -> None:
    assert not list_warnings(DIRECT, matrix={"workload.batch_size": [8, 128]})
    matrix = {"size": {"small": {"workload.batch_size": 8}, "large": {"workload.batch_size": 128}}}
    (warning,) = list_warnings(DIRECT, matrix=matrix)
    assert '"step: {base: 0 ms, sample: 5 ms}"' in warning
    assert not list_warnings(DIRECT, matrix=matrix, compute={"step": {"base": "0 ms", "sample": "5 ms"}})


def make_star(*links: dict, **keys) -> dict:
    return {"preset": "star", "links": [{"rtt": "20 ms", **link} for link in links], **keys}


SLOW, FAST = {"bandwidth": "2 Mbit/s"}, {"bandwidth": "5 Mbit/s"}
SWEEP = {"network.bandwidth": ["4 Mbit/s", "5 Mbit/s"]}


@pytest.mark.parametrize("links", [(SLOW, FAST), (SLOW, {}), (FAST | {"up": SLOW}, FAST)])
def test_bandwidth_names_a_value_that_it_replaces(links: tuple[dict, ...]) -> None:
    (warning,) = list_warnings(make_star(*links, bandwidth="5 Mbit/s"))
    assert "replaces the 2 Mbit/s from" in warning and "site1" in warning and '"slowdown"' in warning


@pytest.mark.parametrize("links", [(SLOW, SLOW), ({}, {}), (FAST, {})])
def test_bandwidth_that_erases_no_difference_is_silent(links: tuple[dict, ...]) -> None:
    assert list_warnings(make_star(*links, bandwidth="5 Mbit/s", slowdown=2)) == []


def test_sweep_may_equalise_only_similar_symmetric_links() -> None:
    assert list_warnings(make_star(SLOW, FAST), matrix=SWEEP) == []
    for links in ((SLOW, {"bandwidth": "50 Mbit/s"}), (FAST | {"up": SLOW}, FAST), (SLOW, {})):
        (warning,) = list_warnings(make_star(*links), matrix=SWEEP)
        assert "replaces the 2 Mbit/s" in warning


@pytest.mark.parametrize("name", ["aws4", "aws10", "star"])
def test_loss_applies_to_all_links(name: str) -> None:
    network = parse_topology({"use": name, "loss": "1%"}, [NETWORKS]).network
    assert {channel.loss for link in network.links for channel in link.ports.values()} == {0.01}
    assert not any(site.lan.loss for site in network.sites)


def test_loss_names_a_value_that_it_replaces() -> None:
    (warning,) = list_warnings(DIRECT | {"loss": "0.1%"})
    assert "replaces the 0.5% from a to c" in warning


def test_trace_replaces_swept_bandwidth(tmp_path: Path) -> None:
    (tmp_path / "up.csv").write_text("time_s,up_mbps\n0,1\n5,2\n10,\n")
    trace = {"trace": str(tmp_path / "up.csv"), "site": "site1", "columns": {"up": "up_mbps"}}
    network = make_star(FAST, FAST, events=[trace])
    (warning,) = list_warnings(network, matrix=SWEEP)
    assert "A trace replaces the swept bandwidth from site1 to hub;" in warning
    assert list_warnings(network, matrix={"network.links[1].bandwidth": ["1 Mbit/s", "2 Mbit/s"]}) == []


def test_former_server_is_named_if_it_trains() -> None:
    sites = {"a": {"hosts": ["ps"]}, "b": {"hosts": ["w1", "w2"]}}
    network = {"sites": sites, "links": TRIANGLE["links"][:1], "server": "ps"}
    for warnings in (
        list_warnings(network | {"server": "b"}),
        list_warnings(network, matrix={"network.server": ["a", "b"]}),
    ):
        assert [text.split()[0] for text in warnings] == ["ps"] and "relax.server" in warnings[0]
    assert not any("trains" in text for text in list_warnings(network, matrix={"relax.server": ["a", "b"]}))
    assert list_warnings(network | {"workers": ["w1", "w2"]}, matrix={"network.server": ["a", "b"]}) == []
