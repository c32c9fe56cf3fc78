"""The commented YAML file of a measured network."""

import json
import re
import textwrap
from collections.abc import Iterator, Sequence
from itertools import permutations

from testbed.network.model import Channel
from testbed.spec.parsing.site_names import MAX_SITE_NAME
from testbed.spec.parsing.units import DURATION, PERCENTAGE, SIZE, Quantity, format_quantity
from testbed.tools.measure.estimates import compute_retransmitted_fraction, estimate_goodput, format_rate
from testbed.tools.measure.fit import Direction, FittedNetwork, FittedSite
from testbed.tools.measure.records import Pair, list_incoming, list_outgoing


def format_network_file(network: FittedNetwork, findings: Sequence[str]) -> str:
    """Return the file's text. `findings` become part of its `source`, which `testbed network show` prints."""
    source = " ".join([f"Measured with ping and iperf3 on {network.measurements.date}.", *findings])
    lines = [
        "# Written by `testbed network measure`. Comments give goodputs, whereas a `bandwidth` includes headers.",
        "source: >-",
        textwrap.indent(textwrap.fill(source, 110, break_long_words=False, break_on_hyphens=False), "  "),
        "",
        *_Formatter(network).iter_lines(),
    ]
    return "\n".join(lines) + "\n"


def name_workers(network: FittedNetwork) -> dict[str, str]:
    """Return the name that each measured host has in the file."""
    return {host: f"w{number}" for number, host in enumerate(network.hosts, 1)}


def _format(value: float, kind: Quantity) -> str:
    if kind is DURATION and not value:
        return "0 ms"
    return format_quantity(float(f"{value:.3g}"), kind)


def _name_sites(hosts: Sequence[str]) -> dict[str, str]:
    """Name a site after each host, so that no name is that of another site or of a worker."""
    names: dict[str, str] = {}
    for number, host in enumerate(hosts, 1):
        name = host.rpartition("@")[2][: MAX_SITE_NAME - 20]
        if re.fullmatch(r"w\d+|server|", name.casefold()) or name.casefold() in map(str.casefold, names.values()):
            name = f"site {number}"
        names[host] = name
    return names


