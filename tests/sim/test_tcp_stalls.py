"""A stalled TCP connection is named, and a transfer that is slow for another reason is not."""

from pathlib import Path

import pytest
import yaml

from testbed.analysis.comparison import Comparison
from testbed.analysis.text.explanation import describe_bottleneck
from tests.sim.test_network_effects import run

STALLING = """
fair: false
network:
  sites:
    a: {hosts: [server, w1], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
    b: {hosts: [w2, w3], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
    c: {hosts: [w4], lan: {bandwidth: 10 Gbit/s, delay: 50 us}}
  links:
    - {between: [a, b], bandwidth: 2 Gbit/s, rtt: 36 ms}
    - {between: [a, c], bandwidth: 2 Gbit/s, rtt: 50 ms}
    - {between: [b, c], bandwidth: 2 Gbit/s, rtt: 60 ms}
  server: server
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1, payload: 200 MB}
compute: {step: 300 ms, jitter: {lognormal: 0.1}}
algorithms: [ssgd]
seeds: [3]
horizon: {time: 90 s, evaluate_every: 1 s, target: 50%, until_target: true}
engine: sim
"""
ORDINARY = """
network:
  sites: {a: {hosts: [server, w1]}, b: {hosts: [w2, w3, w4]}}
  links: [{between: [a, b], bandwidth: 100 Mbit/s, rtt: 20 ms}]
  server: server
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1, payload: 6 MB}
compute: {step: 100 ms, jitter: {lognormal: 0.1}}
algorithms: [ssgd, adpsgd, allreduce]
horizon: {time: 30 s, evaluate_every: 1 s, target: 50%, until_target: true}
engine: sim
"""
LINK = yaml.safe_load(ORDINARY)["network"]["links"][0]
DISTURBANCES = {
    "loss": {"links": [LINK | {"loss": "0.5%"}]},
    "cross traffic": {"traffic": [{"between": ["w2", "w1"], "bandwidth": "90 Mbit/s", "on": "5 s", "off": "2 s"}]},
    "link change": {"events": [{"at": "2 s", "between": ["a", "b"], "slowdown": 10, "duration": "8 s"}]},
}
LIMITS = {
    "shared link": {},
    "bursts of loss": {"events": [{"bursts": "4 s", "duration": "1 s", "loss": "20%"}]},
    "slow start": {"links": [LINK | {"bandwidth": "10 Gbit/s", "rtt": "200 ms"}]},
    "socket buffers": {"tcp": {"buffer": "100 kB"}},
    "limit per connection": {"links": [LINK | {"connection_bandwidth": "10 Mbit/s"}]},
    "slow LAN": {
        "sites": {"a": {"hosts": ["server"], "lan": {"bandwidth": "30 Mbit/s"}}, "b": {"hosts": ["w1", "w2"]}}
    },
}


def list_warnings(comparison: Comparison) -> list:
    return [caveat for caveat in comparison.caveats if caveat.kind in ("tcp stall", "analysis")]


@pytest.mark.slow
def test_stall_is_named_and_the_advice_saves_its_time(tmp_path: Path) -> None:
    experiment = yaml.safe_load(STALLING)
    _, stalled = run(experiment, tmp_path / "stalled")
    (warning,) = list_warnings(stalled)
    assert warning.subject == ("ssgd",)
    assert "seed 3" in warning.text and "from w3 to server" in warning.text and "relax.queues=4" in warning.action
    assert describe_bottleneck(stalled, "ssgd", brief=True).startswith("stalled TCP")
    assert not any("usually within" in caveat.text for caveat in stalled.caveats)

    _, advised = run(experiment | {"relax": {"queues": 4}}, tmp_path / "advised")
    assert list_warnings(advised) == []
    saved = 1 - advised.ranking["ssgd"].time.value / stalled.ranking["ssgd"].time.value
    assert 0.75 * saved < stalled.tcp_stalls["ssgd"][0].fraction <= saved


@pytest.mark.exhaustive
def test_stall_that_a_straggler_hides_is_not_named(tmp_path: Path) -> None:
    experiment = yaml.safe_load(STALLING)
    experiment["compute"]["slowdown"] = {"w1": 28}
    _, comparison = run(experiment, tmp_path)
    messages = comparison.results.messages
    assert (messages["arrived"] - messages["sent"]).max() > 2 * 1.6  # the link carries both models in 1.6 s
    assert list_warnings(comparison) == []


@pytest.mark.exhaustive
def test_change_of_another_link_hides_no_stall(tmp_path: Path) -> None:
    experiment = yaml.safe_load(STALLING)
    experiment["network"]["events"] = [{"at": "1 s", "between": ["b", "c"], "slowdown": 2}]
    assert list(run(experiment, tmp_path)[1].tcp_stalls) == ["ssgd"]


@pytest.mark.parametrize(
    "name", [*DISTURBANCES, *(pytest.param(name, marks=pytest.mark.exhaustive) for name in LIMITS)]
)
@pytest.mark.slow
def test_ordinary_run_has_no_stall(tmp_path: Path, name: str) -> None:
    experiment = yaml.safe_load(ORDINARY)
    experiment["network"] |= (DISTURBANCES | LIMITS)[name]
    assert list_warnings(run(experiment, tmp_path)[1]) == []


@pytest.mark.exhaustive
def test_paused_host_is_no_stall(tmp_path: Path) -> None:
    failures = {"w2": {"at": "0.5 s", "duration": "6 s", "kind": "pause"}}
    assert list_warnings(run(yaml.safe_load(ORDINARY) | {"failures": failures}, tmp_path)[1]) == []
