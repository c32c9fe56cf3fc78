"""Scale all rates of a network by one factor, so that equally scaled messages take as long as the original ones.

Delays do not change, and neither does the size of packets. So whatever is counted in packets, such as TCP's initial
window and the smallest queues, is larger in relation to the scaled rates than to the original ones.
"""

from __future__ import annotations

from dataclasses import replace

from testbed.network.dynamics import Event
from testbed.network.model import SMALLEST_QUEUE, Channel, Link, Network, Tcp
from testbed.network.traffic import Traffic


def scaled_network(network: Network, share: float) -> Network:
    """Return the network with all rates multiplied by `share`."""
    links = tuple(
        Link(link.a, link.b, _channel(link.forward, share), _channel(link.backward, share)) for link in network.links
    )
    sites = tuple(replace(site, lan=_channel(site.lan, share)) for site in network.sites)
    return replace(network, links=links, sites=sites)


def _channel(channel: Channel, share: float) -> Channel:
    """Scale the rate, and the queue if the file sets its size; otherwise the size follows from the rate."""
    if channel.rate is None:
        return channel
    queue = None if channel.queue is None else scaled_buffer(channel.queue, share)
    return replace(channel, rate=channel.rate * share, queue=queue)


def scaled_buffer(size: int, share: float) -> int:
    """Return the scaled size of a queue or buffer in bytes: at least twenty packets, but never more than before."""
    return max(min(size, SMALLEST_QUEUE), round(size * share))


def scale_tcp(tcp: Tcp, factor: float) -> Tcp:
    """Return the settings with explicit buffer limits multiplied by `factor`."""
    receive, send = (size and scaled_buffer(size, factor) for size in (tcp.buffer, tcp.send_buffer))
    return replace(tcp, buffer=receive, send_buffer=send)


def scaled_event(event: Event, share: float) -> Event:
    """Return the event with scaled rates; factors and delays do not change."""
    numbers = {name: value * share if name == "rate" else value for name, value in event.numbers.items()}
    return replace(event, numbers=numbers, steps=tuple((time, rate * share) for time, rate in event.steps))


def scaled_traffic(traffic: Traffic, share: float) -> Traffic:
    """Return traffic with as many transfers, each scaled in size."""
    size = None if traffic.size is None else traffic.size * share
    return replace(traffic, rate=traffic.rate * share, size=size)
