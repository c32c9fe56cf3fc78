"""Tests for `testbed network`, network maps and the topologies for stock Mininet."""

import shlex
from io import StringIO
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest
from matplotlib.text import Annotation
from mininet.link import TCLink
from mininet.net import Mininet
from mininet.util import buildTopo
from rich.console import Console

from testbed.analysis.figures.network_map import plot_network
from testbed.spec.network.topology import parse_partial_topology
from testbed.terminal.network_table import render_network
from tests.support.cli import run_cli
from tests.support.cli_cases import EXPERIMENT

pytestmark = pytest.mark.exhaustive

TOPOLOGIES = Path(__file__).parents[3] / "topologies"


def test_list_includes_every_topology(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "network", "list", COLUMNS="80")
    lines = result.stdout.splitlines()[1:]
    assert [line.split()[0] for line in lines] == sorted(path.stem for path in TOPOLOGIES.glob("*.yaml"))
    aws = next(line for line in lines if line.startswith("aws13 "))
    assert aws.split()[1:4] == ["13", "78", "13"]
    assert "cometbft" in aws


@pytest.mark.parametrize("name", ["aws13", "homes", "netmax-racks", "gabriel/50/0"])
def test_summary_fits_80_columns(name: str) -> None:
    topology = parse_partial_topology(name, [TOPOLOGIES])
    console = Console(width=200, file=StringIO())
    with console.capture() as captured:
        console.print(render_network(topology, 80))
    lines = [line.rstrip() for line in captured.get().splitlines()]
    assert max(map(len, lines)) <= 80
    assert all(any(site.name in line for line in lines) for site in topology.network.sites[:30])


def test_show_prints_rtts_and_writes_map(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "network", "show", "aws10", "--output", "maps", COLUMNS="80")
    (london,) = [line.split() for line in result.stdout.splitlines() if line.startswith("5 london") and "262" in line]
    assert london[-1] == "262"  # RTT to sydney (last column) in aws10.csv
    assert result.stdout.splitlines()[-2:] == ["maps/aws10.png", "maps/aws10.svg"]
    assert sorted(path.name for path in (tmp_path / "maps").iterdir()) == ["aws10.png", "aws10.svg"]


def test_intra_site_rtt_requires_lan_delay(tmp_path: Path) -> None:
    links = "links: [{between: [a, b], bandwidth: 1 Mbit/s, rtt: 7 ms}]\n"
    (tmp_path / "mine.yaml").write_text(
        f"sites: {{a: {{hosts: [w1, w2]}}, b: {{hosts: [w3, w4], lan: {{delay: 1 ms}}}}}}\n{links}"
    )
    lines = run_cli(tmp_path, "network", "show", "mine.yaml").stdout.splitlines()
    first = lines.index("RTT in ms")
    assert [line.split() for line in lines[first + 2 : first + 4]] == [["1", "a", "·", "9"], ["2", "b", "9", "4"]]


def test_check_reports_line_and_writes_nothing(tmp_path: Path) -> None:
    file = tmp_path / "mine.yaml"
    file.write_text(
        "sites: {a: {hosts: [s]}, b: {hosts: [w1]}}\nlinks:\n- {between: [a, b], bandwidth: 10, delay: 1 ms}"
    )
    result = run_cli(tmp_path, "network", "check", "mine.yaml")
    assert (result.returncode, result.stdout) == (2, "")
    assert result.stderr.startswith("mine.yaml:3: links[0].bandwidth: 10 has no unit")
    assert len(result.stderr.splitlines()) == 1
    file.write_text(file.read_text().replace("bandwidth: 10", "bandwidth: 10 kbit/s"))
    result = run_cli(tmp_path, "network", "check", "mine.yaml")
    assert result.stdout == "mine.yaml: mine: 2 sites, 1 link, 2 workers\n"
    assert list(tmp_path.iterdir()) == [file]


def test_rejects_unknown_network(tmp_path: Path) -> None:
    result = run_cli(tmp_path, "network", "show", "aws31")
    assert result.returncode == 2
    assert result.stderr.startswith('"aws31" is not a built-in network; did you mean "aws13"?')
    assert not list(tmp_path.iterdir())


def test_resolves_relative_file_and_enforces_site_limit(tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "mine.yaml").write_text("preset: star\nworkers: 3\nlinks: {bandwidth: 1 Mbit/s, delay: 1 ms}")
    inline = EXPERIMENT.splitlines()[1]
    experiment = tmp_path / "sub" / "one.yaml"
    experiment.write_text(EXPERIMENT.replace(inline, "network: ./mine.yaml"))
    assert "3 workers" in run_cli(tmp_path, "check", "sub/one.yaml").stdout
    experiment.write_text(EXPERIMENT.replace(inline, "network: {use: gabriel/275/0, bandwidth: 1 Gbit/s}"))
    result = run_cli(tmp_path, "check", "sub/one.yaml")
    assert (result.returncode, result.stdout) == (2, "")
    assert "275 sites, but the virtual engine supports 256" in result.stderr
    assert "275 workers" in run_cli(tmp_path, "check", "sub/one.yaml", "--engine", "sim").stdout


