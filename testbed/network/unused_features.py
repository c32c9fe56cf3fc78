"""Detection of ECMP, ECN and DCTCP where they cannot have an effect."""

from collections.abc import Iterator

from testbed.network.model import Network, Tcp
from testbed.network.routes import has_multiple_paths


def iter_unused_features(network: Network, tcp: Tcp) -> Iterator[tuple[str, str]]:
    """Yield each problem, with the action that solves it."""
    if network.ecmp and not has_multiple_paths(network):
        problem = "ECMP has no effect, because no two paths between hosts have the same delay and number of links"
        yield problem, 'give the paths equal delays, or remove "ecmp"'
    if tcp.congestion == "dctcp" and not network.has_ecn:
        yield "DCTCP behaves like Reno, because no queue marks packets", 'add e.g. "ecn: 20 kB" to the network'
    if not network.has_ecn:
        return
    if tcp.congestion == "bbr":
        yield "BBR ignores ECN marks", 'use "congestion: dctcp" or "cubic", or remove "ecn"'
    ports = {f"the LAN of {site.name}": site.port for site in network.sites if site.hosts}
    for link in network.links:
        ports |= link.ports
    for name, channel in ports.items():
        if channel.ecn_threshold and channel.queue and channel.ecn_threshold >= channel.queue:
            problem = f"ECN has no effect on {name}, whose default queue is full before it reaches the threshold"
            yield problem, 'lower "ecn", or set a larger "queue"'
            return
