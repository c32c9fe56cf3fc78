"""`testbed network`, its drawings, and the same networks for stock Mininet."""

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

from testbed.analysis.figures.network_map import network_figure
from testbed.spec.network.topology import partial_topology
from testbed.terminal.network_table import summary
from tests.support.cli import command
from tests.unit.commands.test_cli import EXPERIMENT

FOLDER = Path(__file__).parents[3] / "topologies"


def test_the_list_names_every_file(tmp_path: Path) -> None:
    done = command(tmp_path, "network", "list", COLUMNS="80")
    lines = done.stdout.splitlines()[1:]
    assert [line.split()[0] for line in lines] == sorted(path.stem for path in FOLDER.glob("*.yaml"))
    aws = next(line for line in lines if line.startswith("aws13 "))
    assert aws.split()[1:4] == ["13", "78", "13"]
    assert "cometbft" in aws


@pytest.mark.parametrize("name", ["aws13", "homes", "netmax-racks", "gabriel/50/0"])
def test_a_network_is_summed_up_within_eighty_columns(name: str) -> None:
    found = partial_topology(name, [FOLDER])
    console = Console(width=200, file=StringIO())
    with console.capture() as captured:
        console.print(summary(found, 80))
    lines = [line.rstrip() for line in captured.get().splitlines()]
    assert max(map(len, lines)) <= 80
    assert all(any(site.name in line for line in lines) for site in found.network.sites[:30])


def test_a_network_is_shown_as_measured_and_drawn(tmp_path: Path) -> None:
    done = command(tmp_path, "network", "show", "aws10", "--output", "maps", COLUMNS="80")
    (london,) = [line.split() for line in done.stdout.splitlines() if line.startswith("5 london") and "262" in line]
    assert london[-1] == "262"  # to sydney, the last of the columns, as aws10.csv has it
    assert done.stdout.splitlines()[-2:] == ["maps/aws10.png", "maps/aws10.svg"]
    assert sorted(path.name for path in (tmp_path / "maps").iterdir()) == ["aws10.png", "aws10.svg"]


def test_a_site_has_a_round_trip_of_its_own_if_its_hosts_are_apart(tmp_path: Path) -> None:
    links = "links: [{between: [a, b], rate: 1 Mbit/s, rtt: 7 ms}]\n"
    (tmp_path / "mine.yaml").write_text(
        f"sites: {{a: {{hosts: [w1, w2]}}, b: {{hosts: [w3, w4], lan: {{delay: 1 ms}}}}}}\n{links}"
    )
    lines = command(tmp_path, "network", "show", "mine.yaml").stdout.splitlines()
    first = lines.index("Round trip in ms")
    assert [line.split() for line in lines[first + 2 : first + 4]] == [["1", "a", "·", "9"], ["2", "b", "9", "4"]]


def test_check_writes_nothing_and_names_the_line(tmp_path: Path) -> None:
    file = tmp_path / "mine.yaml"
    file.write_text("sites: {a: {hosts: [s]}, b: {hosts: [w1]}}\nlinks:\n- {between: [a, b], rate: 10, delay: 1 ms}")
    done = command(tmp_path, "network", "check", "mine.yaml")
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.startswith("mine.yaml:3: links[0].rate: 10 has no unit")
    assert len(done.stderr.splitlines()) == 1
    file.write_text(file.read_text().replace("rate: 10", "rate: 10 kbit/s"))
    done = command(tmp_path, "network", "check", "mine.yaml")
    assert done.stdout == "mine.yaml: mine: 2 sites, 1 link, 2 workers\n"
    assert list(tmp_path.iterdir()) == [file]


def test_an_unknown_name_is_one_line(tmp_path: Path) -> None:
    done = command(tmp_path, "network", "show", "aws31")
    assert done.returncode == 2
    assert done.stderr.startswith('"aws31" is not a network in the topologies folder; did you mean "aws13"?')
    assert not list(tmp_path.iterdir())


