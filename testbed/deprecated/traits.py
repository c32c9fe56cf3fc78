"""The lists of algorithms and the functions that `Algorithm.get_traits` replaced."""

from __future__ import annotations

from typing import Any

import pandas as pd

from testbed.analysis.measures.validity.graphs import group_runs_by_graph
from testbed.analysis.measures.validity.observed_traits import observe_traits
from testbed.analysis.measures.validity.weighting import get_weighting
from testbed.api import Algorithm
from testbed.node.algorithm_loader import make_algorithm
from testbed.record.results import Results
from testbed.record.tables import MEAN
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS, BuiltinAlgorithm, resolve_algorithm_name
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.spec.traits import evaluate_builtin_traits

_TRAITS = {name: evaluate_builtin_traits(name, {}) for name in sorted(BUILTIN_ALGORITHMS)}
RING_ALGORITHMS = tuple(name for name, traits in _TRAITS.items() if traits.uses_rings)
PERIODIC_ALGORITHMS = tuple(name for name, traits in _TRAITS.items() if traits.rounds == "periodic")
SHAPE_DEPENDENT = tuple(name for name, traits in _TRAITS.items() if traits.shape_dependence != "none")
SHAPE_COMPRESSORS = tuple(name for name, traits in _TRAITS.items() if traits.shape_dependence == "dimensions")
COMPRESSORS = {name: traits.compression[0] for name, traits in _TRAITS.items() if traits.compression}
STANDARD_BASELINE = "fedavg"


def is_stale(row: BuiltinAlgorithm) -> bool:
    """Return whether a built-in algorithm's server applies stale updates by default."""
    return bool(_TRAITS[resolve_algorithm_name(row.published_name)].has_stale_updates)


def is_shape_dependent(row: BuiltinAlgorithm) -> bool:
    """Return whether a built-in algorithm's message sizes depend on the tensor shapes."""
    return resolve_algorithm_name(row.published_name) in SHAPE_DEPENDENT


def weights_by_samples(row: BuiltinAlgorithm) -> bool:
    """Return whether a built-in algorithm weights the workers by their samples by default."""
    return _TRAITS[resolve_algorithm_name(row.published_name)].weighting == "samples"


def load_builtin(config: AlgorithmConfig) -> Algorithm[Any] | None:
    """Instantiate a built-in algorithm, or return None for a user's code."""
    return None if config.is_custom else make_algorithm(config)


def get_fixed_graph(run: RunSpec) -> str:
    """Return the graph of an algorithm that has no `graph` option, and otherwise an empty string."""
    traits = run.algorithm.traits
    return "" if traits.has_graph_option else traits.graph or ""


def group_by_graph(results: Results) -> list[dict[str, str]]:
    """Group the gossip algorithms of a comparison by their edges."""
    runs = results.specs_by_label
    return group_runs_by_graph(runs) if len(runs) > 1 else []


def find_averaged(metrics: pd.DataFrame) -> list[str]:
    """Return the algorithms for which an average of the workers' models was evaluated."""
    return [str(label) for label in metrics["algorithm"][metrics["node"] == MEAN].unique()]


def find_stale_servers(results: Results) -> list[str]:
    """Return the algorithms whose server applies stale updates."""
    return [label for label, traits in observe_traits(results).items() if traits.has_stale_updates]


def find_weightings(results: Results) -> dict[str, str]:
    """Return the weighting of each ranked algorithm, or "" if it is unknown."""
    traits = observe_traits(results)
    weightings = {}
    for label, run in results.specs_by_label.items():
        if not run.algorithm.is_control and not run.algorithm.programs:
            weightings[label] = get_weighting(traits[label], run.workload.weighting)
    return weightings
