"""Networks from a Mininet script.

    network: ./script.py:__main__
    network: ./topo.py:MyTopo
    network: {use: ./topo.py:MyTopo, args: {n: 8}, server: h1, workers: [h2, h3]}

Each switch or router becomes a site, and a host's link becomes the LAN of its site, so that the host feels backpressure
from its own port. A site has only one kind of LAN, so a host whose link differs from its neighbours' gets its own site,
which an unshaped link joins to the switch. If a LAN cannot represent a host's links, they are links between sites.
"""

from __future__ import annotations

import re
import shlex
import unicodedata
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import Annotated, Any, Literal, Self

from pydantic import Field, PlainValidator, ValidationInfo, model_validator

from testbed.listing import format_count, format_names
from testbed.network.model import TX_QUEUE_SIZE, Channel, Link, Network, Site
from testbed.network.script import ImportCaveat, Script
from testbed.spec.importers.mininet.exports import MAX_EXPORT_SIZE, pack_exports
from testbed.spec.importers.mininet.notes import Notes
from testbed.spec.importers.mininet.queues import Egress
from testbed.spec.importers.mininet.topo import Topo, load_topo, split_reference
from testbed.spec.network.events import DiurnalCycle, Event, Events, RandomSlowdown, TimedEvent
from testbed.spec.network.importer_version import LATEST_VERSION, get_default_version
from testbed.spec.network.presets import MAX_WORKERS, Preset, check_worker_count
from testbed.spec.network.sites import MAX_HOST_NAME
from testbed.spec.parsing.diagnostics import (
    Issue,
    field_error,
    field_errors,
    format_unknown,
    quote,
    raise_issues,
    value_error,
)
from testbed.spec.parsing.encoding import file_error
from testbed.spec.parsing.file_formats import is_topo_reference
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.site_names import MAX_SITE_NAME, clean_name
from testbed.spec.parsing.units import RATE, Duration, Rate, format_quantity

CHANGING_LINK_RATE = 10e9
"""Bandwidth in bit/s of a link that has none but is changed by events, which the engines apply only to shaped links."""
MAX_COMPARED_HOPS = 16
"""Distance up to which the surroundings of two hosts are compared."""
_SERVER_NAME = re.compile(r"(server|srv|ps)-?\d*")
_SERVER_WORD = re.compile(
    r"(?<!ob)server|aggregator|coordinator|master|(?<![a-z])(srv|serv|ps)(?![a-z])", re.IGNORECASE
)
_EARLIER_IMPORTERS = {
    1: "with which goodput and loaded RTT can be lower than in Mininet",
    2: "which takes the first host by name, and ignores static ARP and some tc commands",
}
_HOST = "a host of this topology"


def _parse_arguments(value: Any) -> dict[str, Any] | list[Any]:
    if isinstance(value, str) and value.startswith("-"):
        return shlex.split(value)
    if not isinstance(value, dict | list):
        raise value_error("keyword arguments such as {n: 4}, or a list of positional ones", value)
    return value


def _parse_workers(value: Any) -> int | tuple[str, ...]:
    if type(value) is int and value > MAX_WORKERS:
        raise value_error(f"at most {MAX_WORKERS:,} workers", value)
    if type(value) is int and value > 0:
        return value
    if not isinstance(value, list) or not value or not all(isinstance(host, str) for host in value):
        raise value_error("a list of hosts such as [h2, h3], or their number", value)
    raise_issues(
        ((rank,), f"duplicate worker {quote(host)}.") for rank, host in enumerate(value) if host in value[:rank]
    )
    return tuple(value)


