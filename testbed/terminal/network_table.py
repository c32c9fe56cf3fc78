"""Tables of a network's sites and links, and its RTT and bandwidth matrices."""

import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from rich.cells import cell_len
from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from testbed.analysis.text.environment import choose_rate_unit, format_range
from testbed.analysis.text.network import describe_channel, describe_topology, format_hosts, format_rate
from testbed.listing import format_names
from testbed.network import routes
from testbed.network.addressing.subnet import number_network
from testbed.network.model import Channel, Network, Site
from testbed.spec.network.topology import Topology
from testbed.spec.run import Compute
from testbed.terminal.path_table import render_paths

MAX_ROWS = 30
"""Maximum number of sites or links listed."""
EMPTY_CELL = "\N{MIDDLE DOT}"


def render_network(topology: Topology, width: int, compute: Compute | None = None) -> RenderableType:
    """Render a description of a network in at most `width` columns, with the workers' paths if it has a `compute`."""
    network = topology.network
    parts: list[RenderableType] = [Text(describe_topology(topology), style="bold")]
    if topology.source:
        parts.append(Text(f"Source: {topology.source}"))
    if topology.rates_note:
        parts.append(Text(topology.rates_note))
    if topology.has_missing_rates:
        parts.append(Text(_describe_missing_rates(topology)))
    if topology.events:
        parts.append(Text("Links change during a run; initial values are shown below."))
    parts += [Text(), _render_sites(network)]
    num_pairs = len(network.sites) * (len(network.sites) - 1) // 2
    if 0 < len(network.links) <= MAX_ROWS and len(network.links) < max(num_pairs, 4):  # the matrices cover full meshes
        parts += [Text(), _render_links(network, topology.allows_unshaped)]
    if network.controller is not None:
        parts += _render_numbering(network)
    if compute is not None:
        parts += [Text(), render_paths(network, compute)]
    return Group(*parts, *_render_matrices(network, width, topology.has_missing_rates))


def _describe_missing_rates(topology: Topology) -> str:
    hint = f"add one to the experiment ({topology.bandwidth_key}: 100 Mbit/s)."
    if topology.bandwidth_key == "bandwidth":
        return f"No link bandwidth is set; {hint}"
    links = topology.network.links
    names = [f"{link.a} to {link.b}" for link in links if link.is_unshaped]
    return f"No bandwidth is set for {len(names)} of the {len(links)} links ({format_names(names)}); {hint}"


def build_network_table(topologies: Iterable[Topology]) -> RenderableType:
    """Build a table with one row per network."""
    table = _create_grid("name", "sites", "links", "workers", "source")
    for topology in topologies:
        network = topology.network
        counts = (len(network.sites), len(network.links), len(network.workers))
        table.add_row(network.name, *map(str, counts), topology.source or "synthetic")
    return table


def _render_sites(network: Network) -> RenderableType:
    """Build a table of the sites with their hosts and LANs."""
    table = _create_grid("site", "hosts", "LAN link per host")
    host_sites = [site for site in network.sites if site.hosts]
    for site in host_sites[:MAX_ROWS]:
        lan = "unlimited" if site.lan == network.framing else describe_channel(site.lan)
        if site.up_rate is not None:
            lan = f"{format_rate(site.up_rate)} up, {lan.replace(',', ' down,', 1)}"
        table.add_row(site.name, format_hosts(site), lan)
    omitted = {"more with hosts": len(host_sites) - MAX_ROWS, "without hosts": len(network.sites) - len(host_sites)}
    for label, count in omitted.items():
        if count > 0:
            table.add_row(f"{count} {label}")
    return table


def _render_links(network: Network, allows_unshaped: bool) -> RenderableType:
    def describe(channel: Channel) -> str:
        return ("unlimited, " if allows_unshaped and channel.rate is None else "") + describe_channel(channel)

    table = _create_grid("link", "forward (one-way)", "reverse")
    for link in network.links:
        reverse = "same" if link.backward == link.forward else describe(link.backward)
        table.add_row(f"{link.a} > {link.b}", describe(link.forward), reverse)
    return table


