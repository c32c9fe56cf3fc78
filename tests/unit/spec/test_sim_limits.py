"""Tests of the detection and reporting of settings that the sim engine ignores."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.checks.simulation import format_ignored_settings, format_sim_caveat, read_ignored_settings
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Network, Tcp
from testbed.network.presets import ring, star
from testbed.record import load_results
from testbed.spec.run import FlowModel, RunSpec
from testbed.spec.sim_limits import list_packet_level_settings, list_unsupported
from tests.support.result_factory import FakeRun, make_run_spec

PLAIN = Channel(10e6, 0.01)


def with_link(**settings: object) -> RunSpec:
    """Build a two-link run with `settings` applied to one direction of the second link."""
    return make_run_spec("ssgd", 1, network=star([(PLAIN, PLAIN), (PLAIN, replace(PLAIN, **settings))]))  # type: ignore[arg-type]


def with_event(network: Network, kind: str = "moment", **params: float) -> RunSpec:
    pair = (network.links[0].a, network.links[0].b)
    return replace(make_run_spec("ssgd", 1, network=network), events=(Event(kind, (pair,), params),))


def test_plain_network_is_fully_supported() -> None:
    assert list_packet_level_settings(with_link()) == []
    assert list_packet_level_settings(with_event(with_link().network, at=5.0, slow=20.0, delay=0.1)) == []


@pytest.mark.parametrize(
    ("settings", "expected"),
    [({"loss": 0.01}, "loss"), ({"jitter": 0.001}, "jitter"), ({"qdisc": "red"}, "red"),
     ({"qdisc": "fq_codel"}, "fq_codel")],
)  # fmt: skip
def test_detects_setting_on_single_channel(settings: dict[str, object], expected: str) -> None:
    assert list_packet_level_settings(with_link(**settings)) == [expected]


def test_detects_loss_in_events() -> None:
    network = with_link().network
    assert list_packet_level_settings(with_event(network, "bursts", every=60.0, last=2.0, loss=0.2)) == ["loss"]
    assert list_packet_level_settings(with_event(network, at=5.0, loss=0.01)) == ["loss"]
    assert list_packet_level_settings(with_event(network, at=120.0, loss=0.01)) == []  # after the horizon
    assert list_packet_level_settings(with_event(network, at=5.0, loss=1.0)) == []  # link failures are modelled


def test_sdn_rerouting_requires_alternative_path() -> None:
    ring_net, star_net = ring(4, Channel(), (PLAIN, PLAIN)), star([(PLAIN, PLAIN)] * 3)
    for params in ({"at": 5.0, "loss": 1.0}, {"at": 5.0, "flap": 1.0}):
        assert list_packet_level_settings(with_event(replace(ring_net, forwarding="sdn"), **params)) == [
            "ways round a cut link"
        ]
        assert list_packet_level_settings(with_event(ring_net, **params)) == []
        assert list_packet_level_settings(with_event(replace(star_net, forwarding="sdn"), **params)) == []


def test_only_the_window_is_supported_without_slow_start() -> None:
    run = replace(with_link(loss=0.01, jitter=0.001), sim=FlowModel(slow_start=False), tcp=Tcp(buffer=100_000))
    assert list_unsupported(run) == ["loss", "jitter"]
    assert list_packet_level_settings(run) == ["loss", "jitter", "tcp buffer"]


def test_loss_is_supported_except_with_bbr() -> None:
    run = with_link(loss=0.01, jitter=0.001)
    assert list_unsupported(run) == ["jitter"]
    assert list_unsupported(replace(run, tcp=Tcp("bbr"))) == ["what losses do to bbr", "jitter", "packets"]


@pytest.mark.parametrize(
    ("model", "payload", "expected"),
    [("auto", 10**9, []), ("auto", 10**9 + 1, []), ("packet", 10**10, []),
     ("flow", None, ["packets"])],
)  # fmt: skip
def test_reports_use_of_the_flow_model(model: str, payload: int | None, expected: list[str]) -> None:
    run = replace(with_link(), sim=FlowModel(model=model), tcp=Tcp(buffer=100_000))
    assert list_unsupported(replace(run, workload=replace(run.workload, payload=payload))) == expected


def test_large_payload_without_a_buffer_limit_uses_the_flow_model() -> None:
    run = with_link()
    assert list_unsupported(replace(run, workload=replace(run.workload, payload=10**9 + 1))) == ["packets"]


def test_results_report_stored_unsupported_settings(tmp_path: Path) -> None:
    """Older results have no stored list, so all packet-level settings are assumed to be ignored."""
    run = replace(with_link(loss=0.01, jitter=0.001), engine="sim")
    run_dir = FakeRun("ssgd", 1, [(10.0, 0.5)], engine="sim").write(tmp_path, run.network)
    assert read_ignored_settings(run, run_dir.path) == ["loss", "jitter"]
    assert format_sim_caveat(load_results(tmp_path, "demo")).endswith("; not simulated: loss, jitter")
    (run_dir.path / "env.json").write_text(json.dumps({"left_out": ["jitter"]}))
    assert read_ignored_settings(run, run_dir.path) == ["jitter"]
    assert read_ignored_settings(replace(run, engine="virtual"), run_dir.path) == []
    (run_dir.path / "env.json").write_text(json.dumps({"left_out": []}))
    assert "not simulated" not in format_sim_caveat(load_results(tmp_path, "demo"))


def test_displays_stored_labels_by_display_name() -> None:
    note = format_ignored_settings(["what losses do to bbr", "jitter", "ways round a cut link"])
    assert note == "not simulated: BBR loss response, jitter, rerouting after link failure"
