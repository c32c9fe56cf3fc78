"""Links that change during a run: combine effects with a start and an end into the state of each link over time.

Pure functions. Effects may overlap: a link is what the file says, with all effects that are active at the moment
applied, those of traces before all others, and then the earliest first. So an effect that ends undoes its own change
and no other. A link that is cut stays so, whatever else happens to it meanwhile.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from testbed.network.model import Change, Channel, Link, Network


@dataclass(frozen=True)
class Effect:
    """A temporary or permanent change of a link. None leaves a value unchanged."""

    start: float
    """seconds since training began."""
    end: float
    """infinite if the change is permanent."""
    a: str
    b: str
    slow: float = 1.0
    """the rate is divided by this."""
    rate: float | None = None
    delay: float | None = None
    loss: float | None = None
    """1 cuts the link."""
    order: float = 1.0
    """Effects of a lower one are applied first: 0 for steps of a trace, whose rate others slow down or replace."""

    def on(self, link: Link) -> Link:
        """Return the link with this effect applied in both directions."""
        return replace(link, forward=self._channel(link.forward), backward=self._channel(link.backward))

    def _channel(self, channel: Channel) -> Channel:
        values = {name: value for name in ("rate", "delay", "loss") if (value := getattr(self, name)) is not None}
        if channel.loss == 1:
            values["loss"] = 1.0
        channel = replace(channel, **values)
        return channel if channel.rate is None else replace(channel, rate=channel.rate / self.slow)


def timeline(network: Network, effects: Sequence[Effect], horizon: float) -> tuple[Change, ...]:
    """Return every change of a link before the horizon, in order of time and then of the network's links."""
    changes: list[Change] = []
    for link in network.links:
        own = [effect for effect in effects if {effect.a, effect.b} == {link.a, link.b}]
        changes += _of_link(link, sorted(own, key=lambda effect: (effect.order, effect.start)), horizon)
    return tuple(sorted(changes, key=lambda change: change.time))


def _of_link(link: Link, effects: Sequence[Effect], horizon: float) -> list[Change]:
    """Return the changes of one link. `effects` are applied in this order."""
    boundaries: dict[float, list[int]] = {}
    for number, effect in enumerate(effects):
        for moment in (effect.start, effect.end):
            if moment < horizon:
                boundaries.setdefault(moment, []).append(number)
    changes, current, active = [], link, set[int]()
    for time in sorted(boundaries):
        active |= set(boundaries[time])
        active = {number for number in active if effects[number].end > time}
        changed = link
        for number in sorted(active):
            changed = effects[number].on(changed)
        if changed != current:
            changes.append(Change(time, changed))
            current = changed
    return changes


def with_peak_links(network: Network, changes: Sequence[Change]) -> Network:
    """Return the network with every link at its highest rate and longest delay, for the size of socket buffers."""

    def peak(old: Channel, new: Channel) -> Channel:
        rates = [channel.rate for channel in (old, new) if channel.rate is not None]
        return replace(old, rate=max(rates, default=None), delay=max(old.delay, new.delay))

    links = {(link.a, link.b): link for link in network.links}
    for change in changes:
        ends, new = (change.link.a, change.link.b), change.link
        old = links[ends]
        links[ends] = Link(*ends, peak(old.forward, new.forward), peak(old.backward, new.backward))
    return replace(network, links=tuple(links.values()))
