"""Descriptions of what a run executes on: its network, TCP settings and compute model."""

from collections.abc import Collection, Iterable, Sequence
from itertools import combinations
from typing import NamedTuple

from testbed.analysis.text.events import LOSS
from testbed.listing import format_count, join_names, join_truncated
from testbed.network.model import Channel, Link, Network, Tcp
from testbed.network.routes import compute_rtt, find_idle_links
from testbed.paths import NETWORKS
from testbed.spec.engines import ENGINES
from testbed.spec.network.presets import PRESETS
from testbed.spec.run import Compute, RunSpec
from testbed.spec.sim_limits import BUFFER

MAX_PAIRED_SITES = 100
"""Maximum number of sites between which all RTTs are computed."""
RATE_UNITS = ((1e12, "Tbit/s"), (1e9, "Gbit/s"), (1e6, "Mbit/s"), (1e3, "kbit/s"), (1.0, "bit/s"))
LIMIT_PHRASES = {
    "connection": "a limit of {} per connection",
    "host": "hosts that process {}",
    "message": "a cost of {} per message",
    "mtu": "an MTU of {} bytes",
    "ecn": "{}",
    "ecmp": "{}",
}
"""The phrase for each value of `format_limits`."""


class LinkRanges(NamedTuple):
    """Ranges over the links of some networks, with their units. One that does not apply is empty."""

    bandwidth: str
    rtt: str
    destination: str
    """The words " to the server" if all round trips lead there."""
    loss: str


def describe_network(network: Network, ignored: Collection[str] = ()) -> str:
    """Describe a network, such as "8 workers, star, with a bandwidth of 10-100 Mbit/s".

    Bandwidths are those of the links that a route uses. RTTs are between the server and the workers, or between
    workers if there is no server. A LAN is included if it is slower than all links, or if a link is unshaped. Settings
    in `ignored` were not simulated and are omitted.
    """
    phrases = list_link_phrases([network], ignored) + describe_limits(network, ignored)
    if not phrases:
        return name_network(network)
    return f"{name_network(network)}, with {join_names(phrases)}"


def name_network(network: Network) -> str:
    """Return the size and name of a network, such as "8 workers, star"."""
    return f"{format_count(len(network.workers), 'worker')}, {_format_name(network)}"


def describe_layout(network: Network) -> str:
    """Describe a network without the name of any file or host, such as "8 workers at 3 sites (ring)"."""
    workers = format_count(len(network.workers), "worker")
    if network.machines:
        return f"{workers} on real hosts"
    sites = {network.get_site(worker).name for worker in network.workers}
    text = f"{workers} at {format_count(len(sites), 'site')}"
    if _is_builtin(network):
        text += f" ({network.name})"
    return text


def _is_builtin(network: Network) -> bool:
    return network.name in PRESETS or network.name in {path.stem for path in NETWORKS.glob("*.yaml")}


def _format_name(network: Network) -> str:
    """Return the name of a built-in network as it is, and mark any other, which may be any word, as a name."""
    if network.machines:
        return f"real hosts ({join_truncated(network.machines)})"
    if network.name == "custom" or _is_builtin(network):
        return network.name
    return f'topology "{network.name}"'


def list_link_phrases(networks: Sequence[Network], ignored: Collection[str]) -> list[str]:
    """Describe the ranges of bandwidth, round-trip time and packet loss over one or more networks."""
    ranges = format_link_ranges(networks, ignored)
    phrases = []
    if ranges.bandwidth:
        phrases.append(f"a bandwidth of {ranges.bandwidth}")
    if ranges.rtt:
        phrases.append(f"a round-trip time{ranges.destination} of {ranges.rtt}")
    if ranges.loss:
        phrases.append(f"a packet loss of {ranges.loss}")
    return phrases


def format_link_ranges(networks: Sequence[Network], ignored: Collection[str]) -> LinkRanges:
    """Format the ranges of bandwidth, RTT and packet loss; see `describe_network`."""
    channels: list[Channel] = []
    access_links: list[Channel] = []
    rtts: list[float] = []
    destination = " to the server"
    for network in networks:
        lans = _list_limiting_lans(network)
        channels += _list_wan_channels(network) + lans
        for site in network.sites:
            if site.hosts and site.up_rate:
                access_links += [site.uplink, site.lan]
        path_rtts = []
        if links := _list_routed_links(network):
            path_rtts = _compute_rtts(network)
            rtts += path_rtts or [link.rtt for link in links]
        else:
            rtts += [2 * lan.delay for lan in lans]
        if not path_rtts or network.server is None:
            destination = ""

    bandwidth = _format_bandwidths(channel.rate for channel in channels + access_links)
    if any(network.machines for network in networks):
        bandwidth = ""
    rtt = ""
    if any(rtts):
        rtt = f"{format_range(1e3 * value for value in rtts)} ms"
    loss = ""
    if any(channel.loss for channel in channels) and LOSS not in ignored:
        loss = f"{format_range(100 * channel.loss for channel in channels)}%"
    return LinkRanges(bandwidth, rtt, destination, loss)


def _list_routed_links(network: Network) -> list[Link]:
    idle = set(find_idle_links(network))
    return [link for link in network.links if link not in idle]


def _list_wan_channels(network: Network) -> list[Channel]:
    channels = []
    for link in _list_routed_links(network):
        channels += [link.forward, link.backward]
    return channels


