"""Networks built on a measured or published backbone, with workers and a server placed at its sites.

network: {matrix: regions.csv, rate: 100 Mbit/s, workers: {london: 2, tokyo: 1}, server: london}
network: {topohub: topozoo/Abilene, rate: 1 Gbit/s, workers: 8}
network: {graph: Abilene.gml, rate: 1 Gbit/s}
"""

from __future__ import annotations

from abc import abstractmethod
from typing import Annotated, Any

from pydantic import Field, PlainValidator, ValidationInfo

from testbed.network.backbone import Backbone, by_rank, round_robin, with_hosts
from testbed.network.model import Network
from testbed.spec.importers.graph_file import SUFFIXES, from_graph_file
from testbed.spec.importers.measurements import from_measurements
from testbed.spec.importers.site_names import tidy
from testbed.spec.importers.topohub import from_topohub
from testbed.spec.network.events import Events
from testbed.spec.network.presets import MOST_WORKERS, Preset
from testbed.spec.parsing.diagnostics import Place, refusal, refusals, shown, unknown
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.units import Rate

_SITE = "a site of this network"
_SHAPE = 'write a total, like "8", or a number per site, like "{paris: 2, tokyo: 1}".'


def _workers(value: Any) -> int | dict[str, int]:
    """A total for all sites, or a number for each named site."""
    numbers = {(site,): number for site, number in value.items()} if isinstance(value, dict) else {(): value}
    findings: list[tuple[Place, str]] = [
        (place, f"{shown(number)} is not a number of workers; {_SHAPE}")
        for place, number in numbers.items()
        if type(number) is not int or not 0 <= number <= MOST_WORKERS
    ]
    if findings:
        raise refusals(findings)
    if not sum(numbers.values()):
        raise ValueError(f"there are no workers; {_SHAPE}")
    return value  # type: ignore[no-any-return]  # checked above


class OnBackbone(Preset):
    """A network on a backbone; by default with one worker per site and the server at the first worker's site.

    `rate` applies to every link, even if the backbone has its own rates; `slow` divides the rates.
    """

    workers: Annotated[int | dict[str, int] | None, PlainValidator(_workers), Field(examples=["8"])] = None
    server: Annotated[str | None, Field(examples=["paris"])] = None
    """The server's site."""
    rate: Annotated[Rate | None, Field(examples=["100 Mbit/s"])] = None
    slow: Annotated[float, Field(gt=0, examples=["100"])] = 1.0
    name: str = ""
    """Defaults to the published name."""

    @abstractmethod
    def backbone(self) -> Backbone:
        """The published sites and links."""

    def site_name(self, word: str) -> str:
        """The network's name for a site that the file calls `word`; `word` itself if there is no such site."""
        backbone, name = self.backbone(), tidy(word)
        return name if name in backbone.sites else backbone.others.get(name.casefold(), word)

    def network_events(self) -> Events:
        return tuple(event.renamed(self.site_name) for event in self.events)

    def attribution(self) -> str:
        """The source of its numbers, and how they differ from what was published."""
        return "; ".join(filter(None, [self.source, self.backbone().note]))

    def site_locations(self) -> dict[str, tuple[float, float]]:
        """Latitude and longitude by site; the file's values override the published ones."""
        return {**self.backbone().places, **{self.site_name(site): place for site, place in self.places.items()}}

    def build(self) -> Network:
        backbone = self.backbone()
        workers = self._workers_by_site()
        server = self.server and self.site_name(self.server)
        if server is not None and server not in backbone.sites:
            raise refusal(unknown(server, _SITE, backbone.sites), "server")
        if server is None:
            first = next(site for site, number in workers.items() if number)
            server = "server" if "server" in backbone.sites else first
        name = self.name or backbone.name
        return with_hosts(backbone.with_rates(self.rate, self.slow), workers, server, self.lan.channel(), name)

    def _workers_by_site(self) -> dict[str, int]:
        sites = self.backbone().sites
        if not isinstance(self.workers, dict):
            return round_robin(by_rank(sites), self.workers or len(sites))
        findings: list[tuple[Place, str]] = []
        by_site: dict[str, int] = {}
        for word, number in self.workers.items():
            site = self.site_name(word)
            if site not in sites:
                findings.append((("workers", word), unknown(word, _SITE, sites)))
            elif site in by_site:
                findings.append((("workers", word), f"{shown(site)} is listed twice; keep one."))
            by_site[site] = number
        if findings:
            raise refusals(findings)
        return by_site


def _matrix(value: Any, info: ValidationInfo) -> Backbone:
    """The backbone in a table; its path is relative to the folder of the network's file."""
    if isinstance(value, str) and value.lower().endswith(SUFFIXES):
        raise refusal(f'{shown(value)} is a graph, not a table; write "graph: {value}".')
    return read_relative(value, info.context, from_measurements, "the path of a CSV file")


class Matrix(OnBackbone):
    """A full mesh of sites, measured pair by pair."""

    matrix: Annotated[Backbone, PlainValidator(_matrix), Field(examples=["regions.csv"])]

    def backbone(self) -> Backbone:
        return self.matrix


def _graph(value: Any, info: ValidationInfo) -> Backbone:
    """The backbone in a graph file; its path is relative to the folder of the network's file."""
    return read_relative(value, info.context, from_graph_file, "the path of a GML or GraphML file")


class Graph(OnBackbone):
    """A network in GML or GraphML: delays from the coordinates of its nodes, rates where the file has them."""

    graph: Annotated[Backbone, PlainValidator(_graph), Field(examples=["Abilene.gml"])]

    def backbone(self) -> Backbone:
        return self.graph


def _hub(value: Any) -> Backbone:
    if not isinstance(value, str):
        raise refusal(f'{shown(value)} is not a topohub network; write a name like "topozoo/Abilene".')
    return from_topohub(value)


class Hub(OnBackbone):
    """A network from the package topohub: delays from the lengths of its links, the rate from the file."""

    source: str = "topohub (MIT)"
    topohub: Annotated[Backbone, PlainValidator(_hub), Field(examples=["topozoo/Abilene"])]

    def backbone(self) -> Backbone:
        return self.topohub
