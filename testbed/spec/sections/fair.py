"""The defaults that `fair: true` selects: one objective and one gossip graph for all algorithms."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Any, get_args

from pydantic import ValidationError

from testbed.api import GraphKind
from testbed.network.model import Network
from testbed.spec.catalogue import Catalogue
from testbed.spec.run import EQUAL, SAMPLES, AlgorithmConfig, Workload
from testbed.spec.sections.algorithm_options import check_options
from testbed.spec.sections.algorithms import add_traits, validate_hparams
from testbed.spec.traits import COMPLETE

GRAPH_KINDS = get_args(GraphKind)


def choose_weighting(entries: Sequence[AlgorithmConfig]) -> str:
    """Return equal weights, unless only weights by samples suit the algorithms that cannot change theirs."""
    fixed = {entry.traits.weighting for entry in entries if not entry.is_control and not entry.traits.follows_weighting}
    if SAMPLES in fixed and EQUAL not in fixed:
        return SAMPLES
    return EQUAL


def has_default_graph(entry: AlgorithmConfig) -> bool:
    """Return whether an entry's graph is only a default. A graph that the algorithm plans is part of its method."""
    return entry.traits.has_graph_option and "graph" not in entry.hyper and entry.traits.graph in GRAPH_KINDS


def align_graphs(
    entries: tuple[AlgorithmConfig, ...],
    catalogue: Catalogue,
    network: Network,
    workload: Workload,
    searched: Collection[str],
) -> tuple[AlgorithmConfig, ...]:
    """Replace default graphs with a common one if the graphs differ. The labels in `searched` tune their own."""
    gossiping = [entry for entry in entries if entry.traits.graph]
    if len({entry.file or entry.name for entry in gossiping}) < 2:
        return entries
    if len({entry.resolve_traits(network).edges for entry in gossiping}) < 2:
        return entries

    graph = _choose_graph(gossiping)
    aligned = []
    for entry in entries:
        if has_default_graph(entry) and entry.traits.graph != graph and entry.label not in searched:
            entry = _set_graph(entry, graph, catalogue, network, workload)
        aligned.append(entry)
    return tuple(aligned)


def _choose_graph(entries: Sequence[AlgorithmConfig]) -> Any:
    """Return the graph that the user or an algorithm prescribes if there is exactly one, or else the complete graph."""
    adjustable = {entry.file or entry.name for entry in entries if has_default_graph(entry)}
    prescribed = []
    for entry in entries:
        if (entry.file or entry.name) in adjustable:  # a variant of such an algorithm is meant to differ from it
            continue
        if entry.traits.has_graph_option and "graph" in entry.hyper:
            prescribed.append(entry.hyper["graph"])
        elif entry.traits.graph in GRAPH_KINDS:
            prescribed.append(entry.traits.graph)
    if prescribed and all(graph == prescribed[0] for graph in prescribed):
        return prescribed[0]
    return COMPLETE


def _set_graph(
    entry: AlgorithmConfig, graph: Any, catalogue: Catalogue, network: Network, workload: Workload
) -> AlgorithmConfig:
    """Return an entry with another graph. If it rejects that graph, it keeps its own, and therefore its caveat."""
    schema = catalogue.lookup(entry)
    try:
        changed = replace(entry, hyper=validate_hparams(schema.hparams, {**entry.hyper, "graph": graph}))
    except ValidationError:
        return entry
    if any(check_options([changed], catalogue, workload, len(network.workers), network.workers)):
        return entry
    return add_traits(changed, schema, network)
