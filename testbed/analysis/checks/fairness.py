"""Checks that a comparison is like with like: the same kind of model is scored, and the same objective is minimised."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping

from testbed.analysis.checks.checked import Checked, Scored, name_algorithms
from testbed.analysis.checks.network import find_hashed_routes, find_tied_routes
from testbed.analysis.measures.graphs import find_contended, get_fixed_graph, group_by_graph
from testbed.analysis.measures.ordering import are_interchangeable, name_ranked_structure
from testbed.analysis.measures.replicas import find_averaged, find_stale_servers
from testbed.analysis.measures.weighting import (
    MIN_IMBALANCE,
    compute_imbalance,
    compute_sample_fractions,
    find_weightings,
)
from testbed.analysis.quantities import format_time
from testbed.analysis.text.formatting import format_count, join_truncated, list_names
from testbed.analysis.text.tuning import count_configurations, describe_tuning
from testbed.record.caveat import Caveat
from testbed.spec.builtin_algorithms import RING_ALGORITHMS
from testbed.spec.horizon import AVERAGE, CONSENSUS, WORKERS
from testbed.spec.run import EQUAL, SAMPLES, AlgorithmConfig, RunSpec

MIN_HANDICAP = 1.2
"""Ratio of the times to target of the average and the server's own model, above which the score is a handicap."""
WEIGHTING_TEXTS = {EQUAL: "equally", SAMPLES: "by their samples"}


def check_score_kinds(comparison: Scored) -> Iterator[Caveat]:
    """Find servers with stale updates that are scored by their own model, while rivals are scored by an average."""
    results = comparison.results
    if not results.specs or results.horizon.score == WORKERS:
        return
    averaged = [label for label in find_averaged(results.metrics) if label not in results.controls]
    held = tuple(label for label in find_stale_servers(results) if label not in averaged)
    if not (averaged and held):
        return
    kinds = f"the server's model for {_join(comparison, held)}"
    kinds += f", but the average of the workers' models for {_join(comparison, averaged)}"
    if results.horizon.score == CONSENSUS:
        action = 'add "score: average" to horizon'
    elif any(run.algorithm.file for (label, _), run in results.specs.items() if label in held):
        action = "pass average= to node.snapshot"
    else:
        action = '"score: workers" scores only models that are held'
    yield Caveat("score", "warning", f"Different kinds of model are scored: {kinds}", held, action)


def check_handicap(comparison: Scored) -> Iterator[Caveat]:
    """Find servers whose own model reaches the target clearly before the average by which they are ranked."""
    results = comparison.results
    if not results.specs or results.horizon.score != AVERAGE:
        return
    for label, scores in comparison.scores.items():
        if not scores or not scores[WORKERS].has_server or math.isinf(own_time := scores[WORKERS].time):
            continue
        if scores[CONSENSUS].time > max(MIN_HANDICAP * own_time, own_time + results.horizon.evaluate_every):
            subject = f"The server's model of {_join(comparison, [label])}"
            text = f"{subject} reaches the target in {format_time(own_time)}, before the average that is ranked"
            yield Caveat("handicap", "warning", text, (label,), '"score: consensus" ranks the server\'s model')


def check_weighting(comparison: Scored) -> Iterator[Caveat]:
    """Find algorithms that weight workers of unequal size differently, and so minimise different losses."""
    results = comparison.results
    if not results.specs or results.classes.empty:
        return
    requested = next(iter(results.specs.values())).workload.weighting
    weightings = find_weightings(results)
    if requested:
        differing = tuple(label for label, weighting in weightings.items() if weighting != requested)
    else:
        differing = tuple(weightings) if set(weightings.values()) >= {EQUAL, SAMPLES} else ()
    if not differing or compute_imbalance(fractions := compute_sample_fractions(results)) < MIN_IMBALANCE:
        return
    largest = max(fractions, key=fractions.__getitem__)
    cause = f"{largest} has {fractions[largest]:.0%} of the samples"
    if requested:
        text = f"workload.weighting is ignored by {_join(comparison, differing)}, although {cause}"
        yield Caveat("weighting", "warning", text, differing, "remove them, or apply node.get_weight in their code")
        return
    parts = []
    for weighting, manner in WEIGHTING_TEXTS.items():
        labels = [label for label in weightings if weightings[label] == weighting]
        parts.append(f"{manner} in {_join(comparison, labels)}")
    text = f"The algorithms minimise different losses: {cause}, and workers count {', but '.join(parts)}"
    yield Caveat("weighting", "warning", text, differing, 'add "weighting: samples" or "weighting: equal" to workload')


def _join(comparison: Scored, labels: Iterable[str]) -> str:
    return list_names([comparison.display_names.get(label, label) for label in labels])


def find_ranked_structures(runs: Mapping[str, RunSpec], names: Mapping[str, str]) -> Iterator[Caveat]:
    """Report the algorithms whose neighbours follow from the order of hosts, unless the workers are interchangeable.

    Args:
        runs: A run of each label.
        names: Display names by label.
    """
    structures = {label: structure for label, run in runs.items() if (structure := name_ranked_structure(run))}
    if structures and not are_interchangeable(next(iter(runs.values()))):
        items = [f"{names.get(label, label)}'s {structure}" for label, structure in structures.items()]
        text = f"The order of the hosts defines {join_truncated(items)}, so another order can give other times"
        yield Caveat("order", "note", text, tuple(structures))