def _render_numbering(network: Network) -> list[RenderableType]:
    """Render the identifiers that a user's controller sees."""
    numbering = number_network(network)
    switches = _create_grid("switch", "datapath ID", "ports")
    for site, dpid in numbering.dpids.items():
        ports = sorted((number, peer) for (owner, peer), number in numbering.ports.items() if owner == site)
        switches.add_row(Text(site), str(dpid), Text(", ".join(f"{number}: {peer}" for number, peer in ports)))
    hosts = _create_grid("host", "address", "MAC address")
    for host, address in numbering.addresses.items():
        hosts.add_row(host, address, numbering.macs[host])
    parts: list[RenderableType] = [Text(), switches, Text(), hosts]
    if network.has_unknown_routes:
        parts += [Text(), Text("The controller chooses the paths; the values below are those of the shortest ones.")]
    return parts


def _create_grid(*headings: str) -> Table:
    table = Table.grid(padding=(0, 2, 0, 0))
    for _ in headings:
        table.add_column(overflow="fold")
    table.add_row(*(Text(heading, style="dim") for heading in headings))
    return table


def _render_matrices(network: Network, width: int, has_missing_rates: bool) -> list[RenderableType]:
    """Render the RTT and bottleneck bandwidth between the first hosts of each pair of sites."""
    sites = [site for site in network.sites if site.hosts]
    if not any(_pick_hosts(a, b) for a in sites[:MAX_ROWS] for b in sites[:MAX_ROWS]):
        return []
    parts: list[RenderableType] = []
    if len(sites) > MAX_ROWS:
        parts += [Text(), Text(f"Between the first {MAX_ROWS} of the {len(sites)} sites with hosts:")]
        sites = sites[:MAX_ROWS]
    parts += _render_matrix("RTT in ms", sites, lambda a, b: 1e3 * routes.compute_rtt(network, a, b), width)
    if has_missing_rates:
        return parts
    parts += _render_rates("Bottleneck bandwidth", partial(routes.get_bottleneck_rate, network), sites, width)
    return parts + _render_rates("Limit per connection", partial(routes.get_connection_limit, network), sites, width)


def _render_rates(
    title: str, get_rate: Callable[[str, str], float | None], sites: Sequence[Site], width: int
) -> list[RenderableType]:
    """Render a matrix of rates, one line if they are all equal, or nothing if none is set."""
    rates = [get_rate(*pair) for a in sites for b in sites if (pair := _pick_hosts(a, b))]
    if (lowest := min(filter(None, rates), default=None)) is None:
        return []
    if len(set(rates)) == 1:
        return [Text(), Text(f"{title}: {format_rate(lowest)} for all pairs.", style="bold")]
    size, unit = choose_rate_unit(lowest)
    title = f"{title} in {unit}, from row to column"
    return list(_render_matrix(title, sites, lambda a, b: (get_rate(a, b) or math.inf) / size, width))


def _pick_hosts(a: Site, b: Site) -> tuple[str, str] | None:
    """Pick one host from each site. Within a site, return None unless it has two hosts and a shaped LAN."""
    if a != b:
        return a.hosts[0], b.hosts[0]
    return (a.hosts[0], a.hosts[1]) if len(a.hosts) > 1 and a.port != Channel(mtu=a.lan.mtu) else None


def _format_cell(number: float | None) -> str:
    return EMPTY_CELL if number is None else "\N{INFINITY}" if math.isinf(number) else format_range([number])


def _render_matrix(
    title: str, sites: Sequence[Site], measure: Callable[[str, str], float | None], width: int
) -> Iterable[RenderableType]:
    """Yield a square matrix with numbered columns, split if it is wider than the terminal."""
    cells = []
    for a in sites:
        ends = [_pick_hosts(a, b) for b in sites]
        values = [measure(*pair) if pair else None for pair in ends]
        cells.append([_format_cell(number) for number in values])
    names = [f"{number} {site.name}" for number, site in enumerate(sites, 1)]
    name_width = max(map(cell_len, names))
    cell_width = max(len(cell) for row in cells for cell in row)
    column = cell_width + (2 if name_width + len(sites) * (cell_width + 2) <= width else 1)
    num_chunks = math.ceil(len(sites) / max(1, (width - name_width) // column))
    chunk_size = math.ceil(len(sites) / num_chunks)
    yield Text()
    yield Text(title, style="bold")
    for start in range(0, len(sites), chunk_size):
        numbers = range(start, min(start + chunk_size, len(sites)))
        yield Text(" " * name_width + "".join(f"{number + 1:>{column}}" for number in numbers), style="dim")
        for name, row in zip(names, cells, strict=True):
            padding = " " * (name_width - cell_len(name))
            yield Text(name + padding + "".join(f"{row[number]:>{column}}" for number in numbers))
