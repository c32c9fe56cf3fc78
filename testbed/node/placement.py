"""The nodes of a run, and the hosts that they are on."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from testbed.api import Algorithm
from testbed.network.routes import round_trip
from testbed.spec.run import RunSpec


@dataclass(frozen=True)
class Place:
    """A node's role, numbers and host in a run."""

    name: str
    role: str
    rank: int
    number: int
    """index among all nodes."""
    host: str


class Participants:
    """What a node knows of all others. Found once for all nodes of a process, as a run may have thousands."""

    def __init__(self, run: RunSpec, places: Sequence[Place]) -> None:
        self.numbers = {place.name: place.number for place in places}
        """by name, in the order of numbers."""
        self._network, self._hosts = run.network, {place.name: place.host for place in places}
        self._by_role: dict[str, list[str]] = {}
        self._in_site: dict[tuple[str, str], str] = {}
        """The first node of a role in a site."""
        for place in places:
            self._by_role.setdefault(place.role, []).append(place.name)
            self._in_site.setdefault((place.role, run.network.site_of(place.host).name), place.name)
        ranks = {worker: rank for rank, worker in enumerate(run.network.workers)}
        sites = [
            sorted((host for host in site.hosts if host in ranks), key=ranks.__getitem__) for site in run.network.sites
        ]
        self.sites = [site for site in sites if site]
        """The workers of each site that has any, in rank order."""

    def members(self, role: str) -> list[str]:
        """Names of the nodes with that role."""
        return list(self._by_role.get(role, []))

    def nearest(self, name: str, role: str) -> str:
        """Name of the node with that role in the same site, else of the one with the least delay."""
        network, host = self._network, self._hosts[name]
        if neighbour := self._in_site.get((role, network.site_of(host).name)):
            return neighbour
        return min(self.members(role), key=lambda one: round_trip(network, host, self._hosts[one]), default="")

    def first_peers(self, place: Place) -> list[str]:
        """Return the peers to connect to before the clock starts: workers and other roles, but no worker to another."""
        if place.role != "worker":
            return self.members("worker")
        return [name for role, names in self._by_role.items() if role != "worker" for name in names]


def places(run: RunSpec, algorithm: type[Algorithm[Any]]) -> list[Place]:
    """Return the nodes of the algorithm's further roles in their order, then the workers in rank order.

    A node has the name of its host, or is `role@host` if that host already has another node.
    """
    nodes: list[Place] = []
    taken = set(run.network.workers)
    for role in algorithm.roles:
        hosts = run.network.hosts_in_sites(role) if role in algorithm.site_roles else run.network.hosts_of(role)
        for rank, host in enumerate(hosts):
            name = host if host not in taken else f"{role}@{host}"
            taken.add(name)
            nodes.append(Place(name, role, rank, len(nodes), host))
    first = len(nodes)
    return nodes + [Place(w, "worker", rank, first + rank, w) for rank, w in enumerate(run.network.workers)]