def _list_limiting_lans(network: Network) -> list[Channel]:
    """Return the LANs that are slower than all links, or all LANs in use if a link is unshaped."""
    if not network.links:
        return [site.lan for site in network.sites]
    lans = [site.lan for site in network.sites if site.hosts]
    links = _list_routed_links(network)
    if not links or any(link.is_unshaped for link in links):
        return lans
    slowest = min(channel.rate or 0.0 for channel in _list_wan_channels(network))
    return [lan for lan in lans if lan.rate and lan.rate < slowest]


def describe_limits(network: Network, ignored: Collection[str] = ()) -> list[str]:
    """Describe the limits per connection and per host, the MTU, ECN and ECMP, if they are set and not `ignored`."""
    return [LIMIT_PHRASES[key].format(value) for key, value in format_limits(network, ignored).items()]


def format_limits(network: Network, ignored: Collection[str]) -> dict[str, str]:
    """Format the value of each limit that is set and not `ignored`, by its key in `LIMIT_PHRASES`."""
    values = {}
    if network.has_connection_limits and "connection_bandwidth" not in ignored:
        channels = _list_wan_channels(network) + [site.lan for site in network.sites]
        limits = [channel.connection_bandwidth for channel in channels]
        values["connection"] = _format_bandwidths(limits)
    hosts = [site.processing for site in network.sites if site.hosts]
    values["host"] = _format_bandwidths(host.throughput for host in hosts)
    if costs := [1e3 * host.per_message for host in hosts if host.per_message]:
        values["message"] = f"{format_range(costs)} ms"
    if network.framing != Channel() and "mtu" not in ignored:
        values["mtu"] = str(network.framing.mtu)
    if network.has_ecn and "ecn" not in ignored:
        thresholds = [channel.ecn_threshold / 1e3 for channel in network.list_channels() if channel.ecn_threshold]
        if thresholds:
            values["ecn"] = f"ECN from {format_range(thresholds)} kB"
        else:
            values["ecn"] = "ECN"
    if network.ecmp and "ecmp" not in ignored:
        values["ecmp"] = "ECMP"
    return {key: value for key, value in values.items() if value}


def _compute_rtts(network: Network) -> list[float]:
    """Return the inter-site RTTs in seconds: server to workers, or between all workers if there is no server."""
    site_workers = {network.get_site(worker).name: worker for worker in network.workers}
    if network.server is not None:
        pairs = [(network.server, worker) for worker in site_workers.values()]
    else:
        workers = list(site_workers.values())
        if len(workers) > MAX_PAIRED_SITES:  # in a star, these sites include the extremes
            workers[1:] = sorted(workers[1:], key=lambda worker: compute_rtt(network, workers[0], worker))
            del workers[MAX_PAIRED_SITES // 2 : -MAX_PAIRED_SITES // 2]
        pairs = list(combinations(workers, 2))
    return [compute_rtt(network, a, b) for a, b in pairs if network.get_site(a) != network.get_site(b)]


def _format_bandwidths(values: Iterable[float | None]) -> str:
    """Format the range of the rates that are set, in the unit that suits the lowest."""
    rates = [rate for rate in values if rate is not None]
    if not rates:
        return ""
    size, unit = choose_rate_unit(min(rates))
    return f"{format_range(rate / size for rate in rates)} {unit}"


def choose_rate_unit(rate: float) -> tuple[float, str]:
    """Return the size in bit/s and the name of the largest unit in which `rate` is at least 1."""
    return next((size, unit) for size, unit in RATE_UNITS if round(rate) >= size or size == 1.0)


def format_range(values: Iterable[float]) -> str:
    """Format the range of `values` to three significant digits: "10-100", or "10" if they are all equal."""
    numbers = list(values)
    low = _format_number(min(numbers))
    high = _format_number(max(numbers))
    if low == high:
        return low
    return f"{low}\N{EN DASH}{high}"


def _format_number(value: float) -> str:
    """Format a number to three significant digits, writing large numbers in full."""
    if abs(value) >= 100:
        return f"{value:.0f}"
    return f"{value:.3g}"


def list_step_notes(compute: Compute) -> list[str]:
    """Return the remarks that follow the speed of a worker, in parentheses."""
    notes = []
    if compute.flops and compute.step:
        notes.append(f"{_format_number(1e3 * compute.step)} ms per step")
    if compute.profile:
        notes.append(compute.profile)
    if compute.base:
        notes.append(f"{_format_number(1e3 * compute.base)} ms for any batch size")
    return notes


def list_tcp_options(tcp: Tcp) -> list[str]:
    """Describe the TCP settings other than the congestion control and the buffers."""
    parts = []
    if tcp.slow_start_after_idle:
        parts.append("slow start after idle")
    else:
        parts.append("no slow start after idle")
    if tcp.streams > 1:
        parts.append(f"{tcp.streams} streams")
    return parts


def format_buffers(run: RunSpec, ignored: Collection[str] = (BUFFER,)) -> str:
    """Describe a run's socket buffers, at full size if the run is scaled."""
    if ENGINES[run.engine].simulated and (run.tcp.buffer is None or BUFFER in ignored):
        return "unlimited buffers"
    if ENGINES[run.engine].real_network:
        return "the hosts' own buffers"
    if run.tcp.buffer is None:
        return "buffers sized for the path"
    if run.tcp.send_buffer is not None:
        return "stock Linux buffers"
    return f"{_format_number(run.tcp.buffer / run.workload.scale / 1e6)} MB buffers"
