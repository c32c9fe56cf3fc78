"""A queue that is small for its path is named if, and only if, enlarging it saves much time."""

from pathlib import Path

import pytest

from testbed.analysis.comparison import Comparison
from testbed.analysis.text.explanation import describe_bottleneck
from testbed.record.caveat import Caveat
from tests.sim.test_network_effects import run


def train(directory: Path, payload: str = "2 MB", step: str = "20 ms", **access: str) -> Comparison:
    """Train behind a short access link on a path of 100 Mbit/s and 152 ms."""
    links = [
        {"between": ["cloud", "isp"], "bandwidth": "1 Gbit/s", "rtt": "150 ms"},
        {"between": ["isp", "campus"], "bandwidth": "100 Mbit/s", "rtt": "2 ms", **access},
    ]
    sites = {"cloud": {"hosts": ["server"]}, "isp": {}, "campus": {"hosts": ["w1", "w2"]}}
    experiment = {
        "network": {"sites": sites, "links": links, "server": "server"},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.2, "payload": payload},
        "compute": {"step": step},
        "algorithms": ["fedavg"],
        "horizon": {"time": "10 min", "rounds": 3, "target": "99%"},
        "engine": "sim",
    }
    return run(experiment, directory)[1]


def list_warnings(comparison: Comparison) -> list[Caveat]:
    return [caveat for caveat in comparison.caveats if caveat.kind == "queue"]


@pytest.mark.slow
def test_advice_removes_the_warning_and_most_of_the_time(tmp_path: Path) -> None:
    small = train(tmp_path / "small", queue="30 kB")
    (warning,) = list_warnings(small)
    assert warning.subject == ("fedavg",)
    assert f"{30_000 / (100e6 / 8 * 0.152):.1%}" in warning.text and '"queue: 152 ms"' in warning.action
    assert describe_bottleneck(small, "fedavg", brief=True) == "queue of the campus\N{EN DASH}isp link"

    advised = train(tmp_path / "advised", queue="152 ms")
    assert list_warnings(advised) == [] and advised.bottlenecks["fedavg"].cause != "queue"
    assert advised.results.messages["arrived"].max() < small.results.messages["arrived"].max() / 2


@pytest.mark.exhaustive
@pytest.mark.parametrize(("payload", "step", "has_drops"), [("10 kB", "20 ms", False), ("500 kB", "10 s", True)])
def test_harmless_queue_is_not_named(tmp_path: Path, payload: str, step: str, has_drops: bool) -> None:
    comparison = train(tmp_path, payload, step, queue="30 kB")
    assert comparison.results.links["drops"].any() == has_drops
    assert list_warnings(comparison) == []


def test_default_queue_is_that_of_the_advice(tmp_path: Path) -> None:
    default, advised = train(tmp_path / "default"), train(tmp_path / "advised", queue="152 ms")
    assert list_warnings(default) == []
    assert list(default.results.messages["arrived"]) == list(advised.results.messages["arrived"])