def check_graphs(comparison: Checked) -> Iterator[Caveat]:
    """Find gossip algorithms on different graphs. Between settings of one algorithm, that is the experiment's aim."""
    if len(groups := group_by_graph(comparison.results)) > 1:
        graphs = {label: name for group in groups for label, name in group.items()}
        labels = dict.fromkeys([*(next(iter(group)) for group in groups), *graphs])  # one of each graph first
        items = [f"{name_algorithms(comparison, label)}: {graphs[label]}" for label in labels]
        text = f"The gossip algorithms use different graphs ({join_truncated(items)})"
        runs = {label: run for (label, _), run in comparison.results.specs.items() if label in graphs}
        fixed = {label: graph for label, run in runs.items() if (graph := get_fixed_graph(run))}
        adjustable = [label for label in graphs if label not in fixed]
        complete = next((group for group in groups if "complete" in map(fixed.get, group)), {})
        if len({run.algorithm.name for run in runs.values()}) == 1:
            action = ""
        elif complete and (others := [label for label in adjustable if label not in complete]):
            action = f'set "graph: complete" for {name_algorithms(comparison, *others)}'
        elif sum(not group.keys().isdisjoint(adjustable) for group in groups) < 2:
            action = ""  # the remaining differences are part of the algorithms
        elif len(set(graphs.values())) == 1:
            text += ", despite the name"
            action = 'list the same edges as "graph"'
        else:
            subject = name_algorithms(comparison, *adjustable) if fixed else "them"
            action = f'give {subject} the same "graph", e.g. "graph: complete"'
        yield Caveat("graph", "warning" if action else "note", text, tuple(graphs), action)


def check_contention(comparison: Checked) -> Iterator[Caveat]:
    """Find exchanges that often wait for a locked partner, so that one slow link can stall every worker."""
    if labels := find_contended(comparison.results):
        names = name_algorithms(comparison, *labels)
        text = f"The exchanges of {names} wait for partners that are locked by other exchanges"
        action = "start exchanges on only one side of a bipartite graph, or skip busy partners as adpsgd does"
        yield Caveat("contention", "warning", text, labels, action)


def check_order(comparison: Checked) -> Iterator[Caveat]:
    """Find routes and graphs that follow from the order in which the network lists its links and hosts."""
    if runs := {label: run for (label, _), run in comparison.results.specs.items()}:
        yield from find_tied_routes(next(iter(runs.values())).network)
        yield from find_hashed_routes(comparison.results.specs.values())
        yield from find_ranked_structures(runs, comparison.display_names)


def check_knowledge(comparison: Checked) -> Iterator[Caveat]:
    """Report what the testbed tells nodes although they could not observe it."""
    runs = {label: run for (label, _), run in comparison.results.specs.items() if not run.algorithm.programs}
    rings = {label: run for label, run in runs.items() if run.algorithm.file or run.algorithm.name in RING_ALGORITHMS}
    if paced := tuple(label for label, run in rings.items() if run.tcp.ring_pacing and run.tcp.congestion != "bbr"):
        names = name_algorithms(comparison, *paced)
        text = f"Ring collectives are idealised ({names}): only they are paced at the links' rates"
        yield Caveat("pacing", "warning", text, paced, "remove tcp.ring_pacing for a comparison on equal terms")
    if any(run.workload.get_lrs(1, 0, 1) for run in runs.values()):
        text = "The learning rate schedule follows the samples of all workers, a count that nodes read at no cost"
        yield Caveat("knowledge", "note", text)
    if any(run.detects_failures for run in runs.values()):
        yield Caveat("knowledge", "note", "Nodes send heartbeats only from the first silent or paused host onwards")
    builtins = {label: run.algorithm for label, run in runs.items() if not run.algorithm.file}
    if labels := tuple(label for label, algorithm in builtins.items() if _groups_by_site(algorithm)):
        names = name_algorithms(comparison, *labels)
        text = f"The workers of {names} are grouped by their configured sites, without measuring"
        yield Caveat("knowledge", "note", text, labels)


def _groups_by_site(algorithm: AlgorithmConfig) -> bool:
    hyper = algorithm.hyper
    uses_sites = {
        "groups_in_turn": hyper.get("groups") is None,
        "gssp": hyper.get("groups") is None,
        "halos": True,
        "hips": True,
        "prague": hyper.get("generator") != "random",
        "streamed_aggregation": hyper.get("levels") == 2,
    }
    return uses_sites.get(algorithm.name, False)


def check_tuning(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms that are compared at their default hyperparameters and the shared learning rate.

    Also find those for which tuning tried at most half as many configurations as for another.
    """
    choices = {label: run.algorithm for (label, _), run in comparison.results.specs.items()}
    if len(choices) < 2:  # the figure of a single run needs no ranking
        return
    if comparison.results.lacks_dataset:
        return
    ranked = [label for label, row in comparison.ranking.items() if not row.is_control]
    defaults = [label for label in ranked if not (choices[label].programs or choices[label].hyper or choices[label].lr)]
    if len(ranked) > 1 and defaults and not describe_tuning(comparison.results):
        scope = join_truncated([name_algorithms(comparison, label) for label in defaults])
        text = "Hyperparameters are untuned" + (f" ({scope})" if defaults != ranked else "")
        yield Caveat("untuned", "warning", text, action="add tune: {trials: 12} before quoting speedups")
    counts = count_configurations(comparison.results)
    most = max(counts, key=counts.__getitem__, default="")
    if labels := tuple(label for label, count in counts.items() if 2 * count <= counts[most]):
        fewer = [
            f"{format_count(counts[label], 'configuration')} of {name_algorithms(comparison, label)}"
            for label in labels
        ]
        text = f"Tuning tried {join_truncated(fewer)} but {counts[most]} of {name_algorithms(comparison, most)}"
        yield Caveat("tuning", "warning", text, labels, "fix fewer settings, or widen tune.space")