class _Formatter:
    def __init__(self, network: FittedNetwork) -> None:
        self._network = network
        self._measurements = network.measurements
        self._workers = name_workers(network)
        self._names = _name_sites(network.hosts)
        # what-if can move only a server that is a host of its own. On a shaped LAN, that would add an interface.
        self._server = "w1" if network.sites[0].lan else "server"

    def iter_lines(self) -> Iterator[str]:
        """Yield all keys but `source`."""
        network = self._network
        yield f"server: {self._server}  # on {network.hosts[0]}"
        yield f"workers: [{', '.join(self._workers.values())}]  # remove those that do not train"
        yield "routes: fewest-links  # each pair uses the path that was measured"
        if network.framing != Channel():
            yield f"mtu: {network.framing.mtu}"
        yield from self._iter_tcp()
        yield "\nsites:"
        for site in network.sites:
            yield from self._iter_site(site)
        yield "\nlinks:"
        for site in network.sites:
            yield from self._iter_access_links(site)
        for link in network.links:
            for pair in list_outgoing(link.a.hosts, link.b.hosts):
                yield self._describe_pair(pair)
                yield self._describe_pair((pair[1], pair[0]))
            ends = self._get_edge(link.a), self._get_edge(link.b)
            yield from self._iter_link(ends, link.rtt, (link.forward, link.backward))

    def _iter_tcp(self) -> Iterator[str]:
        yield "\ntcp:"
        for name in self._network.hosts:
            host = self._measurements.hosts[name]
            buffers = f"{_format(host.send_buffer, SIZE)} to send and {_format(host.receive_buffer, SIZE)} to receive"
            slow_start = "slow start" if host.slow_start_after_idle else "no slow start"
            yield f"  # {name}: {host.congestion}, {slow_start} after idle, buffers of {buffers}"
        tcp = self._network.tcp
        yield f"  congestion: {tcp.congestion}"
        yield f"  slow_start_after_idle: {json.dumps(tcp.slow_start_after_idle)}"
        yield f"  buffer: {_format(tcp.buffer, SIZE) if tcp.buffer else 'default'}"

    def _get_name(self, site: FittedSite) -> str:
        return next(self._names[host] for host in site.hosts if host not in site.slow_hosts)

    def _get_edge(self, site: FittedSite) -> str:
        """Return the name of the site at which the links to other sites end."""
        name = self._get_name(site)
        return f"{name} edge" if site.access else name

    def _iter_site(self, site: FittedSite) -> Iterator[str]:
        for host in site.hosts:
            yield self._describe_host(host)
        yield from map(self._describe_pair, permutations(site.hosts, 2))
        hosts = [self._workers[host] for host in site.hosts if host not in site.slow_hosts]
        if "w1" in hosts and self._server not in hosts:
            hosts.append(self._server)
        keys = f"hosts: [{', '.join(hosts)}]"
        if site.lan:
            keys += f", lan: {{{self._format_limits(site.lan)}, delay: {_format(site.lan_delay, DURATION)}}}"
        yield f'  "{self._get_name(site)}": {{{keys}}}'
        for host in site.slow_hosts:
            yield f'  "{self._names[host]}": {{hosts: [{self._workers[host]}]}}'
        if site.access:
            yield f'  "{self._get_edge(site)}": {{}}  # the far end of the access link'

    def _iter_access_links(self, site: FittedSite) -> Iterator[str]:
        name = self._get_name(site)
        for host, directions in site.slow_hosts.items():
            yield f"  # {host} is slower than the other hosts of its site."
            yield from self._iter_link((self._names[host], name), 2 * site.lan_delay, directions)
        if site.access:
            yield f"  # The access link that all paths of {', '.join(site.hosts)} share; forward is the uplink."
            yield from self._iter_link((name, self._get_edge(site)), 0.0, site.access)

    def _iter_link(self, ends: tuple[str, str], rtt: float, directions: Sequence[Direction]) -> Iterator[str]:
        yield f'  - between: ["{ends[0]}", "{ends[1]}"]'
        yield f"    rtt: {_format(rtt, DURATION)}"
        for key, direction in zip(("forward", "backward"), directions, strict=True):
            line = f"    {key}: {{{self._format_limits(direction)}, queue: {_format(direction.queue, DURATION)}}}"
            if not direction.is_bottleneck:
                line += "  # assumed: never the bottleneck"
            yield line

    def _format_limits(self, direction: Direction) -> str:
        keys = [f"bandwidth: {format_rate(direction.goodput * self._network.framing.overhead)}"]
        if direction.connection_limit:
            keys.append(f"connection_bandwidth: {format_rate(direction.connection_limit)}")
        if direction.loss:
            keys.append(f"loss: {_format(direction.loss, PERCENTAGE)}")
        return ", ".join(keys)

    def _describe_host(self, host: str) -> str:
        text = f"  # {self._workers[host]} is {host} ({self._measurements.hosts[host].address})"
        if flows := self._measurements.find_test(list_outgoing([host], self._network.hosts)):
            text += f", {format_rate(estimate_goodput(flows))} to all others at once"
        if flows := self._measurements.find_test(list_incoming([host], self._network.hosts)):
            text += f", {format_rate(estimate_goodput(flows))} from them"
        return text

    def _describe_pair(self, pair: Pair) -> str:
        single = self._measurements.find_test([pair], is_parallel=False)
        parallel = self._measurements.find_test([pair])
        probes = self._measurements.list_probes(pair)
        retransmitted = compute_retransmitted_fraction(single[0])
        parts = [
            f"{format_rate(estimate_goodput(single))} with 1 stream ({retransmitted:.2%} retransmitted)",
            f"{format_rate(estimate_goodput(parallel))} with {parallel[0].num_streams}",
            f"RTT {_format(self._measurements.get_rtt(pair), DURATION)}",
            f"{probes.count(None)} of {len(probes)} pings lost",
        ]
        return f"  # {pair[0]} to {pair[1]}: {', '.join(parts)}"