def _load_topo(value: Any, info: ValidationInfo) -> Topo:
    """Load a topology, relative to the network file. `args` overrides the arguments that follow its name."""
    if not is_topo_reference(value):
        raise value_error('a Python file such as "./topo.py" or "./topo.py:MyTopo"', value)
    if not {"args", "importer", "workers"} <= info.data.keys():
        raise field_errors([])  # the invalid key has its own message
    (file, name, args, kwargs), extra = split_reference(value), info.data["args"]
    args, kwargs = (extra, kwargs) if isinstance(extra, list) else (args, kwargs | extra)

    def load(path: Path) -> Topo:
        max_workers = None if info.data["workers"] else MAX_WORKERS
        topo = load_topo(path, name, args, kwargs, version=info.data["importer"], max_workers=max_workers)
        if not topo.links or all(node.is_switch for node in topo.nodes):
            problem = f"{topo.name} has no {'hosts' if topo.links else 'links'}"
            place = "before the network stops" if name == "__main__" else "in a method named build"
            raise file_error(path, None, f"{problem}; call addHost and addLink {place}.")
        return topo

    return read_relative(file, info.context, load, "a Mininet topology")


@dataclass(frozen=True)
class _Layout:
    """The network that represents a topology."""

    network: Network
    leaves: frozenset[str]
    """Hosts whose only link leads to a switch or router."""
    notes: tuple[str, ...]