@pytest.mark.parametrize("name", ["aws10", "aws13", "ibm10", "homes", "abilene"])
def test_map_labels_do_not_overlap(name: str) -> None:
    topology = parse_partial_topology(name, [TOPOLOGIES])
    figure = plot_network(topology)
    renderer = figure.canvas.get_renderer()  # type: ignore[attr-defined]
    names = [text for text in figure.axes[0].texts if isinstance(text, Annotation)]
    assert {text.get_text().split("\n")[0] for text in names} == {site.name for site in topology.network.sites}
    boxes = [text.get_window_extent(renderer) for text in names]
    assert not any(a.overlaps(b) for a, b in combinations(boxes, 2))
    assert all(figure.bbox.x0 <= box.x0 and box.x1 <= figure.bbox.x1 for box in boxes)


def build_topology(args: str) -> Any:
    """Build a topology like `mn --custom topologies/custom.py --topo ARGS`, which sets neither `__file__` nor
    `__name__`.
    """
    path, names = str(TOPOLOGIES / "custom.py"), dict[str, Any]()
    exec(compile(Path(path).read_text(), path, "exec"), names, names)
    return buildTopo(names["topos"], args)


def test_mininet_topology_has_hosts_switches_and_links() -> None:
    topo = build_topology("wan,aws13,bandwidth=100Mbit/s,workers=2")
    assert set(topo.hosts()) == {"server", "w1", "w2"}
    assert set(topo.switches()) == {site.name for site in parse_partial_topology("aws13", [TOPOLOGIES]).network.sites}
    link = topo.linkInfo("virginia", "london")
    assert link["cls"] is TCLink
    ends = {link["node1"]: link["params1"], link["node2"]: link["params2"]}
    assert [(ends[site]["bw"], ends[site]["delay"]) for site in ("virginia", "london")] == [(100, "38ms")] * 2
    # Packets in flight in one direction plus a queue of one RTT, in full-size frames.
    assert ends["london"]["max_queue_size"] == round(3 * 0.038 * 100e6 / 8 / 1514)


def test_mininet_hosts_have_no_delay_and_ignored_keys_are_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    warnings: list[str] = []
    monkeypatch.setattr("mininet.log.output", warnings.append)
    (tmp_path / "net.yaml").write_text(
        "preset: two-racks\nworkers: 2\nlink: {bandwidth: 5 Mbit/s, delay: 9 ms, qdisc: red}\nmtu: 9000\n"
        "lan: {delay: 2 ms, jitter: 1 ms, loss: 1%}\ntcp: {congestion: bbr}\n"
    )
    link = build_topology(f"wan,{tmp_path}/net.yaml").linkInfo("w1", "rack-a")
    assert (link["node1"], link["params1"]["loss"], link["params1"].keys() & {"delay", "jitter"}) == ("w1", 1, set())
    assert (link["params2"]["delay"], link["params2"]["jitter"]) == ("4ms", "1.41421ms distribution normal")
    assert warnings == ["*** Not honoured by mn: tcp, qdisc, mtu\n"]


def test_mininet_switch_names_are_shortened() -> None:
    topo = build_topology("wan,abilene,workers=1")
    assert set(topo.switches()) == {
        "new-york", "chicago", "s3", "seattle", "sunnyvale", "s6", "denver", "s8", "houston", "atlanta", "s11"
    }  # fmt: skip


def test_mininet_interface_names_fit_ifnamsiz() -> None:
    topo = build_topology("wan,aws13,bandwidth=1Gbit/s")
    names = [
        link.get(f"intfName{end}", f"{link[f'node{end}']}-eth{link[f'port{end}']}")
        for _, _, link in topo.links(withInfo=True)
        for end in "12"
    ]
    assert max(map(len, names)) <= 15
    assert len(set(names)) == len(names)
    Mininet(topo=topo, build=False)


def test_mininet_reports_missing_bandwidth() -> None:
    with pytest.raises(SystemExit, match='bandwidth: missing for 78 of the 78 links of "aws13"'):
        build_topology("wan,aws13")


def test_hint_for_a_measurement_file_is_an_option(tmp_path: Path) -> None:
    (tmp_path / "pings.csv").write_text("a,b,latency,by,mbps\nrome,oslo,40,us,5\nrome,bonn,20,us,\n")
    result = run_cli(tmp_path, "network", "check", "pings.csv")
    assert result.returncode == 2
    option = shlex.split(result.stderr.partition("; add ")[2])[:2]
    assert option == ["--set", "columns: {rtt: latency}"]
    output = run_cli(tmp_path, "network", "check", "pings.csv", *option).stdout
    assert "the experiment must set the default_bandwidth" in output
    assert 'RTT: "latency" in ms (assumed), 20 ms to 40 ms' in output and 'ignored columns: "by"' in output


@pytest.mark.parametrize("command", [("check",), ("network", "show")])
def test_experiment_shows_paths_and_idle_links(tmp_path: Path, command: tuple[str, ...]) -> None:
    (tmp_path / "x.yaml").write_text("""
network:
  sites: {a: {hosts: [server]}, b: {hosts: [w1]}, c: {hosts: [w2]}}
  links: [{between: [a, b], rtt: 10 ms}, {between: [b, c], rtt: 20 ms}, {between: [a, c], rtt: 40 ms}]
  bandwidth: 5 Mbit/s
  server: a
  routes: least-delay
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1}
compute: {step: 40 ms, slowdown: {c: 2}}
algorithms: [ssgd]
horizon: {time: 10 s, target: 80%}
engine: sim
""")
    result = run_cli(tmp_path, *command, "x.yaml")
    assert result.returncode == 0 and "No route uses" in result.stdout + result.stderr
    assert "c w2 80 ms 30 ms 5 Mbit/s 0% via b" in " ".join(result.stdout.split())