def test_an_experiment_names_a_file_beside_it_and_no_more_sites_than_can_be(tmp_path: Path) -> None:
    (tmp_path / "sub").mkdir()
    (tmp_path / "sub" / "mine.yaml").write_text("preset: star\nworkers: 3\nlinks: {rate: 1 Mbit/s, delay: 1 ms}")
    inline = EXPERIMENT.splitlines()[1]
    experiment = tmp_path / "sub" / "one.yaml"
    experiment.write_text(EXPERIMENT.replace(inline, "network: ./mine.yaml"))
    assert "3 workers" in command(tmp_path, "check", "sub/one.yaml").stdout
    experiment.write_text(EXPERIMENT.replace(inline, "network: {use: gabriel/275/0, rate: 1 Gbit/s}"))
    done = command(tmp_path, "check", "sub/one.yaml")
    assert (done.returncode, done.stdout) == (2, "")
    assert "275 sites, and the virtual engine carries 256" in done.stderr
    assert "275 workers" in command(tmp_path, "check", "sub/one.yaml", "--engine", "sim").stdout


@pytest.mark.parametrize("name", ["aws10", "aws13", "ibm10", "homes", "abilene"])
def test_no_name_covers_another_in_a_drawing(name: str) -> None:
    found = partial_topology(name, [FOLDER])
    figure = network_figure(found)
    renderer = figure.canvas.get_renderer()  # type: ignore[attr-defined]
    names = [text for text in figure.axes[0].texts if isinstance(text, Annotation)]
    assert {text.get_text().split("\n")[0] for text in names} == {site.name for site in found.network.sites}
    boxes = [text.get_window_extent(renderer) for text in names]
    assert not any(a.overlaps(b) for a, b in combinations(boxes, 2))
    assert all(figure.bbox.x0 <= box.x0 and box.x1 <= figure.bbox.x1 for box in boxes)


def custom(words: str) -> Any:
    """What `mn --custom topologies/custom.py --topo WORDS` makes of the file: it runs it without a path or a name."""
    path, names = str(FOLDER / "custom.py"), dict[str, Any]()
    exec(compile(Path(path).read_text(), path, "exec"), names, names)
    return buildTopo(names["topos"], words)


def test_stock_mininet_gets_hosts_switches_and_links() -> None:
    topo = custom("wan,aws13,rate=100Mbit/s,workers=2")
    assert set(topo.hosts()) == {"server", "w1", "w2"}
    assert set(topo.switches()) == {site.name for site in partial_topology("aws13", [FOLDER]).network.sites}
    link = topo.linkInfo("virginia", "london")
    assert link["cls"] is TCLink
    ends = {link["node1"]: link["params1"], link["node2"]: link["params2"]}
    assert [(ends[site]["bw"], ends[site]["delay"]) for site in ("virginia", "london")] == [(100, "38ms")] * 2
    # what is on its way, one way, and a queue of one round trip, in full frames
    assert ends["london"]["max_queue_size"] == round(3 * 0.038 * 100e6 / 8 / 1514)


def test_switches_of_stock_mininet_have_short_names() -> None:
    topo = custom("wan,abilene,workers=1")
    assert set(topo.switches()) == {
        "new-york", "chicago", "s3", "seattle", "sunnyvale", "s6", "denver", "s8", "houston", "atlanta", "s11"
    }  # fmt: skip


def test_interfaces_of_stock_mininet_have_names_that_linux_takes() -> None:
    topo = custom("wan,aws13,rate=1Gbit/s")
    names = [
        link.get(f"intfName{end}", f"{link[f'node{end}']}-eth{link[f'port{end}']}")
        for _, _, link in topo.links(withInfo=True)
        for end in "12"
    ]
    assert max(map(len, names)) <= 15
    assert len(set(names)) == len(names)
    Mininet(topo=topo, build=False)


def test_stock_mininet_is_told_what_is_missing() -> None:
    with pytest.raises(SystemExit, match='rate: is missing: only the delays of "aws13" are known'):
        custom("wan,aws13")