class MininetSection(Preset):
    """A Mininet topology. By default, the first host is the server and the others are workers.

    `bandwidth`, `slowdown` and the defaults apply to all links of the topology, and `lan` to those of the hosts.
    """

    server: Annotated[str | None, Field(examples=["h1"])] = None
    workers: Annotated[int | tuple[str, ...] | None, PlainValidator(_parse_workers), Field(examples=["[h2, h3]"])] = (
        None
    )
    rate: Annotated[Rate | None, Field(examples=["100 Mbit/s"])] = None
    slow: Annotated[float, Field(gt=0, examples=["100"])] = 1.0
    """Bandwidth divisor. The field name is a legacy YAML key; files should use `slowdown`."""
    default_bandwidth: Annotated[Rate | None, Field(examples=["100 Mbit/s"])] = None
    default_delay: Annotated[Duration | None, Field(examples=["20 ms"])] = None
    routes: Annotated[Literal["least-delay", "fewest-links"], Field(examples=["least-delay"])] = "least-delay"
    name: str = ""
    """Network name; defaults to the name of the topology."""
    args: Annotated[dict[str, Any] | list[Any], PlainValidator(_parse_arguments), Field(examples=["{n: 4}"])] = Field(
        default_factory=dict
    )
    """Arguments of the topology's constructor, or the script's command line."""
    importer: Annotated[int, Field(ge=1, le=LATEST_VERSION, examples=["3"])] = Field(
        default_factory=get_default_version
    )
    """Version of the rules by which the script is read."""
    backpressure: Annotated[bool, Field(examples=["false"])] = True
    """Whether a host's link with a delay stops its senders. In Mininet, it queues and drops like a switch's port."""
    mininet: Annotated[Topo, PlainValidator(_load_topo), Field(examples=["./topo.py:MyTopo"])]

    @model_validator(mode="after")
    def _check_references(self) -> Self:
        """Accept the topology's own names for hosts that have been renamed, and then check them."""
        rename = self._rename
        roles = {role: tuple(map(rename, hosts)) for role, hosts in self.roles.items()}
        traffic = tuple(flow.model_copy(update={"between": tuple(map(rename, flow.between))}) for flow in self.traffic)
        places = {rename(site): position for site, position in self.places.items()}
        update: dict[str, Any] = {"roles": roles, "traffic": traffic, "places": places}
        for key, value in (("nat", self.nat), ("processing", self.processing)):
            if value and value.sites:
                update[key] = value.model_copy(update={"sites": tuple(map(rename, value.sites))})
        section = self.model_copy(update=update)
        section.check_references()
        return section

    def resolve_events(self) -> Events:
        return tuple(event.rename_sites(self._rename) for event in self.events)

    def build(self) -> Network:
        return self._layout.network

    def to_network(self) -> Network:
        """Build the network, and give its controller what the script has prepared."""
        network = super().to_network()
        controller = network.controller
        if controller is None:
            return network
        if self._applies_static_arp:
            controller = replace(controller, static_arp=True)
        controller = replace(controller, exports=pack_exports(self.mininet, controller))
        return replace(network, controller=controller)

    @property
    def _applies_static_arp(self) -> bool:
        if self.controller is None or self.controller.is_arp_explicit:
            return False
        return self.mininet.static_arp == "all" and self.importer > 2

    def apply_limits(self, network: Network) -> Network:
        """Apply the limits. As on other networks, `connection_bandwidth` does not apply to the hosts' own links."""
        is_access = [not self._layout.leaves.isdisjoint((link.a, link.b)) for link in network.links]
        core = tuple(link for link, access in zip(network.links, is_access, strict=True) if not access)
        limited = super().apply_limits(replace(network, links=core))
        remaining = iter(limited.links)
        links = (link if access else next(remaining) for link, access in zip(network.links, is_access, strict=True))
        return replace(limited, links=tuple(links))

    def describe_import(self, network: Network | None = None) -> tuple[str, ...]:
        topo = self.mininet
        num_switches = sum(node.is_switch for node in topo.nodes)
        switches = f"{num_switches:,} switch{'' if num_switches == 1 else 'es'}"
        counts = f"{format_count(len(topo.nodes) - num_switches, 'host')}, {switches} and {format_count(len(topo.links), 'link')}"
        return f"{topo.path.name}: Mininet topology {topo.name} with {counts}", *self._layout.notes

    def _rename(self, name: str) -> str:
        return self._names.get(name, name)

    @cached_property
    def _names(self) -> dict[str, str]:
        """Valid and unique name of each node, by its name in the topology. Names that are already valid are kept."""
        wanted = {
            node.name: (_make_site_name if node.is_switch or node.name in self._routers else _make_host_name)(node.name)
            for node in self.mininet.nodes
        }
        names, used = {}, {name for name, valid in wanted.items() if name == valid}
        for name, stem in wanted.items():
            names[name], number = stem, 1
            while name != stem and names[name] in used:
                number += 1
                names[name] = f"{stem[: MAX_HOST_NAME - 1 - len(str(number))].rstrip('-')}-{number}"
            used.add(names[name])
        return names

    @cached_property
    def _routers(self) -> set[str]:
        """Hosts of the topology that only forward packets. Those that a key names as hosts do not count."""
        hosts = [node for node in self.mininet.nodes if not node.is_switch]
        neighbours = _list_neighbours((link.a, link.b) for link in self.mininet.links)
        routers = {node.name for node in hosts if node.is_router(len(neighbours.get(node.name, ())))}
        if len(routers) == len(hosts):
            return set()
        named = set(self._list_named_hosts())
        return {name for name in routers if not named & {name, _make_host_name(name)}}

    def _list_named_hosts(self) -> list[str]:
        """Return the hosts that the keys of this section mention, starting with the workers."""
        workers = self.workers if isinstance(self.workers, tuple) else ()
        others = [*self.roles.values(), *(flow.between for flow in self.traffic)]
        return [*workers, *filter(None, [self.server]), *(host for hosts in others for host in hosts)]

    @cached_property
    def _layout(self) -> _Layout:
        notes, names = Notes(), self._names
        all_hosts = [names[n.name] for n in self.mininet.nodes if not n.is_switch and n.name not in self._routers]
        edges = {(names[link.a], names[link.b]): (link.forward, link.backward) for link in self.mininet.links}
        neighbours = _list_neighbours(edges)
        self._check_hosts(all_hosts)
        nodes = self._select_component(all_hosts, neighbours)
        hosts = [host for host in all_hosts if host in nodes]
        server, workers = self._place_roles(hosts, notes)
        check_worker_count(len(workers))  # before the links are built, which takes seconds
        summary = f"server: {format_names(map(self._rename, self.roles.get('server', [server])))}"
        summary += f"; workers: {format_names(workers)}"
        if not (self.server or self.workers or "server" in self.roles):
            summary += '; to choose others, set "server" and "workers" next to "use"'
        self._note_ignored_settings(notes)
        for old, name in names.items():
            if name not in nodes:
                notes.inform("omitted nodes that are not connected to the workers", old)
            elif old != name:
                notes.inform("renamed", f"{old} to {name}")
            if name in nodes and old in self._routers:
                notes.inform('routers, which train only if "workers" lists them', name)
        forwarders = nodes - set(hosts)
        leaves = {h: neighbours[h][0] for h in hosts if len(neighbours[h]) == 1 and neighbours[h][0] in forwarders}
        edges = {ends: directions for ends, directions in edges.items() if ends[0] in nodes}
        lan_hosts = dict(leaves)
        if not self.backpressure:
            delayed = {end for ends, pair in edges.items() for end in ends if any(e.channel.delay for e in pair)}
            lan_hosts = {host: switch for host, switch in leaves.items() if host not in delayed}
        host_set = set(hosts)
        links = [self._build_link(ends, edges[ends], lan_hosts.keys(), host_set, neighbours, notes) for ends in edges]
        self._check_slowdowns(links, notes)
        unshaped = self._check_shaping(links)
        links = [_limit_link(link, notes) if self._is_changed(link.a, link.b) else link for link in links]
        if len(links) >= len(nodes) and not self.controller:
            text = "the topology has loops; no link is blocked as by STP, and routes follow the metric"
            is_chosen = "routes" in self.model_fields_set
            notes.add(ImportCaveat(text, 'choose the paths with "routes" or "controller"', not is_chosen), self.routes)
        for host in hosts:
            if len(neighbours[host]) > 1:
                notes.inform("hosts with several links, which also forward packets", host)
        order = [name for name in names.values() if name in nodes]
        sites, links = _assign_sites(order, host_set, lan_hosts, links, self._is_changed, notes)
        name = self.name or self.mininet.name
        caveats = (*unshaped, *self.mininet.caveats, *notes.list_caveats())
        network = Network(
            name, sites, tuple(links), workers, server, routes=self.routes, script=self._describe_script(nodes, caveats)
        )
        warnings = [f"warning: {caveat}" for caveat in caveats if caveat.is_warning]
        details = [str(caveat) for caveat in caveats if not caveat.is_warning]
        return _Layout(network, frozenset(leaves), (summary, *warnings, *details))

    def _describe_script(self, kept: Collection[str], caveats: tuple[ImportCaveat, ...]) -> Script:
        """Return the script's names, addresses and ports of the nodes that are part of the network."""
        names = self._names
        nodes = [node.describe(names[node.name], node.name in self._routers) for node in self.mininet.nodes]
        ports = [port for link in self.mininet.links for port in link.ports if names[port.node] in kept]
        return Script(
            tuple(node for node in nodes if node.name in kept),
            tuple(replace(port, node=names[port.node], peer=names[port.peer]) for port in ports),
            self.importer,
            caveats,
        )

    def _note_ignored_settings(self, notes: Notes) -> None:
        """Report the options and classes of nodes, the script's controllers, and an earlier importer."""
        honoured = ("ip", "mac", "dpid", "protocols") if self.controller else ()
        for node in self.mininet.nodes:
            for option in node.options:
                if option not in honoured:
                    notes.ignore_node_option(option, node.name)
            if node.cls:
                notes.ignore_node_option(f"class {node.cls}", node.name)
        if not self.controller:
            for controller in self.mininet.controllers:
                notes.inform('fixed routes replace the controller, unless "controller" names its file', controller)
        elif self._applies_static_arp:
            notes.inform("hosts have static ARP entries for each other, as in the script")
        elif self.mininet.static_arp == "some" and not self.controller.is_arp_explicit:
            text = "ignored the static ARP entries, which do not cover all pairs of hosts"
            notes.add(text, action='set "static_arp" in "controller"')
        for path, content in self.mininet.written.items():
            if self.controller and len(content) > MAX_EXPORT_SIZE:
                text = f"the controller does not get exported files above {MAX_EXPORT_SIZE / 1e6:g} MB"
                notes.add(text, Path(path).name, "put a copy next to the application")
        if self.importer < LATEST_VERSION:
            text = f"read by version {self.importer} of the importer, {_EARLIER_IMPORTERS[self.importer]}"
            notes.add(text, action=f'for new results, set "importer: {LATEST_VERSION}" next to "use"')

    def _check_shaping(self, links: list[Link]) -> list[ImportCaveat]:
        """Return a caveat if no link is shaped."""
        if any(link.forward.rate or link.backward.rate for link in links):
            return []
        channels = [channel for link in links for channel in (link.forward, link.backward)]
        if any(channel.delay or channel.loss for channel in channels):
            return []  # another note lists the links without a bandwidth
        action = 'set "default_bandwidth"'
        if not self.mininet.is_main:
            action += f', or use "./{self.mininet.path.name}:__main__" if a main block shapes them'
        # The links of a Topo class may be shaped by the options of mn, which are unknown here.
        is_warning = not self.mininet.is_main
        return [ImportCaveat("no link is shaped, so the size of messages hardly matters", action, is_warning)]

    def _guess_server(self, hosts: list[str], notes: Notes) -> str:
        """Return the host whose name suggests a server, or else the first."""
        if self.importer > 2:
            positions = {self._rename(name): position for position, name in enumerate(self.mininet.order)}
            hosts = sorted(hosts, key=positions.__getitem__)
        matches = list(filter(_SERVER_NAME.fullmatch, hosts))
        if len(matches) == 1 or len(hosts) == 1:
            return (matches or hosts)[0]
        if not matches and self.importer > 1:
            suggested = {name for original, name in self._names.items() if _SERVER_WORD.search(original)}
            matches = [host for host in hosts if host in suggested]
        server = (matches or hosts)[0]
        reason = "from its name" if matches else "as it is the first host"
        text = f"guessed that {server} is the server, {reason}"
        is_warning = not self._are_interchangeable(matches or hosts)
        notes.add(ImportCaveat(text, 'set "server" next to "use"', is_warning))
        return server

    def _are_interchangeable(self, hosts: list[str]) -> bool:
        """Return whether the network looks the same from each of the hosts, by colour refinement."""
        ports: dict[str, list[tuple[int, str]]] = {name: [] for name in self._names.values()}
        kinds: dict[tuple[Egress, Egress], int] = {}
        for link in self.mininet.links:
            a, b = self._rename(link.a), self._rename(link.b)
            ports[a].append((kinds.setdefault((link.forward, link.backward), len(kinds)), b))
            ports[b].append((kinds.setdefault((link.backward, link.forward), len(kinds)), a))
        colours = dict.fromkeys(ports, 0) | dict.fromkeys(hosts, 1)
        for _ in range(MAX_COMPARED_HOPS):
            palette: dict[object, int] = {}
            refined = {}
            for name, own in ports.items():
                surroundings = sorted((kind, colours[peer]) for kind, peer in own)
                refined[name] = palette.setdefault((colours[name], *surroundings), len(palette))
            if len(palette) == len(set(colours.values())):
                break
            colours = refined
        return len({colours[host] for host in hosts}) == 1

    def _check_hosts(self, hosts: Collection[str]) -> None:
        workers = self.workers if isinstance(self.workers, tuple) else ()
        named: list[Issue] = [(("workers", rank), host) for rank, host in enumerate(workers)]
        named += [(("server",), self.server)] if self.server is not None else []
        named += [(("roles", "server"), host) for host in self.roles.get("server", ())]
        raise_issues(
            (loc, format_unknown(host, _HOST, hosts)) for loc, host in named if self._rename(host) not in hosts
        )
        if len(set(map(self._rename, workers))) < len(workers):
            raise field_error("lists a host under both its old and its new name; remove one.", "workers")
        if self.server is not None and "server" in self.roles:
            raise field_error(f'cannot be combined with "server: {self.server}"; remove one.', "roles", "server")

    def _select_component(self, hosts: list[str], neighbours: Mapping[str, list[str]]) -> set[str]:
        """Return the connected nodes that include the workers. Hosts without links are not workers by default."""
        required = [name for name in map(self._rename, self._list_named_hosts()) if name in hosts]
        if not isinstance(self.workers, tuple):
            required += [host for host in hosts if host in neighbours]
        if not required or required[0] not in neighbours:
            raise field_error(f"{quote((required or hosts)[0])} has no link; add one to the topology.", "mininet")
        reached, stack = {required[0]}, required[:1]
        while stack:
            frontier = set(neighbours[stack.pop()]) - reached
            reached |= frontier
            stack += frontier
        if unreachable := list(dict.fromkeys(host for host in required if host not in reached)):
            problem = f"no path from {quote(required[0])} to {format_names(map(quote, unreachable))}"
            raise field_error(f'{problem}; add a link to the topology, or list connected "workers".', "mininet")
        return reached

    def _place_roles(self, hosts: list[str], notes: Notes) -> tuple[str, tuple[str, ...]]:
        """Return the server and the workers. A server that was not chosen also trains if there are only two hosts."""
        listed = tuple(map(self._rename, self.workers)) if isinstance(self.workers, tuple) else ()
        chosen = [self._rename(host) for host in self.roles.get("server", [self.server] if self.server else [])]
        free = [host for host in hosts if host not in listed] or list(listed)
        servers = chosen or [self._guess_server(free, notes)]
        if listed:
            return servers[0], listed
        others = [host for host in hosts if host not in servers]
        count = self.workers if isinstance(self.workers, int) else len(others if chosen or others[1:] else hosts)
        if count > len(hosts):
            raise field_error(f"expected at most {len(hosts)}, the number of hosts, got {count}.", "workers")
        if not count:
            raise field_error('all hosts are servers; list those that also train in "workers".', "workers")
        return servers[0], tuple((others if count <= len(others) else hosts)[:count])

    def _build_link(
        self, ends: tuple[str, str], directions: tuple[Egress, Egress], leaves: Collection[str], hosts: Collection[str],
        neighbours: Mapping[str, list[str]], notes: Notes,
    ) -> Link:  # fmt: skip
        """Build a link of the topology, with this section's keys applied."""
        label, is_access = " to ".join(ends), any(end in hosts and len(neighbours[end]) == 1 for end in ends)
        lan = {key: getattr(self.lan.to_channel(), key) for key in self.lan.to_kwargs()} if is_access else {}
        is_lan, channels = any(end in leaves for end in ends) and not self._is_changed(*ends), []
        if self.importer > 1 and not lan:
            first, second = (replace(egress, channel=replace(egress.channel, rate=None)) for egress in directions)
            is_lan = is_lan and first == second  # the directions of a LAN differ only in their bandwidth
        for egress in directions:
            rate = self.rate or egress.channel.rate or self.default_bandwidth
            delay = egress.channel.delay if egress.has_delay else self.default_delay or 0.0
            base = replace(egress.channel, **{"rate": rate and rate / self.slow, "delay": delay, **lan})
            base = replace(base, mtu=self.mtu)
            if "queue" in lan:
                channels.append(base)
            elif self.importer == 1:
                channels.append(egress.size_queue(base, is_lan, notes, label))
            else:
                channels.append(egress.match_queue(base, is_lan, notes, label))
                for difference in egress.list_differences(base, is_lan, self._max_delay):
                    notes.add(difference, label)
            if base.rate is None and not self._is_changed(*ends):
                notes.inform('unlimited bandwidth, unless "default_bandwidth" is set', label)
        return Link(*ends, *channels)

    @cached_property
    def _max_delay(self) -> float:
        return max(egress.channel.delay for link in self.mininet.links for egress in (link.forward, link.backward))

    def _is_changed(self, a: str, b: str) -> bool:
        """Return whether an event applies to a link of the topology."""
        return any(_selects(event, a, b) for event in self.resolve_events())

    def _check_slowdowns(self, links: list[Link], notes: Notes) -> None:
        """Reject slowdowns that apply only to links without a bandwidth, and report those that apply to some."""
        problem = 'has no effect on links without a bandwidth; add e.g. "default_bandwidth: 100 Mbit/s" to the network.'
        if self.slow != 1 and not any(link.forward.rate or link.backward.rate for link in links):
            raise field_error(problem, "slowdown")
        for index, event in enumerate(self.resolve_events()):
            is_timed = isinstance(event, TimedEvent) and event.slow != 1 and event.rate is None
            if is_timed or isinstance(event, RandomSlowdown | DiurnalCycle):
                selected = [link for link in links if _selects(event, link.a, link.b)]
                if selected and not any(link.forward.rate or link.backward.rate for link in selected):
                    raise field_error(problem, "events", index, "slowdown")
                for link in (link for link in selected if link.is_unshaped):
                    notes.add(
                        "slowdown events have little effect on links without a bandwidth",
                        f"{link.a} to {link.b}",
                        'set "default_bandwidth"',
                    )


