"""Networks built on a measured or published backbone, with workers and a server placed at its sites.

network: {matrix: regions.csv, bandwidth: 100 Mbit/s, workers: {london: 2, tokyo: 1}, server: london}
network: {topohub: topozoo/Abilene, bandwidth: 1 Gbit/s, workers: 8}
network: {graph: Abilene.gml, bandwidth: 1 Gbit/s}
"""

from __future__ import annotations

from abc import abstractmethod
from typing import Annotated, Any

from pydantic import Field, PlainValidator, ValidationInfo

from testbed.network.backbone import Backbone, assign_round_robin, place_hosts, sort_by_rank
from testbed.network.model import Network
from testbed.spec.importers.graph_file import SUFFIXES, load_graph
from testbed.spec.importers.measurements import load_measurements
from testbed.spec.importers.site_names import clean_name
from testbed.spec.importers.topohub import load_topohub
from testbed.spec.network.events import Events
from testbed.spec.network.presets import MAX_WORKERS, Preset
from testbed.spec.parsing.diagnostics import field_error, format_expected, format_unknown, quote, raise_issues
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.units import Rate

_SITE = "a site of this network"
_WORKERS_SYNTAX = "a worker count such as 8 or counts per site such as {paris: 2, tokyo: 1}"


def _parse_workers(value: Any) -> int | dict[str, int]:
    """Parse a total number of workers or a mapping from sites to counts."""
    counts = {(site,): count for site, count in value.items()} if isinstance(value, dict) else {(): value}
    raise_issues(
        (loc, format_expected(_WORKERS_SYNTAX, count))
        for loc, count in counts.items()
        if type(count) is not int or not 0 <= count <= MAX_WORKERS
    )
    if not sum(counts.values()):
        raise ValueError(f"at least one worker is required; use {_WORKERS_SYNTAX}.")
    return value  # type: ignore[no-any-return]  # checked above


class BackboneSection(Preset):
    """A network on a backbone; by default with one worker per site and the server at the first worker's site.

    `bandwidth` overrides the bandwidth of every backbone link, and `slowdown` divides it.
    """

    workers: Annotated[int | dict[str, int] | None, PlainValidator(_parse_workers), Field(examples=["8"])] = None
    server: Annotated[str | None, Field(examples=["paris"])] = None
    """The server's site."""
    rate: Annotated[Rate | None, Field(examples=["100 Mbit/s"])] = None
    slow: Annotated[float, Field(gt=0, examples=["100"])] = 1.0
    """Bandwidth divisor. The field name is a legacy YAML key; files should use `slowdown`."""
    name: str = ""
    """Network name; defaults to the name of the backbone."""

    @abstractmethod
    def get_backbone(self) -> Backbone:
        """Return the imported sites and links."""

    def resolve_site(self, label: str) -> str:
        """Resolve a site name or alias. Unknown names are returned unchanged."""
        backbone, name = self.get_backbone(), clean_name(label)
        return name if name in backbone.sites else backbone.aliases.get(name.casefold(), label)

    def resolve_events(self) -> Events:
        return tuple(event.rename_sites(self.resolve_site) for event in self.events)

    def format_source(self) -> str:
        """Format the data source and any changes made on import."""
        return "; ".join(filter(None, [self.source, self.get_backbone().note]))

    def get_coordinates(self) -> dict[str, tuple[float, float]]:
        """Return the latitude and longitude by site, with `coordinates` overriding the imported values."""
        overrides = {self.resolve_site(site): position for site, position in self.places.items()}
        return {**self.get_backbone().coordinates, **overrides}

    def build(self) -> Network:
        backbone = self.get_backbone()
        workers = self._assign_workers()
        server = self.server and self.resolve_site(self.server)
        if server is not None and server not in backbone.sites:
            raise field_error(format_unknown(server, _SITE, backbone.sites), "server")
        if server is None:
            server = "server" if "server" in backbone.sites else next(site for site, count in workers.items() if count)
        name = self.name or backbone.name
        return place_hosts(backbone.with_rates(self.rate, self.slow), workers, server, self.lan.to_channel(), name)

    def _assign_workers(self) -> dict[str, int]:
        sites = self.get_backbone().sites
        if not isinstance(self.workers, dict):
            return assign_round_robin(sort_by_rank(sites), self.workers or len(sites))
        issues = []
        by_site: dict[str, int] = {}
        for label, count in self.workers.items():
            site = self.resolve_site(label)
            if site not in sites:
                issues.append((("workers", label), format_unknown(label, _SITE, sites)))
            elif site in by_site:
                issues.append((("workers", label), f"duplicate site {quote(site)}."))
            by_site[site] = count
        raise_issues(issues)
        return by_site


def _load_matrix(value: Any, info: ValidationInfo) -> Backbone:
    """Load a measurement table, relative to the network file."""
    if isinstance(value, str) and value.lower().endswith(SUFFIXES):
        raise field_error(f'{quote(value)} is a graph, not a table; use "graph: {value}".')
    return read_relative(value, info.context, load_measurements, "a CSV file")


class MatrixSection(BackboneSection):
    """Full mesh of sites built from pairwise measurements."""

    matrix: Annotated[Backbone, PlainValidator(_load_matrix), Field(examples=["regions.csv"])]

    def get_backbone(self) -> Backbone:
        return self.matrix


def _load_graph(value: Any, info: ValidationInfo) -> Backbone:
    """Load a graph file, relative to the network file."""
    return read_relative(value, info.context, load_graph, "a GML or GraphML file")


class GraphSection(BackboneSection):
    """GML or GraphML network, with delays derived from node coordinates and optional bandwidths."""

    graph: Annotated[Backbone, PlainValidator(_load_graph), Field(examples=["Abilene.gml"])]

    def get_backbone(self) -> Backbone:
        return self.graph


def _load_topohub(value: Any) -> Backbone:
    if not isinstance(value, str):
        raise ValueError(format_expected('a topohub name such as "topozoo/Abilene"', value))
    return load_topohub(value)


class TopohubSection(BackboneSection):
    """Topohub network, with delays derived from link lengths and a user-specified bandwidth."""

    source: str = "topohub (MIT)"
    topohub: Annotated[Backbone, PlainValidator(_load_topohub), Field(examples=["topozoo/Abilene"])]

    def get_backbone(self) -> Backbone:
        return self.topohub
