"""Attribution of a wait from port counters alone, for programs and for messages that never arrived."""

from functools import cached_property
from itertools import pairwise

from testbed.analysis.bottleneck.causes import Attribution
from testbed.analysis.bottleneck.port_states import PortPath, PortStates
from testbed.analysis.bottleneck.transfer_limits import RateLimits
from testbed.network.model import Channel
from testbed.spec.run import RunSpec

MIN_UTILISATION = 0.3
"""Utilisation from which a limit explains a wait. Counters average over the steps between the transfers."""
_LONG_TRANSFER = 1e12
"""Bytes that exceed any TCP window."""


class CounterLimits:
    """The limits that the port counters of one run show. A link is assumed to be used only while workers wait."""

    def __init__(self, spec: RunSpec, ports: PortStates) -> None:
        self._spec = spec
        self._ports = ports
        self._limits = RateLimits(spec, ports)

    def attribute(self, instant: float) -> list[Attribution]:
        """Divide an instant at which no worker computes into parts whose weights sum to one."""
        tightest = self.find_tightest(instant)
        if tightest.weight > MIN_UTILISATION:
            return [tightest._replace(weight=1.0)]
        if self._spec.events and self._spec.network.forwarding != "sdn":  # a controller may route around a failed link
            for path, _ in self._round_trips:
                for port, channel in path:
                    if not self._ports.get_rate(port, channel, instant):
                        return [Attribution("bandwidth", port)]
        return self._attribute_to_packets(instant) if self._spec.algorithm.programs else [Attribution("idle")]

    def find_tightest(self, instant: float) -> Attribution:
        """Return the limit on the rate that is most nearly reached, with its utilisation as the weight."""
        ports = self._ports
        used = {port: ports.get_utilisation(port, channel, instant) for port, channel in self._channels.items()}
        if not any(used.values()):
            return Attribution("idle", weight=0.0)
        port = max(used, key=used.__getitem__)
        limits = [self._limits.time_port(port, self._channels[port], used[port], instant)]
        is_limited = self._spec.tcp.buffer or self._spec.network.has_connection_limits
        for path, back in self._round_trips if is_limited else ():
            rates = [ports.get_growth(name, "bytes", instant) for name, _ in path if ports.is_monitored(name)]
            for limit in self._limits.time_connection(path, _LONG_TRANSFER, ports.get_delay(path + back, instant)):
                # Several connections exceed the limit of one, but a saturated link takes precedence.
                utilisation = limit.weight * min(rates, default=0.0) / _LONG_TRANSFER
                limits.append(limit._replace(weight=min(utilisation, 2 * MIN_UTILISATION)))
        tightest = max(limits, key=lambda limit: limit.weight)
        reverse = used.get(">".join(port.split(">")[::-1]), 0.0)  # uploads and downloads may alternate
        return tightest._replace(weight=tightest.weight * (1 + reverse / used[port]))

    @cached_property
    def _round_trips(self) -> list[tuple[PortPath, PortPath]]:
        """The paths there and back between neighbours on the ring of workers, and between the first host and each."""
        network = self._spec.network
        pairs = [*pairwise([*network.workers, network.workers[0]])]
        pairs += [(network.server or network.workers[0], worker) for worker in network.workers]
        pairs += [(b, a) for a, b in pairs]
        return [(self._ports.get_path(a, b), self._ports.get_path(b, a)) for a, b in dict.fromkeys(pairs)]

    @cached_property
    def _channels(self) -> dict[str, Channel]:
        """The ports that programs may use."""
        wan = {port: channel for link in self._spec.network.links for port, channel in link.ports.items()}
        return {port: channel for path, _ in self._round_trips for port, channel in path} | wan

    def _attribute_to_packets(self, instant: float) -> list[Attribution]:
        """Attribute to latency and to the cost per message the fraction of time for which a packet can be in flight."""
        ports = self._ports
        rates = {
            port: ports.get_growth(port, "packets", instant) for port in self._channels if ports.is_monitored(port)
        }
        active = [(port, self._channels[port]) for port in rates if rates[port]]
        used = [there + back for there, back in self._round_trips]
        used = [path for path in used if all(rates.get(port, 1) for port, _ in path)]
        rtts = [ports.get_delay(path, instant) for path in used if any(port in rates for port, _ in path)]
        rtt = max(rtts or [2 * ports.get_delay([port], instant) for port in active], default=0.0)
        per_message = max(site.processing.per_message for site in self._spec.network.sites)
        if not (one_way := rtt / 2 + per_message):
            return [Attribution("idle")]
        fraction = min(1.0, sum(rates.values()) * one_way)
        subject = "loss" if ports.get_loss(active, instant) else ""
        return [
            Attribution("latency", subject, rtt, fraction * rtt / 2 / one_way),
            Attribution("message", "", per_message, fraction * per_message / one_way),
            Attribution("idle", weight=1 - fraction),
        ]
