"""End-to-end coverage of every topology key, from emulation to the report and figures."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from testbed.spec.network.events import KINDS, Event, TimedEvent
from testbed.spec.network.links import ChannelSection, LanSection, SiteLink, UpDownLink
from testbed.spec.network.metadata import NetworkMetadata
from testbed.spec.network.presets import PRESETS
from testbed.spec.network.sites import SiteSection, SitesSection
from testbed.spec.network.tcp import TcpSection
from testbed.spec.network.topology import SECTIONS, import_section
from testbed.spec.network.traffic import TrafficSection
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.yaml_loader import read_yaml
from tests.support.cli import run_cli

pytestmark = pytest.mark.exhaustive

SITES = """
name: places
source: made up
coordinates: {paris: [48.9, 2.4]}
sites:
  paris:
    hosts: [s1, w1]
    lan: {bandwidth: 1 Gbit/s, delay: 1 ms, loss: 0.01%, jitter: 100 us, queue: 1 MB, qdisc: fifo}
  tokyo: {hosts: [w2], nat: {idle_timeout: 4 min}, processing: {throughput: 15 Mbit/s, per_message: 1 ms}}
  oslo: {hosts: [w3, w4]}
links:
  - {between: [paris, tokyo], bandwidth: 20 Mbit/s, rtt: 40 ms, loss: 0.1%, jitter: 1 ms, queue: 200 kB, qdisc: red}
  - {between: [paris, oslo], bandwidth: 10 Mbit/s, delay: 10 ms, qdisc: fq_codel, connection_bandwidth: 8 Mbit/s}
  - {between: [oslo, tokyo], forward: {bandwidth: 8 Mbit/s, delay: 30 ms},
     backward: {bandwidth: 5 Mbit/s, delay: 40 ms}}
server: s1
workers: [w1, w2, w3]
roles: {monitor: w4}
routes: least-delay
forwarding: routed
tcp: {congestion: reno, slow_start_after_idle: false, buffer: 2 MB, streams: 2, ring_pacing: true}
events:
  - {at: 500 ms, between: [paris, tokyo], slowdown: 4, duration: 500 ms}
  - {at: 1 s, between: [paris, oslo], bandwidth: 5 Mbit/s, delay: 20 ms, loss: 1%}
  - {at: 1100 ms, between: [paris, oslo], rtt: 30 ms}
  - {at: 1200 ms, site: tokyo, cut: true, duration: 100 ms}
  - {at: 1400 ms, between: [oslo, tokyo], flap: 100 ms, duration: 300 ms}
  - {every: 1 s, slowdown: [2, 4], after: 300 ms}
  - {bursts: 1 s, duration: 50 ms, loss: 20%, between: [paris, tokyo]}
  - {day: 3 s, slowdown: 2, site: oslo}
  - {trace: ./rates.csv, between: [oslo, tokyo]}
  - {trace: ./log.csv, site: oslo, interval: 1 s, columns: {up: sent}, units: {up: Mbit/s}, where: {modem: a}}
traffic:
  - {between: [w1, w3], bandwidth: 500 kbit/s, on: 500 ms, off: 500 ms}
  - {between: [w2, w4], bandwidth: 500 kbit/s, size: 20 kB}
"""
STAR = """
preset: star
workers: 2
links:
  - {bandwidth: 10 Mbit/s, rtt: 20 ms, up: {qdisc: fq_codel}, down: {qdisc: red}}
  - {bandwidth: 10 Mbit/s, rtt: 20 ms, ecn: 10 kB}
