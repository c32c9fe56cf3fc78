"""A custom network: sites with hosts, and the links between them."""

from __future__ import annotations

import re
from itertools import permutations
from typing import Annotated, Literal, Self, TypeVar

from pydantic import Field, ValidationInfo, field_validator, model_validator

from testbed.network.model import Link, Network, Site
from testbed.spec.importers.site_names import site_name_fault
from testbed.spec.network.events import Events, validate_events
from testbed.spec.network.forwarding import Forwarding
from testbed.spec.network.links import JoiningLink, LanSection
from testbed.spec.network.metadata import Described
from testbed.spec.network.roles import Roles, unknown_hosts, with_roles
from testbed.spec.network.tcp import TcpSection
from testbed.spec.network.traffic import OtherTraffic, validate_traffic
from testbed.spec.parsing.diagnostics import Place, refusals, shown, unknown
from testbed.spec.parsing.section import Section

_LONGEST_HOST = 10
"""characters; "-eth12" is appended, and Linux limits the name of an interface to fifteen."""
_HOST = re.compile(r"[a-z][a-z0-9-]*")
_HOST_RULE = f'use up to {_LONGEST_HOST} letters a to z, digits and hyphens, starting with a letter, like "w1".'

T = TypeVar("T")


class SiteSection(Section):
    """Hosts behind one router. Without a `lan` they reach it with no delay and no limit on the rate."""

    hosts: Annotated[tuple[str, ...], Field(strict=False, examples=["[w1, w2]"])] = ()
    lan: LanSection = LanSection()


