"""A custom network: sites with hosts, and the links between them."""

from __future__ import annotations

import re
from itertools import permutations
from typing import Annotated, Literal, Self

from pydantic import Field, ValidationInfo, field_validator, model_validator

from testbed.network.model import Link, Network, Processing, Site
from testbed.spec.network.ecmp import with_ecmp
from testbed.spec.network.ecn import with_ecn
from testbed.spec.network.events import Events, validate_events
from testbed.spec.network.forwarding import ControllerKey, Forwarding, with_controller
from testbed.spec.network.limits import NetworkLimits, SiteProcessingSection
from testbed.spec.network.links import LanSection, SiteLink
from testbed.spec.network.nat import Nat, SiteNat, with_nat
from testbed.spec.network.roles import Roles, check_role_hosts, with_roles
from testbed.spec.network.tcp import TcpSection
from testbed.spec.network.traffic import Flows, validate_traffic
from testbed.spec.parsing.diagnostics import Issue, KeyPath, field_error, format_unknown, quote, raise_issues
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.site_names import check_site_name

MAX_HOST_NAME = 10
"""Maximum host name length. Linux limits interface names to 15 characters, including the "-ethN" suffix."""
_HOST = re.compile(r"[a-z][a-z0-9-]*")
_HOST_RULE = f'use up to {MAX_HOST_NAME} lower-case letters, digits and hyphens, starting with a letter, e.g. "w1".'


class SiteSection(Section):
    """Hosts behind one router. The default LAN has zero delay and unlimited bandwidth."""

    hosts: Annotated[tuple[str, ...], Field(strict=False, examples=["[w1, w2]"])] = ()
    lan: LanSection = LanSection()
    nat: SiteNat = None
    processing: SiteProcessingSection | None = None

    def to_site(self, name: str) -> Site:
        """Build the site."""
        nat_timeout = self.nat.idle_timeout if self.nat else None
        processing = self.processing.to_processing() if self.processing else Processing()
        return Site(name, self.hosts, self.lan.to_channel(), nat_timeout=nat_timeout, processing=processing)


