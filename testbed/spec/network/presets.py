"""Networks of a common shape, from `preset: star` and a few numbers."""

from __future__ import annotations

from abc import abstractmethod
from dataclasses import replace
from typing import Annotated, Any, Literal, Self

from pydantic import Field, PlainValidator, TypeAdapter, model_validator

from testbed.network.model import Network
from testbed.network.presets import mesh, ring, star, two_racks
from testbed.spec.network.events import Events, validate_events
from testbed.spec.network.forwarding import Forwarding
from testbed.spec.network.links import LanSection, UpDownLink
from testbed.spec.network.metadata import Described
from testbed.spec.network.roles import Roles, unknown_hosts, with_roles
from testbed.spec.network.tcp import TcpSection
from testbed.spec.network.traffic import OtherTraffic, validate_traffic
from testbed.spec.parsing.diagnostics import refusal, refusals, shown

UP_DOWN = "{rate: 100 Mbit/s, delay: 20 ms}"
MOST_WORKERS = 10_000
"""more than any engine can run; a typing error should not fill the memory."""
MOST_IN_A_MESH = 200
"""workers, each joined with every other: 19,900 links."""


class Preset(Described):
    """The keys that every preset has besides its own."""

    lan: LanSection = LanSection()
    roles: Roles = Field(default_factory=dict)
    forwarding: Forwarding = "routed"
    events: Events = ()
    traffic: OtherTraffic = ()
    tcp: TcpSection = TcpSection()
    name: str

    def network_events(self) -> Events:
        """Its events, with sites under the names that they have in the network."""
        return self.events

    @abstractmethod
    def build(self) -> Network:
        """The network without its further roles; a ValidationError if the numbers do not fit together."""

    def network(self) -> Network:
        """The network that this describes."""
        return with_roles(replace(self.build(), forwarding=self.forwarding), self.roles)

    @model_validator(mode="after")
    def _fits_together(self) -> Self:
        network = self.network()
        validate_roles(self.roles, network)
        validate_events(self.network_events(), network)
        validate_traffic(self.traffic, network)
        return self


def validate_roles(roles: dict[str, tuple[str, ...]], network: Network) -> None:
    """Raise a ValidationError below `roles` for each unknown host."""
    findings = unknown_hosts(roles, network.hosts)
    if findings:
        raise refusals((("roles", *place), message) for place, message in findings)


def _links(value: Any) -> UpDownLink | tuple[UpDownLink, ...]:
    """One mapping for all workers, or a list with one for each."""
    if isinstance(value, dict):
        return UpDownLink.model_validate(value)
    if isinstance(value, list):
        return TypeAdapter(tuple[UpDownLink, ...]).validate_python(value)
    raise ValueError(f"{shown(value)} is not a link; write {UP_DOWN} for all, or a list with one for each.")


class Star(Preset):
    """The server's site in the middle and one site per worker around it. `links` are in the workers' order."""

    preset: Literal["star"]
    workers: Annotated[int, Field(ge=1, le=MOST_WORKERS, examples=["8"])] | None = None
    links: Annotated[UpDownLink | tuple[UpDownLink, ...], PlainValidator(_links), Field(examples=[UP_DOWN])]
    name: str = "star"

    def build(self) -> Network:
        if isinstance(self.links, UpDownLink):
            if self.workers is None:
                raise refusal('is missing; write it like "workers: 8".', "workers")
            links = (self.links,) * self.workers
        elif self.workers not in (None, len(self.links)) or not self.links:
            fault = f"has {len(self.links)} for {self.workers or 'no'} workers"
            raise refusal(f"{fault}; write one for each worker, or a single mapping for all.", "links")
        else:
            links = self.links
        return star([link.directions() for link in links], self.lan.channel(), self.name)


class TwoRacks(Preset):
    """Two local networks joined by a link: the server and half of the workers in one, the rest in the other."""

    preset: Literal["two-racks"]
    workers: Annotated[int, Field(ge=2, le=MOST_WORKERS, examples=["8"])]
    link: Annotated[UpDownLink, Field(examples=[UP_DOWN])]
    name: str = "two-racks"

    def build(self) -> Network:
        return two_racks(self.workers, self.lan.channel(), self.link.directions(), self.name)


class Ring(Preset):
    """One site per worker, each joined to the next and the last to the first; the server is at the site of `w1`."""

    preset: Literal["ring"]
    workers: Annotated[int, Field(ge=3, le=MOST_WORKERS, examples=["8"])]
    link: Annotated[UpDownLink, Field(examples=[UP_DOWN])]
    name: str = "ring"

    def build(self) -> Network:
        return ring(self.workers, self.lan.channel(), self.link.directions(), self.name)


class Mesh(Preset):
    """One site per worker, each joined to every other; the server is at the site of `w1`."""

    preset: Literal["mesh"]
    workers: Annotated[int, Field(ge=2, le=MOST_IN_A_MESH, examples=["8"])]
    link: Annotated[UpDownLink, Field(examples=[UP_DOWN])]
    name: str = "mesh"

    def build(self) -> Network:
        return mesh(self.workers, self.lan.channel(), self.link.directions(), self.name)


PRESETS: dict[str, type[Preset]] = {"star": Star, "two-racks": TwoRacks, "ring": Ring, "mesh": Mesh}
