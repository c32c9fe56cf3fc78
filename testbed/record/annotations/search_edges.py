"""The selected settings that lie at the edge of their search. They are stored with the settings of tuning."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.listing import join_names, list_names
from testbed.record.annotations.learning_rates import TUNING_FILE
from testbed.record.json_file import read_json
from testbed.spec.caveat import Caveat

EDGES_KEY = "edges"
"""Entry of a configuration in `TUNING_FILE`."""


@dataclass(frozen=True)
class Edge:
    """A selected value beyond which a better one may lie."""

    label: str
    key: str
    value: float
    wider: str
    """The setting that widens the search, such as "tune.lr=[0.1, 0.3, 1, 3]"."""


def read_edges(root: Path, experiment: str) -> list[Edge]:
    """Return the stored edges of a configuration; empty if there are none, or if they are unreadable."""
    try:
        stored = read_json(root / TUNING_FILE)[experiment][EDGES_KEY]
        return [Edge(str(item["label"]), str(item["key"]), float(item["value"]), str(item["wider"])) for item in stored]
    except LookupError, TypeError, ValueError:
        return []


def describe_edges(edges: Sequence[Edge], names: Mapping[str, str]) -> Iterator[Caveat]:
    """Yield one warning for all edges, if there are any. `names` has the display name of each label."""
    if not edges:
        return
    groups: dict[str, list[str]] = {}
    for edge in edges:
        groups.setdefault(f"{edge.key} {edge.value:g}", []).append(names.get(edge.label, edge.label))
    settings = join_names([f"{setting} ({list_names(labels)})" for setting, labels in groups.items()])
    text = f"Tuning found its best values at the edge of the search: {settings}"
    edits = []
    for wider in dict.fromkeys(edge.wider for edge in edges):
        path, _, values = wider.partition("=")
        section, _, key = path.rpartition(".")
        edits.append(f'"{key}: {values}" under {section}')
    subject = tuple(dict.fromkeys(edge.label for edge in edges))
    yield Caveat("search edge", "warning", text, subject, f"in the experiment file, set {join_names(edits)}")