forwarding: sdn
controller: none
"""
RING = """
preset: ring
workers: 3
link: {bandwidth: 20 Mbit/s, delay: 5 ms, loss: 0.1%}
lan: {delay: 1 ms}
mtu: 1400
ecn: 15 kB
ecmp: true
connection_bandwidth: 10 Mbit/s
processing: {throughput: 15 Mbit/s, sites: [site2]}
"""
MATRIX = """
matrix: ./regions.csv
bandwidth: 20 Mbit/s
slowdown: 2
columns: {rtt: best}
units: {rtt: ms}
where: {a: rome}
default_bandwidth: 10 Mbit/s
default_delay: 5 ms
per_connection: false
workers: {rome: 2}
server: rome
"""
HUB = """
topohub: topozoo/Abilene
bandwidth: 50 Mbit/s
workers: 2
nat: true
"""
GRAPH = """
graph: ./zoo.gml
columns: {delay: weight}
units: {delay: ms}
where: {medium: fibre}
default_bandwidth: 10 Mbit/s
default_rtt: 10 ms
bandwidth: 50 Mbit/s
loss: 0.1%
workers: 2
"""
ZOO = """graph [
  node [ id 0 label "Rome" Latitude 41.9 Longitude 12.5 ]
  node [ id 1 label "Oslo" Latitude 59.9 Longitude 10.8 ]
  edge [ source 0 target 1 weight 10 medium "fibre" ]
]
"""
MININET = """
mininet: ./topo.py:LinearTopo
args: {k: 3}
backpressure: false
name: line
server: h2
workers: [h1, h3]
roles: {monitor: h1}
bandwidth: 20 Mbit/s
slowdown: 2
default_bandwidth: 10 Mbit/s
default_delay: 5 ms
lan: {delay: 1 ms}
routes: fewest-links
forwarding: routed
nat: true
tcp: {congestion: reno}
events: [{at: 1 s, between: [h1, s1], slowdown: 2}]
traffic: [{between: [h1, h3], bandwidth: 500 kbit/s}]
"""
NETWORKS = {
    "sites": SITES, "star": STAR, "ring": RING, "matrix": MATRIX, "hub": HUB, "graph": GRAPH, "mininet": MININET,
}  # fmt: skip
DATA_FILES = {
    "rates.csv": "time_s,mbit_per_s\n0,8\n1,4\n2,8\n3,8\n",
    "regions.csv": "a,b,best\nrome,oslo,30\n",
    "log.csv": "modem,sent\na,6\nb,1\na,7\n",
    "zoo.gml": ZOO,
    "topo.py": "from mininet.topo import LinearTopo\n",
}
EXPERIMENT = f"""
workload: {{data: digits, model: softmax, batch_size: 16, lr: 0.05}}
compute: {{step: 40 ms}}
algorithms: [ssgd]
horizon: {{time: 3 s, evaluate_every: 500 ms, target: 50%}}
matrix:
  network: {{{", ".join(f"{name}: ./{name}.yaml" for name in NETWORKS)}}}
"""
SCHEMAS = {key: import_section(key) for key in SECTIONS}
SECTIONS = (
    *PRESETS.values(), *SCHEMAS.values(), SitesSection, SiteSection, LanSection, UpDownLink, SiteLink, ChannelSection,
    TcpSection, TrafficSection, TimedEvent, *KINDS.values(),
)  # fmt: skip


def write_networks(workdir: Path) -> None:
    for name, text in {**DATA_FILES, **{f"{name}.yaml": text for name, text in NETWORKS.items()}}.items():
        (workdir / name).write_text(text)


@pytest.fixture(scope="module")
def workdir(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Directory of a completed sweep over all networks."""
    directory = tmp_path_factory.mktemp("keys")
    write_networks(directory)
    (directory / "keys.yaml").write_text(EXPERIMENT)
    result = run_cli(directory, "run", "keys.yaml")
    assert result.returncode == 0, result.stdout + result.stderr
    return directory


def iter_set_keys(section: Section) -> Iterator[tuple[str, str]]:
    """Yield (section name, key) for every explicitly set key, recursively."""
    for key in section.model_fields_set:
        yield find_section(type(section), key), key
        value = getattr(section, key)
        children = value.values() if isinstance(value, dict) else value if isinstance(value, tuple) else [value]
        for child in children:
            if isinstance(child, Section):
                yield from iter_set_keys(child)


def find_section(cls: type[Section], key: str) -> str:
    """Return the section that defines a key. Keys shared by all networks, links or events map to the base class."""
    section = next((base for base in (NetworkMetadata, ChannelSection) if issubclass(cls, base)), cls)
    return (Event if issubclass(cls, Event) and key in Event.model_fields else section).__name__


def test_all_keys_are_covered(tmp_path: Path) -> None:
    write_networks(tmp_path)
    covered = set[tuple[str, str]]()
    for name in NETWORKS:
        value = read_yaml(tmp_path / f"{name}.yaml").value
        form = PRESETS[value["preset"]] if "preset" in value else next(SCHEMAS[key] for key in SCHEMAS if key in value)
        covered |= set(iter_set_keys(form.model_validate(value, context=tmp_path)))
    assert {(find_section(cls, key), key) for cls in SECTIONS for key in cls.model_fields} - covered == set()


@pytest.mark.parametrize("network", NETWORKS)
def test_report_is_generated(workdir: Path, network: str) -> None:
    results = workdir / "results" / "keys" / f"network={network}"
    result = run_cli(workdir, "report", str(results), *(["--paper"] if network == "sites" else []))
    assert result.returncode == 0, result.stdout + result.stderr
    assert (results / "report.html").exists() and (results / "time_to_accuracy.png").exists()
    assert (results / "paper" / "timeline-ssgd.pdf").exists() == (network == "sites")


def test_lossy_paths_have_no_expected_goodput(workdir: Path) -> None:
    """Every link of the ring has packet loss."""
    fidelity = json.loads((workdir / "results/keys/network=ring/ssgd/seed=1/fidelity.json").read_text())
    assert {flow["expected"] for flow in fidelity["goodputs"]} <= {None}
