"""The `network` section: one of several forms, or the name of a file with one."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from testbed.network.dynamics import Event
from testbed.network.model import Network, Tcp
from testbed.network.traffic import Traffic
from testbed.spec.importers.graph_file import SUFFIXES as GRAPHS
from testbed.spec.importers.topohub import looks_like_topohub
from testbed.spec.network.backbone import Graph, Hub, Matrix, OnBackbone
from testbed.spec.network.presets import PRESETS, Preset
from testbed.spec.network.sites import Sites
from testbed.spec.parsing.diagnostics import (
    SpecError,
    from_other_file,
    nearest,
    prefixed,
    refusal,
    refusals,
    shown,
    unknown,
)
from testbed.spec.parsing.paths import is_file
from testbed.spec.parsing.yaml_loader import Document, read, validated

YAML = (".yaml", ".yml")
TABLES = (".csv", ".tsv", ".txt", ".xlsx", ".xls", ".ods")


@dataclass(frozen=True)
class Topology:
    """A network, its TCP settings, and the events and other traffic on its links."""

    network: Network
    tcp: Tcp
    events: tuple[Event, ...] = ()
    traffic: tuple[Traffic, ...] = ()
    source: str = ""
    """Where its numbers come from."""
    places: Mapping[str, tuple[float, float]] = field(default_factory=dict)
    """Latitude and longitude of its sites, where known."""
    former: Mapping[str, str] = field(default_factory=dict)
    """Sites by their names in an earlier version, which files may still use."""

    @property
    def lacks_rates(self) -> bool:
        """Whether the rate of a link is still unknown."""
        return self.without_rate > 0

    @property
    def without_rate(self) -> int:
        """How many links have no rate in one direction or both."""
        return sum(link.lacks_rate for link in self.network.links)


FORMS: dict[str, type[Preset] | type[Sites]] = {
    "preset": Preset,
    "sites": Sites,
    "matrix": Matrix,
    "topohub": Hub,
    "graph": Graph,
}
"""Kinds of network sections by the key that identifies them; `use` names a file."""


def topology(value: Any, folders: Iterable[Path], here: Path = Path()) -> Topology:
    """The network that a section of a file describes; a ValidationError says what is wrong with it.

    `folders` are searched for networks by name. Paths are relative to `here`, the folder of the file.
    """
    result = partial_topology(value, folders, here)
    if result.lacks_rates:
        links, name = result.network.links, result.network.name
        fault = f'is missing: only the delays of "{name}" are known'
        if result.without_rate < len(links):
            fault = f'is missing: "{name}" has no rate for {result.without_rate} of its {len(links)} links'
        sample = "rate: 100 Mbit/s"
        if isinstance(value, str):
            sample = f"{{use: {value}, {sample}}}"
        raise refusal(f'{fault}; write "{sample}".', "rate")
    return result


def partial_topology(value: Any, folders: Iterable[Path], here: Path = Path()) -> Topology:
    """As `topology`, but the rates of links may still be unknown."""
    if not isinstance(value, str) and not (isinstance(value, dict) and "use" in value):
        return _build(value, here)
    place = () if isinstance(value, str) else ("use",)
    value = {"use": value} if isinstance(value, str) else value
    own = _with_absolute_traces({key: content for key, content in value.items() if key != "use"}, here)
    if forms := [form for form in FORMS if form in own]:
        raise refusal('cannot be combined with "use"; keep one of the two.', forms[0])
    if _ends(value["use"], GRAPHS):
        return _build({"graph": value["use"], **own}, here)
    if _ends(value["use"], TABLES):
        matrix = f"{{matrix: {value['use'].removeprefix('./')}}}"
        raise refusal(f'{shown(value["use"])} is a table of delays; write it like "{matrix}".', *place)
    if looks_like_topohub(value["use"]) and not _ends(value["use"], YAML):
        return _build({"topohub": value["use"], **own}, here)
    try:
        path = _file(value["use"], folders, here)
        original = load_topology(path)
    except ValidationError as error:
        raise prefixed(error, *place) from None
    except SpecError as error:
        raise prefixed(from_other_file(error), *place) from None
    return _overridden(path, own) if own else original


def load_topology(path: Path) -> Topology:
    """As `partial_topology`, from a network file, which may also be a matrix or a graph; SpecError if it is faulty."""
    key = "matrix" if _ends(path.name, TABLES) else "graph" if _ends(path.name, GRAPHS) else ""
    document = Document(str(path), {key: path.name}) if key and is_file(path) else read(path)
    return validated(document, lambda: _build(document.value, path.parent, path.stem))


def as_section(name: str) -> Any:
    """Return what an experiment file says for a network that a command line names."""
    return {"matrix": name} if _ends(name, TABLES) else {"graph": name} if _ends(name, GRAPHS) else name


def is_network_file(name: str) -> bool:
    """Whether a name is that of a file, not of a network."""
    return _ends(name, YAML + TABLES + GRAPHS)


def _ends(name: Any, suffixes: tuple[str, ...]) -> bool:
    """Whether a name has one of these suffixes; Windows and cameras write them in capitals."""
    return isinstance(name, str) and name.lower().endswith(suffixes)


def _with_absolute_traces(own: dict[str, Any], here: Path) -> dict[str, Any]:
    """Traces next to `use` are relative to the folder of the file that names them, not to that of the network."""
    events = own.get("events")
    if not isinstance(events, list):
        return own
    resolved = [
        {**event, "trace": str(here.resolve() / event["trace"])}
        if isinstance(event, dict) and isinstance(event.get("trace"), str) else event
        for event in events
    ]  # fmt: skip
    return {**own, "events": resolved}


def _overridden(path: Path, own: dict[str, Any]) -> Topology:
    """The network of a file with some of its keys replaced; roles are replaced one by one."""
    original = read(path).value
    if "server" in own:
        original.get("roles", {}).pop("server", None)
    roles = own.get("roles")
    if isinstance(roles, dict):
        own["roles"] = {**original.get("roles", {}), **roles}
        if "server" in roles:
            original.pop("server", None)
    return _build({**original, **own}, path.parent, path.stem)


def _build(value: Any, here: Path, name: str | None = None) -> Topology:
    """The network in a mapping; `name` is for one without a name."""
    if not isinstance(value, dict) or not value:
        remedy = 'name a preset, like "preset: star", or write "sites:"'
        raise refusal(f"{shown(value)} is not a network; {remedy}.")
    if name is not None:
        value = {"name": name, **value}
    section = _form(value).model_validate(value, context=here)
    network = section.network()
    places, network_events, source, former = section.places, section.events, section.source, {}
    if isinstance(section, OnBackbone):
        places, network_events, source = section.site_locations(), section.network_events(), section.attribution()
        former = {word: site for word, site in section.backbone().others.items() if word != site.casefold()}
    sites = [site.name for site in network.sites]
    if unknown_sites := [site for site in places if site not in sites]:
        what = "a site of this network"
        raise refusals((("places", site), unknown(site, what, sites)) for site in unknown_sites)
    traffic = tuple(sender.traffic() for sender in section.traffic)
    events = tuple(event.event(network) for event in network_events)
    return Topology(network, section.tcp.tcp(), events, traffic, source, places, former)


def _form(value: dict[str, Any]) -> type[Preset] | type[Sites]:
    """The kind of network section that the mapping is."""
    if "preset" in value:
        preset = value["preset"]
        if not isinstance(preset, str) or preset not in PRESETS:
            raise refusal(unknown(str(preset), "a preset", PRESETS), "preset")
        return PRESETS[preset]
    for key, form in FORMS.items():
        if key in value:
            return form
    if "algorithms" in value:
        raise refusal('this is an experiment, not a network; "testbed check" reads it.', "algorithms")
    if "use" in value:
        raise refusal("a network file cannot name another one; only an experiment can.", "use")
    known = [*FORMS, "use"]
    meant = [key for key in value if nearest(key, known)]
    if meant:
        raise refusal(unknown(meant[0], "a known key", known), meant[0])
    raise refusal('has neither "preset:" nor "sites:"; write one of them, or the name of a network.')


def _file(name: Any, folders: Iterable[Path], here: Path) -> Path:
    """The file at a path relative to `here`, or the file of that name in the first folder that has one."""
    if not isinstance(name, str):
        raise refusal(f'{shown(name)} is not the name of a network; write one like "star", or a path.')
    if _ends(name, YAML):
        if not is_file(here / name):
            raise refusal(
                f"{shown(name)} does not exist; write the path of a network file relative to {here.resolve()}."
            )
        return here / name
    files: dict[str, Path] = {}
    for folder in folders:
        entries = sorted(folder.iterdir()) if folder.is_dir() else []
        for path in (path for path in entries if _ends(path.name, YAML)):
            files.setdefault(path.stem, path)
    if name not in files:
        hint = f' For the file in this folder, write "./{name}.yaml".' if is_file(here / f"{name}.yaml") else ""
        raise refusal(unknown(name, "a network in the topologies folder", files) + hint)
    return files[name]
