"""Warnings about a key of the network that replaces what another one says."""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace

from testbed.api.datatypes import Severity
from testbed.listing import list_names
from testbed.network.dynamics import Event
from testbed.network.model import Channel, Network
from testbed.spec.caveat import Caveat
from testbed.spec.network.topology import Topology
from testbed.spec.parsing.units import RATE, format_quantity

MAX_SWEPT_RATIO = 3
"""Ratio between symmetric links up to which a sweep of `bandwidth` is assumed to equalise them on purpose."""
MAX_NAMED_LINKS = 3


def check_replaced_settings(topologies: Sequence[Topology]) -> Iterator[Caveat]:
    """Find replaced values of links, and servers that become workers, in the networks of a sweep."""
    caveats = [*_check_bandwidths(topologies), *_check_traces(topologies), *_check_servers(topologies)]
    for topology in topologies:
        caveats += _check_loss(topology)
    yield from dict.fromkeys(caveats)


def _name_channels(network: Network) -> dict[str, Channel]:
    channels = {}
    for link in network.links:
        channels[f"from {link.a} to {link.b}"] = link.forward
        channels[f"from {link.b} to {link.a}"] = link.backward
    return channels


def _remove_spared(original: Network, topology: Topology) -> Network:
    """Return a network without the links, and the hosts on LANs, that `bandwidth` spares."""
    spared = topology.script_findings.spared_links
    if not spared:
        return original
    ends = {end for link in spared for end in link}
    sites = tuple(
        replace(site, hosts=tuple(host for host in site.hosts if host not in ends)) for site in original.sites
    )
    links = tuple(link for link in original.links if (link.a, link.b) not in spared)
    return replace(original, sites=sites, links=links)


def _check_bandwidths(topologies: Sequence[Topology]) -> Iterator[Caveat]:
    """Find links with unequal bandwidths that the network's `bandwidth` makes equal."""
    replacements: dict[Network, set[float]] = defaultdict(set)
    for topology in topologies:
        if topology.original and topology.bandwidth:
            replacements[_remove_spared(topology.original, topology)].add(topology.bandwidth)
    for original, values in replacements.items():
        channels = _name_channels(original)
        if original.script:  # the key also applies to the links of a script's hosts
            channels |= {f"of {site.hosts[0]}": site.uplink for site in original.sites if site.hosts}
        rates = {name: channel.rate or min(values) for name, channel in channels.items()}
        replaced = {name: rates[name] for name in rates if channels[name].rate and {rates[name]} != values}
        if len(set(rates.values())) <= 1 or not replaced:
            continue
        is_symmetric = all(link.forward.rate == link.backward.rate for link in original.links)
        is_similar = max(rates.values()) <= MAX_SWEPT_RATIO * min(rates.values())
        severity: Severity = "note" if len(values) > 1 and is_symmetric and is_similar else "warning"
        name = min(replaced, key=replaced.__getitem__)
        example = f"{format_quantity(replaced[name], RATE)} {name}"
        text = f"network.bandwidth makes all links equal, and replaces the {example}"
        action = 'to keep their differences, set bandwidths only on links, and scale them with "slowdown"'
        yield Caveat("replaced", severity, text, action=action)


def _check_loss(topology: Topology) -> Iterator[Caveat]:
    """Find links with unequal loss that the network's `loss` makes equal."""
    if topology.original is None or topology.loss is None:
        return
    losses = {name: channel.loss for name, channel in _name_channels(topology.original).items()}
    if len(set(losses.values())) > 1:
        name = max(losses, key=losses.__getitem__)
        text = f"network.loss applies to all links, and replaces the {100 * losses[name]:g}% {name}"
        yield Caveat("replaced", "warning", text, action="to keep their differences, give each link its own loss")


def _check_traces(topologies: Sequence[Topology]) -> Iterator[Caveat]:
    """Find links whose bandwidth a sweep varies, although a trace sets it in those configurations."""
    rates: dict[tuple[str, str, str], set[float | None]] = defaultdict(set)
    for topology in topologies:
        traced = {hop for event in topology.events for hop in _list_traced_hops(event)}
        if not traced:
            continue
        network = topology.network
        for link in network.links:
            for hop, channel in (((link.a, link.b), link.forward), ((link.b, link.a), link.backward)):
                if hop in traced:
                    rates[network.name, *hop].add(channel.rate)
    hops = [f"from {source} to {target}" for (_, source, target), values in rates.items() if len(values) > 1]
    if hops:
        text = f"A trace replaces the swept bandwidth {list_names(hops, MAX_NAMED_LINKS)}"
        action = 'to scale the trace, sweep the "slowdown" of an event "at: 0 s" on the same links'
        yield Caveat("replaced", "warning", text, action=action)


def _list_traced_hops(event: Event) -> list[tuple[str, str]]:
    """Return the directions of links whose bandwidth an event takes from a trace."""
    hops: list[tuple[str, str]] = []
    if event.steps or "up" in event.series:
        hops += event.links
    if event.steps or "down" in event.series:
        hops += [(b, a) for a, b in event.links]
    return hops


def _check_servers(topologies: Sequence[Topology]) -> Iterator[Caveat]:
    """Find a dedicated server that becomes a worker when `server` names another host or site."""
    dedicated = set()
    for topology in topologies:
        network = topology.network
        if network.server not in network.workers:
            dedicated.add((network.name, network.server))
    for topology in topologies:
        network = topology.network
        for host in network.workers:
            was_server = host == topology.former_server or (network.name, host) in dedicated
            if was_server and host != network.server:
                text = f"{host} trains as a worker when network.server names another host or site"
                action = 'to move the server and keep the workers, use "relax.server", or list the "workers"'
                yield Caveat("replaced", "warning", text, action=action)
                return
