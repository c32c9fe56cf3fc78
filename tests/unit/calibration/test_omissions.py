"""What a simulated run is told to have left out: by its record, and by its network where there is no record."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.measures.sim_caveats import truth_in_words, without_effect
from testbed.calibration.unsupported import asked_for, left_out
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Network, Tcp
from testbed.network.presets import ring, star
from testbed.record import load_results
from testbed.spec.run import FlowModel, RunSpec
from tests.support.result_factory import MadeUp, run_spec

PLAIN = Channel(10e6, 0.01)


def with_link(**settings: object) -> RunSpec:
    """A run over two links of which one direction of the second has these settings."""
    return run_spec("ssgd", 1, network=star([(PLAIN, PLAIN), (PLAIN, replace(PLAIN, **settings))]))  # type: ignore[arg-type]


def with_event(network: Network, kind: str = "moment", **numbers: float) -> RunSpec:
    ends = (network.links[0].a, network.links[0].b)
    return replace(run_spec("ssgd", 1, network=network), events=(Event(kind, (ends,), numbers),))


def test_a_plain_network_asks_for_nothing_that_could_be_left_out() -> None:
    assert asked_for(with_link()) == []
    assert asked_for(with_event(with_link().network, at=5.0, slow=20.0, delay=0.1)) == []


@pytest.mark.parametrize(
    ("settings", "found"),
    [({"loss": 0.01}, "loss"), ({"jitter": 0.001}, "jitter"), ({"discipline": "red"}, "red"),
     ({"discipline": "fq_codel"}, "fq_codel")],
)  # fmt: skip
def test_one_direction_of_one_link_is_enough(settings: dict[str, object], found: str) -> None:
    assert asked_for(with_link(**settings)) == [found]


def test_losses_may_come_with_an_event() -> None:
    network = with_link().network
    assert asked_for(with_event(network, "bursts", every=60.0, last=2.0, loss=0.2)) == ["loss"]
    assert asked_for(with_event(network, at=5.0, loss=0.01)) == ["loss"]
    assert asked_for(with_event(network, at=120.0, loss=0.01)) == []  # when the run is over
    assert asked_for(with_event(network, at=5.0, loss=1.0)) == []  # a cut, at which the model stands still


def test_switches_find_a_way_round_a_cut_link_only_where_there_is_one() -> None:
    round_about, dead_end = ring(4, Channel(), (PLAIN, PLAIN)), star([(PLAIN, PLAIN)] * 3)
    for numbers in ({"at": 5.0, "loss": 1.0}, {"at": 5.0, "flap": 1.0}):
        assert asked_for(with_event(replace(round_about, forwarding="sdn"), **numbers)) == ["ways round a cut link"]
        assert asked_for(with_event(round_about, **numbers)) == []
        assert asked_for(with_event(replace(dead_end, forwarding="sdn"), **numbers)) == []


def test_without_tcps_windows_everything_is_left_out() -> None:
    run = replace(with_link(loss=0.01, jitter=0.001), sim=FlowModel(slow_start=False), tcp=Tcp(buffer=100_000))
    assert left_out(run) == asked_for(run) == ["loss", "jitter", "tcp buffer"]


def test_losses_are_modelled_but_for_what_bbr_makes_of_them() -> None:
    run = with_link(loss=0.01, jitter=0.001)
    assert left_out(run) == ["jitter"]
    assert left_out(replace(run, tcp=Tcp("bbr"))) == ["what losses do to bbr", "jitter"]


def test_results_tell_what_their_own_model_left_out(tmp_path: Path) -> None:
    """Without a record of it, which older results have none of, that is all of it."""
    run = replace(with_link(loss=0.01, jitter=0.001), engine="sim")
    folder = MadeUp("ssgd", 1, [(10.0, 0.5)], engine="sim").write(tmp_path, run.network)
    assert without_effect(run, folder.path) == ["loss", "jitter"]
    assert truth_in_words(load_results(tmp_path, "demo")).endswith("; the model leaves out: loss, jitter")
    (folder.path / "env.json").write_text(json.dumps({"left_out": ["jitter"]}))
    assert without_effect(run, folder.path) == ["jitter"]
    assert without_effect(replace(run, engine="virtual"), folder.path) == []
    (folder.path / "env.json").write_text(json.dumps({"left_out": []}))
    assert "leaves out" not in truth_in_words(load_results(tmp_path, "demo"))