class SitesSection(NetworkLimits):
    """Explicit sites and links. By default, all hosts except servers are workers, ranked in file order.

    `server: s1` is shorthand for `roles: {server: s1}`. With `routes: fewest-links`, adjacent sites use their direct
    link even if a detour has lower latency.
    """

    sites: Annotated[dict[str, SiteSection], Field(examples=["{paris: {hosts: [w1]}}"])]
    links: Annotated[tuple[SiteLink, ...], Field(strict=False, validate_default=True)] = ()
    server: Annotated[str | None, Field(examples=["s1"])] = None
    roles: Roles = Field(default_factory=dict)
    workers: Annotated[tuple[str, ...] | None, Field(strict=False, examples=["[w1, w2]"])] = None
    routes: Annotated[Literal["least-delay", "fewest-links"], Field(examples=["least-delay"])] = "least-delay"
    forwarding: Forwarding = "routed"
    controller: ControllerKey = None
    nat: Nat = None
    events: Events = ()
    traffic: Flows = ()
    name: str = "custom"
    tcp: TcpSection = TcpSection()

    @classmethod
    def format_unknown_key(cls, key: str) -> str:
        """Return the error message for an unknown key, which may be a property of links."""
        if key in SiteLink._map_keys():
            return f'belongs in an entry of "links"; move it there (in a matrix, use "network.links[0].{key}").'
        return super().format_unknown_key(key)

    def resolve_events(self) -> Events:
        """Return the events. The sites of this section have no aliases."""
        return self.events

    @field_validator("sites")
    @classmethod
    def _check_names(cls, sites: dict[str, SiteSection]) -> dict[str, SiteSection]:
        issues: list[Issue] = []
        seen: dict[str, str] = {}
        for site, section in sites.items():
            names: list[tuple[KeyPath, str]] = [((site, "hosts", i), host) for i, host in enumerate(section.hosts)]
            for loc, name in [((site,), site), *names]:
                is_site = len(loc) == 1
                if name.casefold() in seen:
                    issues.append((loc, f'name "{name}" is already used by a {seen[name.casefold()]}.'))
                elif problem := check_site_name(name) if is_site else _check_host_name(name):
                    issues.append((loc, problem))
                seen.setdefault(name.casefold(), "site" if is_site else "host")
        raise_issues(issues)
        return sites

    @field_validator("links")
    @classmethod
    def _check_links(cls, links: tuple[SiteLink, ...], info: ValidationInfo) -> tuple[SiteLink, ...]:
        sites: dict[str, SiteSection] | None = info.data.get("sites")
        if sites is None:
            return links
        issues: list[Issue] = []
        seen: dict[frozenset[str], int] = {}
        for index, link in enumerate(links):
            loc, ends = (index, "between"), frozenset(link.between)
            invalid = [(i, end) for i, end in enumerate(link.between) if end not in sites]
            issues += [((*loc, i), format_unknown(end, "a site of this network", sites)) for i, end in invalid]
            if len(ends) == 1:
                issues.append((loc, f'cannot link "{link.between[0]}" to itself.'))
            elif ends in seen:
                a, b = link.between
                issues.append((loc, f'"{a}" and "{b}" are already connected by links[{seen[ends]}]; remove one.'))
            seen.setdefault(ends, index)
        raise_issues(issues or _check_connected(list(sites), links))
        return links

    @field_validator("server")
    @classmethod
    def _check_server(cls, server: str | None, info: ValidationInfo) -> str | None:
        sites = info.data.get("sites")
        if server is None or sites is None or server in _list_hosts(sites):
            return server
        raise field_error(format_unknown(server, "a host of this network", _list_hosts(sites)))

    @field_validator("roles")
    @classmethod
    def _check_roles(cls, roles: dict[str, tuple[str, ...]], info: ValidationInfo) -> dict[str, tuple[str, ...]]:
        sites, server = info.data.get("sites"), info.data.get("server")
        issues = [] if sites is None else check_role_hosts(roles, _list_hosts(sites))
        if server is not None and "server" in roles:
            issues.append((("server",), f'cannot be combined with "server: {server}"; remove one.'))
        raise_issues(issues)
        return roles

    @field_validator("workers")
    @classmethod
    def _check_workers(cls, workers: tuple[str, ...] | None, info: ValidationInfo) -> tuple[str, ...] | None:
        sites = info.data.get("sites")
        if workers is None or sites is None:
            return workers
        hosts = _list_hosts(sites)
        known, seen = set(hosts), set[str]()
        issues: list[Issue] = []
        for rank, worker in enumerate(workers):
            if worker not in known:
                issues.append(((rank,), format_unknown(worker, "a host of this network", hosts)))
            elif worker in seen:
                issues.append(((rank,), f'duplicate worker "{worker}".'))
            seen.add(worker)
        raise_issues(issues)
        return workers

    @model_validator(mode="after")
    def _check_network(self) -> Self:
        if not self._list_workers():
            if self.workers is None and "server" in self.roles:
                raise field_error("all hosts are servers; leave at least one as a worker.", "roles", "server")
            raise field_error("at least one worker is required.", "workers")
        network = self.to_network()
        validate_events(self.events, network)
        validate_traffic(self.traffic, network)
        return self

    def _list_workers(self) -> tuple[str, ...]:
        """Return the workers in rank order. Servers are included only if listed in `workers`."""
        if self.workers is not None:
            return self.workers
        servers = {self.server, *self.roles.get("server", ())}
        return tuple(host for host in _list_hosts(self.sites) if host not in servers)

    def to_network(self) -> Network:
        """Build the network, including its roles."""
        sites = tuple(site.to_site(name) for name, site in self.sites.items())
        links = tuple(Link(*link.between, *link.to_channels()) for link in self.links)
        workers = self._list_workers()
        network = Network(self.name, sites, links, workers, self.server, routes=self.routes, forwarding=self.forwarding)
        network = with_controller(network, self.controller, self.model_fields_set)
        network = with_ecn(network, self.ecn)
        network = with_ecmp(network, self.ecmp)
        return with_nat(with_roles(self.apply_limits(network), self.roles), self.nat)


def _check_host_name(name: str) -> str:
    if _HOST.fullmatch(name) and len(name) <= MAX_HOST_NAME:
        return ""
    return f"invalid host name {quote(name)}; {_HOST_RULE}"


def _list_hosts(sites: dict[str, SiteSection]) -> list[str]:
    return [host for site in sites.values() for host in site.hosts]


def _check_connected(sites: list[str], links: tuple[SiteLink, ...]) -> list[Issue]:
    """Return an issue if any site is unreachable from the first."""
    neighbours: dict[str, list[str]] = {site: [] for site in sites}
    for link in links:
        for source, target in permutations(link.between):
            neighbours[source].append(target)
    visited, stack = set(sites[:1]), sites[:1]
    while stack:
        frontier = set(neighbours[stack.pop()]) - visited
        visited |= frontier
        stack += frontier
    names = ", ".join(quote(site) for site in sites if site not in visited)
    return [((), f'no path from "{sites[0]}" to {names}; add a link.')] if names else []
