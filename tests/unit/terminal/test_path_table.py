"""The table of what each worker gets."""

import re
from io import StringIO

from rich.console import Console

from testbed.spec.run import Compute
from testbed.terminal.path_table import render_paths
from tests.support.network_files import parse_network

CHAIN = """
sites: {a: {hosts: [s]}, b: {hosts: [w1, w2]}, c: {hosts: [w3]}}
links:
  - {between: [a, b], bandwidth: 50 Mbit/s, rtt: 30 ms, loss: 1%}
  - {between: [b, c], bandwidth: 80 Mbit/s, rtt: 100 ms, loss: 1%, backward: {bandwidth: 2 Mbit/s}}
"""


def render(text: str, compute: Compute | None = None) -> list[list[str]]:
    output = StringIO()
    Console(file=output, width=140).print(render_paths(parse_network(text).network, compute))
    return [re.split(r"  +", line.strip().replace("\N{EN DASH}", "-")) for line in output.getvalue().splitlines()]


def test_each_site_has_its_path_to_the_server() -> None:
    assert render(f"{CHAIN}server: s", Compute(0.04, (1, 2, 3))) == [
        ["site", "workers", "step", "RTT to a", "bottleneck", "loss", "path"],
        ["b", "w1, w2", "40-80 ms", "30 ms", "50 Mbit/s", "1%"],
        ["c", "w3", "120 ms", "130 ms", "2 Mbit/s up, 50 Mbit/s down", "1.99%", "via b"],
    ]


def test_network_without_a_server_has_its_best_and_worst_pairs() -> None:
    _, best, worst, _, steps = render(CHAIN, Compute(0.04, (1, 1, 1, 3)))
    assert (best[:2], worst[:2]) == (["best: a-b", "30 ms"], ["worst: a-c", "130 ms"])
    assert steps == ["steps take 40-120 ms (slowest: w3)"]


def test_large_network_is_summarised() -> None:
    links = ", ".join(f"{{bandwidth: {number} Mbit/s, rtt: {number} ms}}" for number in range(1, 201))
    assert render(f"{{preset: star, links: [{links}]}}")[1:] == [
        ["all 200", "200", "1-200 ms", "1-200 Mbit/s", "0%"],
        ["best: site200", "w200", "200 ms", "200 Mbit/s", "0%"],
        ["worst: site1", "w1", "1 ms", "1 Mbit/s", "0%"],
    ]