class Sites(Described):
    """A network of sites and links. Without `workers`, every host except servers trains, in file order.

    `server: s1` is short for `roles: {server: s1}`. With `routes: fewest-links` two sites with a direct link use it,
    even if a path through a third site has less delay.
    """

    sites: Annotated[dict[str, SiteSection], Field(examples=["{paris: {hosts: [w1]}}"])]
    links: Annotated[tuple[JoiningLink, ...], Field(strict=False, validate_default=True)] = ()
    server: Annotated[str | None, Field(examples=["s1"])] = None
    roles: Roles = Field(default_factory=dict)
    workers: Annotated[tuple[str, ...] | None, Field(strict=False, examples=["[w1, w2]"])] = None
    routes: Annotated[Literal["least-delay", "fewest-links"], Field(examples=["least-delay"])] = "least-delay"
    forwarding: Forwarding = "routed"
    events: Events = ()
    traffic: OtherTraffic = ()
    name: str = "custom"
    tcp: TcpSection = TcpSection()

    @field_validator("sites")
    @classmethod
    def _names_are_usable(cls, sites: dict[str, SiteSection]) -> dict[str, SiteSection]:
        findings: list[tuple[Place, str]] = []
        seen: dict[str, str] = {}
        for site, section in sites.items():
            placed: list[tuple[Place, str, str]] = [((site,), site, "a site")]
            placed += [((site, "hosts", i), host, "a host") for i, host in enumerate(section.hosts)]
            for place, name, what in placed:
                if name.casefold() in seen:
                    findings.append((place, f'"{name}" is already {seen[name.casefold()]}; give each its own name.'))
                elif fault := site_name_fault(name) if what == "a site" else _host_name_fault(name):
                    findings.append((place, fault))
                seen.setdefault(name.casefold(), f"{what} of this network")
        return _checked(sites, findings)

    @field_validator("links")
    @classmethod
    def _links_join_sites(cls, links: tuple[JoiningLink, ...], info: ValidationInfo) -> tuple[JoiningLink, ...]:
        sites: dict[str, SiteSection] | None = info.data.get("sites")
        if sites is None:
            return links
        findings: list[tuple[Place, str]] = []
        seen: dict[frozenset[str], int] = {}
        for number, link in enumerate(links):
            place, ends = (number, "between"), frozenset(link.between)
            strangers = [(i, end) for i, end in enumerate(link.between) if end not in sites]
            findings += [((*place, i), unknown(end, "a site of this network", sites)) for i, end in strangers]
            if len(ends) == 1:
                findings.append((place, f'joins "{link.between[0]}" to itself; name two sites.'))
            elif ends in seen:
                a, b = link.between
                findings.append((place, f'"{a}" and "{b}" are already joined by links[{seen[ends]}]; keep one.'))
            seen.setdefault(ends, number)
        return _checked(links, findings or _unreachable(list(sites), links))

    @field_validator("server")
    @classmethod
    def _server_is_a_host(cls, server: str | None, info: ValidationInfo) -> str | None:
        sites = info.data.get("sites")
        if server is None or sites is None or server in _hosts(sites):
            return server
        return _checked(server, [((), unknown(server, "a host of this network", _hosts(sites)))])

    @field_validator("roles")
    @classmethod
    def _roles_are_on_hosts(cls, roles: dict[str, tuple[str, ...]], info: ValidationInfo) -> dict[str, tuple[str, ...]]:
        sites, server = info.data.get("sites"), info.data.get("server")
        findings = [] if sites is None else unknown_hosts(roles, _hosts(sites))
        if server is not None and "server" in roles:
            findings.append((("server",), f'cannot be combined with "server: {server}"; keep one of the two.'))
        return _checked(roles, findings)

    @field_validator("workers")
    @classmethod
    def _workers_are_hosts(cls, workers: tuple[str, ...] | None, info: ValidationInfo) -> tuple[str, ...] | None:
        sites = info.data.get("sites")
        if workers is None or sites is None:
            return workers
        hosts = _hosts(sites)
        known, listed = set(hosts), set[str]()
        findings: list[tuple[Place, str]] = []
        for rank, worker in enumerate(workers):
            if worker not in known:
                findings.append(((rank,), unknown(worker, "a host of this network", hosts)))
            elif worker in listed:
                findings.append(((rank,), f'"{worker}" is listed twice; keep one.'))
            listed.add(worker)
        return _checked(workers, findings)

    @model_validator(mode="after")
    def _somebody_trains(self) -> Self:
        no_workers: tuple[Place, str] = (("workers",), "there are no workers; name one host or more.")
        if self.workers is None and "server" in self.roles:
            no_workers = (("roles", "server"), "leaves no host that trains; name fewer hosts.")
        _checked(self, [] if self._ranks() else [no_workers])
        network = self.network()
        validate_events(self.events, network)
        validate_traffic(self.traffic, network)
        return self

    def _ranks(self) -> tuple[str, ...]:
        """The workers in rank order: a server only if `workers` names it."""
        if self.workers is not None:
            return self.workers
        servers = {self.server, *self.roles.get("server", ())}
        return tuple(host for host in _hosts(self.sites) if host not in servers)

    def network(self) -> Network:
        """The network that this describes."""
        sites = tuple(Site(name, site.hosts, site.lan.channel()) for name, site in self.sites.items())
        links = tuple(Link(*link.between, *link.directions()) for link in self.links)
        network = Network(
            self.name, sites, links, self._ranks(), self.server, routes=self.routes, forwarding=self.forwarding
        )
        return with_roles(network, self.roles)


def _host_name_fault(name: str) -> str:
    if _HOST.fullmatch(name) and len(name) <= _LONGEST_HOST:
        return ""
    return f"{shown(name)} cannot name a host; {_HOST_RULE}"


def _checked(value: T, findings: list[tuple[Place, str]]) -> T:
    """Return the value, or raise a ValidationError if there are findings."""
    if findings:
        raise refusals(findings)
    return value


def _hosts(sites: dict[str, SiteSection]) -> list[str]:
    return [host for site in sites.values() for host in site.hosts]


def _unreachable(sites: list[str], links: tuple[JoiningLink, ...]) -> list[tuple[Place, str]]:
    """A finding if some sites cannot be reached from the first one."""
    near: dict[str, list[str]] = {site: [] for site in sites}
    for link in links:
        for here, there in permutations(link.between):
            near[here].append(there)
    reached = dict.fromkeys(sites[:1])
    waiting = list(reached)
    while waiting:
        further = [site for site in near[waiting.pop()] if site not in reached]
        reached |= dict.fromkeys(further)
        waiting += further
    unreachable = [site for site in sites if site not in reached]
    if not unreachable:
        return []
    names = ", ".join(shown(site) for site in unreachable)
    return [((), f'no path leads from "{sites[0]}" to {names}; add a link.')]
