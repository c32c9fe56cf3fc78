"""Tests for the Host check and the comparison page of `testbed serve`."""

import re
from contextlib import nullcontext
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from urllib.request import urlopen

import pytest

from testbed.commands import serve
from testbed.runner.loading import read_experiment
from testbed.tools.dashboard.compare import describe_workload
from testbed.tools.dashboard.link_diff import diff_links
from testbed.tools.trackers.tracked_run import flatten_spec
from tests.support.result_factory import FakeRun, build_star, make_run_spec
from tests.support.timeout import TIMEOUT
from tests.support.web_server import serve_results


@pytest.fixture(autouse=True)
def cache(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path_factory.mktemp("cache")))


def test_listening_on_all_addresses_keeps_the_host_check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Capture the hosts allowed for 0.0.0.0, then test them against a server bound to loopback."""
    allowed: list[str] = []
    listener = SimpleNamespace(getsockname=lambda: ("0.0.0.0", 8000))
    with monkeypatch.context() as patch:
        patch.setattr(serve, "_listen", lambda host, port: nullcontext(listener))
        patch.setattr(serve, "getfqdn", lambda: "machine.example")
        patch.setattr(serve, "create_app", lambda root, hosts: allowed.extend(hosts))
        patch.setattr("uvicorn.Server.run", lambda self, sockets: None)
        serve.serve(tmp_path, "0.0.0.0", allow_host=["Lab.example"])
    accepted = ["localhost:8000", "192.0.2.7:8000", "[2001:db8::1]:8000", "machine.example", "lab.example:80"]
    with serve_results(tmp_path, allowed) as address:
        for host in [*accepted, "other.example", "192.0.2.7.other.example", "localhost.other.example", "["]:
            connection = HTTPConnection(address.split("/")[2], timeout=TIMEOUT)
            connection.request("GET", "/", headers={"Host": host})
            assert connection.getresponse().status == (200 if host in accepted else 400), host
            connection.close()


def test_compare_keeps_the_colours_of_the_first_experiment(tmp_path: Path) -> None:
    for experiment, label in (("x", "fedavg"), ("x", "ssgd"), ("y", "adpsgd"), ("y", "ssgd")):
        FakeRun(label, 1, [(10.0, 0.9)], experiment=experiment).write(tmp_path)

    def read_colours(url: str) -> dict[str, str]:
        with urlopen(url, timeout=TIMEOUT) as page:
            legend = re.findall(r'<li><svg.*?stroke="(.*?)".*?</svg>(.*?)</li>', page.read().decode())
        return {name: colour for colour, name in legend}

    with serve_results(tmp_path) as address:
        compare = f"{address}compare?experiment=x&experiment=y"
        alone, both, filtered = map(read_colours, (f"{address}x/", compare, f"{compare}&algorithm=ssgd"))
    assert (both["FedAvg, x"], both["SSGD, x"]) == (alone["FedAvg"], alone["SSGD"])
    assert both["AD-PSGD, y"] not in alone.values()
    assert filtered == {"SSGD, x": alone["SSGD"], "SSGD, y": alone["SSGD"]}


def test_links_are_compared_across_topologies() -> None:
    small, large = (make_run_spec("a", 1, network=build_star(rates)) for rates in ((5e6,), (50e6, 50e6)))
    assert diff_links([small, large]) == {
        "network.links.bandwidth": ["5 Mbit/s", "50 Mbit/s"],
        "link centre to s1": ["-", "delay 20 ms"],
    }
    scaled = replace(small, network=build_star((5e4,)), workload=replace(small.workload, scale=0.01))
    assert diff_links([small, scaled]) == {}


def test_each_differing_link_is_named() -> None:
    specs = [make_run_spec("a", 1, network=build_star(rates)) for rates in ((1e6, 2e6, 3e6), (2e6, 1e6, 3e6))]
    assert diff_links(specs) == {
        "link centre to s0": ["rate 1 Mbit/s, delay 10 ms", "rate 2 Mbit/s, delay 10 ms"],
        "link centre to s1": ["rate 2 Mbit/s, delay 20 ms", "rate 1 Mbit/s, delay 20 ms"],
    }


def test_programs_have_no_workload(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(
        "network: {preset: star, workers: 1, links: {bandwidth: 5 Mbit/s, rtt: 20 ms}}\n"
        "programs: {mine: sleep 1}\nhorizon: {time: 20 s, target: 80%}\n"
    )
    run = read_experiment(tmp_path / "x.yaml").runs[0]
    assert describe_workload(run) == "custom programs"
    assert not {"digits", "softmax"} & set(flatten_spec(run).values())
