"""Placement of nodes on hosts."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from testbed.api import Algorithm
from testbed.network.routes import compute_rtt
from testbed.node.wire.wire_names import WireNames
from testbed.spec.run import RunSpec


@dataclass(frozen=True)
class NodePlacement:
    """Role, rank and host of a node."""

    name: str
    role: str
    rank: int
    index: int
    """Index among all nodes of the run."""
    host: str


class Participants:
    """Lookup tables for the nodes of a run. Shared within a process, since there may be thousands of nodes."""

    def __init__(self, run: RunSpec, nodes: Sequence[NodePlacement]) -> None:
        self.indices = {node.name: node.index for node in nodes}
        """Node indices by name, in ascending order."""
        self._network, self._hosts = run.network, {node.name: node.host for node in nodes}
        self._by_role: dict[str, list[str]] = {}
        self._by_site: dict[tuple[str, str], str] = {}
        """First node for each (role, site) pair."""
        for node in nodes:
            self._by_role.setdefault(node.role, []).append(node.name)
            self._by_site.setdefault((node.role, run.network.get_site(node.host).name), node.name)
        ranks = {worker: rank for rank, worker in enumerate(run.network.workers)}
        sites = [[host for host in site.hosts if host in ranks] for site in run.network.sites]
        self.sites = [sorted(site, key=ranks.__getitem__) for site in sites if site]
        """Workers of each non-empty site, in rank order."""
        by_rank = run.network.name_by_rank()
        substitutes = {node.name: node.name.removesuffix(node.host) + by_rank[node.host] for node in nodes}
        self.wire_names = WireNames(substitutes)

    def get_members(self, role: str) -> list[str]:
        """Return the names of the nodes with the given role."""
        return list(self._by_role.get(role, []))

    def share_host(self, name: str, peer: str) -> bool:
        """Return whether a peer exists and runs on the same host as a node."""
        return self._hosts[name] == self._hosts.get(peer)

    def get_host(self, name: str) -> str | None:
        """Return the host of a node, or None if there is no such node."""
        return self._hosts.get(name)

    def find_nearest(self, name: str, role: str) -> str:
        """Return a node with the given role at the same site as `name`, falling back to the lowest-RTT node."""
        network, host = self._network, self._hosts[name]
        if neighbour := self._by_site.get((role, network.get_site(host).name)):
            return neighbour
        return min(self.get_members(role), key=lambda peer: compute_rtt(network, host, self._hosts[peer]), default="")

    def get_rtt(self, name: str, peer: str) -> float:
        """Return the configured round-trip time between two nodes, in seconds."""
        return compute_rtt(self._network, self._hosts[name], self._hosts[peer])

    def sort_by_rtt(self, name: str, peers: Sequence[str]) -> list[str]:
        """Sort peers by their RTT from a node. Ties go to the next nodes in rank order, which spreads the load."""
        indices = self.indices
        following = sorted(peers, key=lambda peer: (indices[peer] - indices[name]) % len(indices))
        return sorted(following, key=lambda peer: self.get_rtt(name, peer))

    def get_initial_peers(self, node: NodePlacement) -> list[str]:
        """Return the peers to connect to before training. Only worker/non-worker pairs connect in advance."""
        if node.role != "worker":
            return self.get_members("worker")
        return [name for role, names in self._by_role.items() if role != "worker" for name in names]


def place_nodes(run: RunSpec, algorithm: type[Algorithm[Any]]) -> list[NodePlacement]:
    """Place the nodes of a run: non-worker roles in declaration order, then workers in rank order.

    A node is named after its host, or `role@host` if that name is taken.
    """
    nodes: list[NodePlacement] = []
    used_names = set(run.network.workers)
    for role in algorithm.roles:
        hosts = run.network.get_hosts_per_site(role) if role in algorithm.site_roles else run.network.get_hosts(role)
        for rank, host in enumerate(hosts):
            name = host if host not in used_names else f"{role}@{host}"
            used_names.add(name)
            nodes.append(NodePlacement(name, role, rank, len(nodes), host))
    offset = len(nodes)
    return nodes + [NodePlacement(w, "worker", rank, offset + rank, w) for rank, w in enumerate(run.network.workers)]
