"""Keys that every network accepts: the MTU, ECN, ECMP, and limits per connection and per host.

A connection is paced at the lowest `connection_bandwidth` on its path, without losses.

`processing.throughput` overlaps with the transfer, unlike `compute.aggregation`. `per_message` does not change TCP's
RTT, and is not scaled. It does not delay heartbeats, cross traffic or messages within a host. A program whose stream
keeps the socket's buffer full pays it only once.
"""

from dataclasses import replace
from typing import Annotated, Self

from pydantic import Field, model_validator

from testbed.network.model import Channel, Network, Processing, Site
from testbed.spec.network.ecn import Ecn
from testbed.spec.network.links import ConnectionRate
from testbed.spec.network.metadata import NetworkMetadata
from testbed.spec.parsing.diagnostics import field_error, format_unknown, raise_issues
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Duration, Rate

MIN_MTU, MAX_MTU = 576, 9216
"""The datagram size that every IPv4 host accepts (RFC 791), and the largest common jumbo frame, in bytes."""
MAX_MESSAGE_COST = 600.0
"""Largest fixed cost of a message in seconds."""


class SiteProcessingSection(Section):
    """The cost of communication for each host of a site."""

    throughput: Annotated[Rate | None, Field(examples=["1 Gbit/s"])] = None
    """Rate at which a host processes the data that it sends and, separately, the data that it receives."""
    per_message: Annotated[Duration, Field(le=MAX_MESSAGE_COST, examples=["1 ms"])] = 0.0
    """Time from a send call until the message can leave the host."""

    @model_validator(mode="after")
    def _check_required(self) -> Self:
        if not self.model_fields_set & {"throughput", "per_message"}:
            raise field_error(f'set "throughput" or "per_message", e.g. {self.format_example()}.')
        return self

    def to_processing(self) -> Processing:
        """Convert the section to `Processing`."""
        return Processing(self.throughput, self.per_message)


class ProcessingSection(SiteProcessingSection):
    """The cost of communication at several sites."""

    sites: Annotated[tuple[str, ...] | None, Field(strict=False, min_length=1, examples=["[paris, tokyo]"])] = None
    """By default, every site."""


class NetworkLimits(NetworkMetadata):
    """Limits that apply to a whole network. A link's or a site's own key takes precedence."""

    mtu: Annotated[int, Field(ge=MIN_MTU, le=MAX_MTU, examples=["9000"])] = Channel().mtu
    connection_bandwidth: ConnectionRate = None
    processing: ProcessingSection | None = None
    ecn: Ecn = False
    """The `ecn` of every link and LAN that has a bandwidth."""
    ecmp: Annotated[bool, Field(examples=["true"])] = False
    """Whether routers spread flows over all equally short paths."""

    def apply_limits(self, network: Network) -> Network:
        """Return the network with these limits.

        Raises:
            ValidationError: If a site is unknown, a limit has no effect, or a queue cannot hold a frame.
        """
        if not self.model_fields_set & {"mtu", "connection_bandwidth", "processing"}:
            return network
        if self.connection_bandwidth and not network.links:
            hint = 'within a site, use "lan: {connection_bandwidth: ...}"'
            raise field_error(f"applies to links between sites, but there are none; {hint}.", "connection_bandwidth")
        sites = tuple(replace(site, lan=self._set_mtu(site.lan)) for site in self._set_processing(network.sites))
        links = tuple(
            replace(link, forward=self._limit_link(link.forward), backward=self._limit_link(link.backward))
            for link in network.links
        )
        return replace(network, sites=sites, links=links)

    def _limit_link(self, channel: Channel) -> Channel:
        limit = channel.connection_bandwidth or self.connection_bandwidth
        return self._set_mtu(replace(channel, connection_bandwidth=limit))

    def _set_mtu(self, channel: Channel) -> Channel:
        channel = replace(channel, mtu=self.mtu)
        if channel.queue is not None and channel.queue < channel.frame_size:
            problem = f"a frame of {channel.frame_size} B does not fit in a queue of {channel.queue} B"
            raise field_error(f'{problem}; increase "queue" or reduce "mtu".', "mtu")
        return channel

    def _set_processing(self, sites: tuple[Site, ...]) -> tuple[Site, ...]:
        if self.processing is None:
            return sites
        names, processing = [site.name for site in sites], self.processing.to_processing()
        raise_issues(
            (("processing", "sites", index), format_unknown(name, "a site of this network", names))
            for index, name in enumerate(self.processing.sites or ())
            if name not in names
        )
        selected = set(self.processing.sites or names)
        return tuple(
            replace(site, processing=processing) if site.name in selected and site.processing == Processing() else site
            for site in sites
        )
