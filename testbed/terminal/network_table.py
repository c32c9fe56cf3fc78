"""Networks in a terminal: sites, links, and round trips and rates between sites."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence

from rich.cells import cell_len
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from testbed.analysis.text.caption import span, unit_of
from testbed.analysis.text.network import channel_in_words, headline, hosts_in_words, rate_in_words
from testbed.network import routes
from testbed.network.model import Channel, Network, Site
from testbed.spec.network.topology import Topology

MOST_ROWS = 30
"""sites and links that are listed at most."""
NOTHING = "\N{MIDDLE DOT}"


def summary(topology: Topology, width: int) -> RenderableType:
    """Return the description of a network, at most `width` columns wide."""
    network = topology.network
    parts: list[RenderableType] = [Text(headline(topology), style="bold")]
    if topology.source:
        parts.append(Text(f"Source: {topology.source}"))
    if topology.lacks_rates:
        parts.append(Text("The links have no rates; set them in the experiment, like rate: 100 Mbit/s"))
    if topology.events:
        parts.append(Text("Links change during a run; the values below are the initial ones."))
    parts += [Text(), _sites(network)]
    joined = len(network.sites) * (len(network.sites) - 1) // 2
    if 0 < len(network.links) <= MOST_ROWS and len(network.links) < max(joined, 4):  # else the matrices show it
        parts += [Text(), _links(network)]
    return Group(*parts, *_matrices(network, width))


def listed(topologies: Iterable[Topology]) -> RenderableType:
    """Return a table with a line for each network."""
    table = _grid("name", "sites", "links", "workers", "source")
    for found in topologies:
        network = found.network
        counts = (len(network.sites), len(network.links), len(network.workers))
        table.add_row(network.name, *map(str, counts), found.source or "made up")
    return table


def _sites(network: Network) -> RenderableType:
    """Return the sites with their hosts and local networks."""
    table = _grid("site", "hosts", "each host's link to its site")
    inhabited = [site for site in network.sites if site.hosts]
    for site in inhabited[:MOST_ROWS]:
        lan = "no limit" if site.lan == Channel() else channel_in_words(site.lan)
        table.add_row(site.name, hosts_in_words(site), lan)
    rest = [(len(inhabited) - MOST_ROWS, "more with hosts"), (len(network.sites) - len(inhabited), "without hosts")]
    for number, what in rest:
        if number > 0:
            table.add_row(f"{number} {what}")
    return table


def _links(network: Network) -> RenderableType:
    table = _grid("link", "there (one way)", "back")
    for link in network.links:
        back = "the same" if link.backward == link.forward else channel_in_words(link.backward)
        table.add_row(f"{link.a} > {link.b}", channel_in_words(link.forward), back)
    return table


def _grid(*heads: str) -> Table:
    table = Table.grid(padding=(0, 2, 0, 0))
    for _ in heads:
        table.add_column(overflow="fold")
    table.add_row(*(Text(head, style="dim") for head in heads))
    return table


def _matrices(network: Network, width: int) -> list[RenderableType]:
    """Return round trips and bottleneck rates between the first hosts of each two sites."""
    sites = [site for site in network.sites if site.hosts]
    pairs = [_ends(a, b) for a in sites[:MOST_ROWS] for b in sites[:MOST_ROWS]]
    known = [pair for pair in pairs if pair]
    if not known:
        return []
    found: list[RenderableType] = []
    if len(sites) > MOST_ROWS:
        found += [Text(), Text(f"Between the first {MOST_ROWS} of the {len(sites)} sites with hosts:")]
        sites = sites[:MOST_ROWS]

    def trip(a: str, b: str) -> float:
        return 1e3 * routes.round_trip(network, a, b)

    found += _matrix("Round trip in ms", sites, trip, width)
    rates = [rate for a, b in known if (rate := routes.bottleneck(network, a, b)) is not None]
    if any(link.lacks_rate for link in network.links):
        return found
    if len(set(rates)) == 1 and len(rates) == len(known):
        found += [Text(), Text(f"Slowest rate on the way: {rate_in_words(rates[0])} between any two.", style="bold")]
    elif rates:
        size, unit = unit_of(min(rates))

        def slowest(a: str, b: str) -> float | None:
            rate = routes.bottleneck(network, a, b)
            return None if rate is None else rate / size

        found += _matrix(f"Slowest rate on the way in {unit}, from row to column", sites, slowest, width)
    return found


def _ends(a: Site, b: Site) -> tuple[str, str] | None:
    """Return a host of each site, or two of the same one; None if it has only one, or nothing between them."""
    if a != b:
        return a.hosts[0], b.hosts[0]
    return (a.hosts[0], a.hosts[1]) if len(a.hosts) > 1 and a.lan != Channel() else None


def _matrix(
    title: str, sites: Sequence[Site], value: Callable[[str, str], float | None], width: int
) -> Iterable[RenderableType]:
    """Yield a square matrix with numbered columns, split if it is wider than the terminal."""
    cells = []
    for a in sites:
        ends = [_ends(a, b) for b in sites]
        values = [value(*pair) if pair else None for pair in ends]
        cells.append([NOTHING if number is None else span([number]) for number in values])
    names = [f"{number} {site.name}" for number, site in enumerate(sites, 1)]
    first = max(map(cell_len, names))
    widest = max(len(cell) for row in cells for cell in row)
    column = widest + (2 if first + len(sites) * (widest + 2) <= width else 1)
    parts = math.ceil(len(sites) / max(1, (width - first) // column))
    at_once = math.ceil(len(sites) / parts)
    yield Text()
    yield Text(title, style="bold")
    for start in range(0, len(sites), at_once):
        numbers = range(start, min(start + at_once, len(sites)))
        yield Text(" " * first + "".join(f"{number + 1:>{column}}" for number in numbers), style="dim")
        for name, row in zip(names, cells, strict=True):
            yield Text(
                name + " " * (first - cell_len(name)) + "".join(f"{row[number]:>{column}}" for number in numbers)
            )