def _make_site_name(name: str) -> str:
    return clean_name(name.replace(">", "-")[:MAX_SITE_NAME]) or "switch"


def _make_host_name(name: str) -> str:
    """Derive a valid host name, keeping a final number: `Europe_Worker12` becomes `europe-w12`."""
    ascii_name = unicodedata.normalize("NFKD", name).encode("ascii", "ignore").decode().lower()
    valid = re.sub(r"[^a-z0-9]+", "-", ascii_name).strip("-")
    valid = valid if valid[:1].isalpha() else f"h{valid}"
    stem = valid.rstrip("0123456789")
    number = valid[len(stem) :][-6:]
    return (stem[: MAX_HOST_NAME - len(number)] + number).rstrip("-")


def _selects(event: Event, a: str, b: str) -> bool:
    return set(event.between) == {a, b} if event.between else event.site in (None, a, b)


def _list_neighbours(pairs: Iterable[tuple[str, str]]) -> dict[str, list[str]]:
    neighbours: dict[str, list[str]] = {}
    for a, b in pairs:
        neighbours.setdefault(a, []).append(b)
        neighbours.setdefault(b, []).append(a)
    return neighbours


def _limit_link(link: Link, notes: Notes) -> Link:
    """Give the directions of a link that have no bandwidth `CHANGING_LINK_RATE`."""
    if not link.is_unshaped:
        return link
    rate = format_quantity(CHANGING_LINK_RATE, RATE)
    notes.inform(f"links without a bandwidth that get {rate}, so that events can change them", f"{link.a} to {link.b}")
    queue = max(TX_QUEUE_SIZE, round(CHANGING_LINK_RATE * link.rtt / 8))
    forward, backward = (
        channel if channel.rate else replace(channel, rate=CHANGING_LINK_RATE, queue=queue)
        for channel in (link.forward, link.backward)
    )
    return replace(link, forward=forward, backward=backward)


