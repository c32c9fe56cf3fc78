"""Tests for the Host check and the comparison page of `testbed serve`."""

import re
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urljoin
from urllib.request import urlopen

import pytest

from testbed.commands import serve
from testbed.network.model import Channel, Link, Site
from testbed.record.annotations.descriptions import AlgorithmDescription, write_descriptions
from testbed.runner.loading import read_experiment
from testbed.spec.metric import ACCURACY
from testbed.spec.run import AlgorithmConfig
from testbed.tools.dashboard.chart import LineStyle, plot_curves
from testbed.tools.dashboard.compare import describe_workload
from testbed.tools.dashboard.link_diff import diff_links
from testbed.tools.dashboard.summary import Curve
from testbed.tools.trackers.tracked_run import flatten_spec
from tests.support.result_factory import FakeRun, build_star, make_run_spec
from tests.support.timeout import TIMEOUT
from tests.support.web_server import read, read_loaded, serve_results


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
        "link centre to s1": ["-", "rtt 40 ms"],
    }
    scaled = replace(small, network=build_star((5e4,)), workload=replace(small.workload, scale=0.01))
    assert diff_links([small, scaled]) == {}


def test_each_differing_link_is_named() -> None:
    specs = [make_run_spec("a", 1, network=build_star(rates)) for rates in ((1e6, 2e6, 3e6), (2e6, 1e6, 3e6))]
    assert diff_links(specs) == {
        "link centre to s0": ["bandwidth 1 Mbit/s, rtt 20 ms", "bandwidth 2 Mbit/s, rtt 20 ms"],
        "link centre to s1": ["bandwidth 2 Mbit/s, rtt 40 ms", "bandwidth 1 Mbit/s, rtt 40 ms"],
    }


def test_delays_are_given_if_their_directions_differ() -> None:
    even = build_star((1e6,))
    uneven = replace(even, links=(replace(even.links[0], backward=Channel(1e6, 0.03)),))
    specs = [make_run_spec("a", 1, network=network) for network in (even, uneven)]
    assert diff_links(specs) == {"link centre to s0": ["delay 10 ms", "delay 30 ms (reverse: 10 ms)"]}


def read_differences(results: Path, names: str = "xy") -> dict[str, list[str]]:
    with serve_results(results) as address:
        page = read(f"{address}compare?" + "&".join(f"experiment={name}" for name in names))
    table = page.partition("Differences in settings")[2].partition("<h2>")[0]
    rows = re.findall(r'<th scope="row">(.*?)</th>(.*)', table)
    return {name: re.findall("<td>(.*?)</td>", cells) for name, cells in rows}


@pytest.mark.parametrize("file", ["", "/mine.py"], ids=["built-in", "custom"])
@pytest.mark.parametrize(("steps", "expected"), [(10, {}), (5, {"algorithms.fedavg.local_steps": ["5", "10"]})])
def test_omitted_hyperparameter_has_its_default(tmp_path: Path, file: str, steps: int, expected: object) -> None:
    for name, hyper in (("x", {"local_steps": steps}), ("y", {})):
        algorithm = AlgorithmConfig("fedavg", "fedavg", hyper, file)
        FakeRun("fedavg", 1, [(10.0, 0.9)], experiment=name).write(tmp_path, algorithm=algorithm)
        if file:
            write_descriptions(tmp_path / name, {"fedavg": AlgorithmDescription(defaults={"local_steps": 10})})
    assert read_differences(tmp_path) == expected


def test_experiment_without_an_algorithm_has_none_of_its_settings(tmp_path: Path) -> None:
    for name, label, hyper in (("x", "fedavg", {"local_steps": 5}), ("y", "fedavg", {}), ("z", "ssgd", {})):
        FakeRun(label, 1, [(10.0, 0.9)], experiment=name).write(
            tmp_path, algorithm=AlgorithmConfig(label, label, hyper)
        )
    assert read_differences(tmp_path, "xyz")["algorithms.fedavg.local_steps"] == ["5", "10", "-"]