def _to_lan(host: str, link: Link) -> Site | None:
    """Return a site whose LAN is a host's link, or None if its directions differ in more than their bandwidth."""
    up, down = (link.forward, link.backward) if link.a == host else (link.backward, link.forward)
    if up != down and (up.rate is None or replace(up, rate=down.rate) != down):
        return None
    return Site("", (), down, None if up == down else up.rate)


def _assign_sites(
    nodes: list[str], hosts: Collection[str], leaves: Mapping[str, str], links: list[Link],
    is_changed: Callable[[str, str], bool], notes: Notes,
) -> tuple[tuple[Site, ...], list[Link]]:  # fmt: skip
    """Return the sites and the links between them. `leaves` has the switch of each host that has no other link."""
    access = {end: link for link in links for end in (link.a, link.b) if end in leaves}
    lans: dict[str, Site] = {}
    groups: dict[str, dict[Site, list[str]]] = {}
    for host, switch in leaves.items():
        if is_changed(host, switch):
            notes.inform("hosts whose link joins their own site to the switch, so that events can change it", host)
        elif (lan := _to_lan(host, access[host])) is None:
            notes.inform("hosts whose link joins their own site to the switch, because its directions differ", host)
        else:
            lans[host] = lan
            groups.setdefault(switch, {}).setdefault(lan, []).append(host)
    sites = {node: Site(node, (node,) if node in hosts else ()) for node in nodes}
    for switch, by_lan in groups.items():
        lan, members = max(by_lan.items(), key=lambda item: len(item[1]))
        if len(members) > 1 or len(by_lan) == 1:
            sites[switch] = replace(lan, name=switch, hosts=tuple(members))
            for host in members:
                del sites[host]
    for host in (host for host in lans if host in sites):
        sites[host] = replace(lans[host], name=host, hosts=(host,))
        notes.inform("hosts with their own site, because their link differs from others on the switch", host)
    joined = [link for link in links if link.a in sites and link.b in sites]
    wire = Channel(mtu=links[0].forward.mtu)
    return tuple(sites.values()), [
        Link(link.a, link.b, wire, wire) if link.a in lans or link.b in lans else link for link in joined
    ]