def test_sites_are_listed_with_their_hosts(tmp_path: Path) -> None:
    star = build_star((1e6, 1e6))
    sites = (Site("oslo", ("w0", "w1")), Site("lima", ("ps",)))
    pair = replace(star, sites=sites, links=(Link("oslo", "lima", Channel(1e6, 0.1), Channel(1e6, 0.1)),))
    for name, network in (("x", star), ("y", pair)):
        FakeRun("fedavg", 1, [(10.0, 0.9)], experiment=name).write(tmp_path, network)
    differences = read_differences(tmp_path)
    assert differences["network.sites"] == ["s0: w0; s1: w1; centre: ps", "oslo: w0, w1; lima: ps"]
    assert differences["link lima to oslo"] == ["-", "rtt 200 ms"]


@pytest.fixture(scope="module")
def sweep_address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A server of a plain experiment and a sweep. SSGD misses the target at 400 ms."""
    results = tmp_path_factory.mktemp("results")
    for name, score in (("plain", 0.9), ("sweep/rtt=20-ms", 0.9), ("sweep/rtt=50-ms", 0.9), ("sweep/rtt=400-ms", 0.5)):
        FakeRun("fedavg", 1, [(10.0, 0.9)], experiment=name).write(results)
        FakeRun("ssgd", 1, [(20.0, score)], experiment=name).write(results)
    (results / "sweep/sweep.csv").write_text("rtt,algorithm\n20 ms,ssgd\n50 ms,ssgd\n400 ms,ssgd\n")
    (results / "sweep/report.html").touch()
    with serve_results(results) as address:
        yield address


def test_sweep_is_compared_in_its_order_with_a_chart_for_each_configuration(sweep_address: str) -> None:
    names = [*(f"sweep: RTT {rtt}\N{NO-BREAK SPACE}ms" for rtt in (20, 50, 400)), "plain"]
    page = read(f"{sweep_address}compare?experiment=sweep&experiment=plain")
    assert re.findall(r'aria-label="Test accuracy, (.*?)"', page) == names
    assert re.findall(r'<th scope="row">([^<]*)</th><td>FedAvg', page) == names
    filtered = read(f"{sweep_address}compare?experiment=sweep&experiment=plain&algorithm=ssgd")
    assert filtered.count("<figure") == 1
    assert re.findall(r"</svg>SSGD, (.*?)</li>", filtered) == names


def test_card_of_a_sweep_marks_a_missed_target(sweep_address: str) -> None:
    page = read_loaded(sweep_address)
    assert re.findall(r'<svg x="([\d.]+)%".*<title>(\w+): target not reached', page) == [("83.3", "SSGD")]
    assert page.count("Triangles at the top: target not reached.") == 1


def test_configuration_links_to_the_report_of_its_sweep(sweep_address: str) -> None:
    address = f"{sweep_address}sweep/rtt=20-ms/"
    (link,) = re.findall(r'href="([^"]*)">Report of the sweep', read(address))
    assert urljoin(address, link) == f"{sweep_address}sweep/report.html"
    assert "Report of the sweep" not in read(f"{sweep_address}plain/")


def test_page_of_an_algorithm_shows_its_filter(sweep_address: str) -> None:
    page = read(f"{sweep_address}plain/ssgd/")
    assert "<h1>plain / SSGD</h1>" in page and '<a href="../../plain/">Show all algorithms' in page
    assert "<h1>plain</h1>" in read(f"{sweep_address}plain/")


def test_settings_of_a_run_name_the_slow_worker(sweep_address: str) -> None:
    assert "<p>slowdown 3 on w1</p>" in read(f"{sweep_address}plain/ssgd/seed=1/")


def test_axis_without_a_target_has_ticks_among_the_final_scores() -> None:
    curves = [Curve(str(end), range(6), [0.5, end - 0.03, end - 0.01, end, end, end]) for end in (0.92, 0.97)]
    chart = plot_curves("", [(LineStyle(curve.label, "#000000"), curve) for curve in curves], ACCURACY, [], 5.0)
    ticks = [float(tick.text.removesuffix("%")) for tick in chart.y_ticks]
    assert len(ticks) >= 3 and any(92 <= tick <= 97 for tick in ticks)


def test_programs_have_no_workload(tmp_path: Path) -> None:
    (tmp_path / "x.yaml").write_text(
        "network: {preset: star, workers: 1, links: {bandwidth: 5 Mbit/s, rtt: 20 ms}}\n"
        "programs: {mine: sleep 1}\nhorizon: {time: 20 s, target: 80%}\n"
    )
    run = read_experiment(tmp_path / "x.yaml").runs[0]
    assert describe_workload(run) == "custom programs"
    assert not {"digits", "softmax"} & set(flatten_spec(run).values())
