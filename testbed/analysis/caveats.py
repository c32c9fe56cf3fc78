"""The checks that find the caveats of a comparison. To add a warning to every output, add a check to `CHECKS`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import accumulate
from pathlib import Path
from typing import Protocol

from testbed.analysis.bottleneck.bottleneck import Bottleneck
from testbed.analysis.buffer_caveats import find_buffer_caveats
from testbed.analysis.control import check_control, check_sites
from testbed.analysis.durations import format_duration
from testbed.analysis.fairness import check_handicap, check_score_kinds, check_weighting
from testbed.analysis.learning import Ranked, check_learning
from testbed.analysis.measures.controller import find_controller_caveats
from testbed.analysis.measures.delivery import (
    estimate_transfer_time,
    find_oversized,
    find_undelivered,
    find_unevaluated,
    get_model_size,
)
from testbed.analysis.measures.graphs import find_contended, get_fixed_graph, group_by_graph
from testbed.analysis.measures.ordering import find_hashed_routes, find_ranked_structures, find_tied_routes
from testbed.analysis.measures.packet_loss import MAX_LOSS, has_lossy_changes, has_lossy_path
from testbed.analysis.measures.privacy import build_privacy_frame
from testbed.analysis.measures.program_usage import find_usage_caveats, read_usage
from testbed.analysis.measures.retarget import find_subsampled
from testbed.analysis.measures.run_status import describe_degraded_runs, describe_excluded_runs, get_display_status
from testbed.analysis.measures.sim_caveats import (
    CONFIRM_ACTION,
    LATENCY_FRACTION,
    find_sim_caveats,
    list_slow_start_restarts,
)
from testbed.analysis.text.failures import describe_incidents
from testbed.analysis.text.formatting import capitalise, format_count, join_truncated
from testbed.analysis.text.headline import format_number
from testbed.analysis.text.tuning import count_configurations, describe_tuning
from testbed.analysis.text.workload import describe_payload
from testbed.analysis.timing_caveats import check_timed_rounds
from testbed.api.datatypes import Severity
from testbed.network.unused_features import iter_unused_features
from testbed.record.caveat import NOTE_PREFIX, SEVERITIES, Caveat, decode_caveat, select_caveats
from testbed.record.json_file import read_json
from testbed.record.scale_error import ScaleEstimate, find_scale_caveats
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS, RING_ALGORITHMS
from testbed.spec.metric import METRICS
from testbed.spec.note_names import APPLIED_LR
from testbed.spec.run import AlgorithmConfig

SHAPE_DEPENDENT = tuple(name for name, row in BUILTIN_ALGORITHMS.items() if row.is_shape_dependent)
"""Built-in algorithms whose message sizes are not proportional to the size of the model."""
MAX_EPSILON = 10
"""Epsilon above which a privacy guarantee is reported as too weak."""
MAX_RAISED = 5
"""Maximum number of different caveats shown of those that an algorithm raised."""


class Checked(Ranked, Protocol):
    """The parts of `testbed.analysis.comparison.Comparison` that the checks read."""

    @property
    def ignored_settings(self) -> tuple[str, ...]: ...
    @property
    def bottlenecks(self) -> dict[str, Bottleneck]: ...
    @property
    def scale_errors(self) -> dict[str, ScaleEstimate]: ...


def check_runs(comparison: Checked) -> Iterator[Caveat]:
    """Find runs that did not finish, were degraded, have no evaluation or used different code."""
    results = comparison.results
    if lost := results.lost.to_dict("records"):
        names = [
            f"{_name(comparison, run['algorithm'])} seed {run['seed']} ({status})"
            for run in lost
            for status, _ in [get_display_status(run["state"], run["reason"])]
        ]
        text = f"Not shown: {len(lost)} of {len(results.runs)} runs: {join_truncated(names)}"
        details = tuple(f"Not counted: {run}" for run in describe_excluded_runs(results))
        yield Caveat("excluded", "error", text, tuple(results.lost["algorithm"].unique()), details=details)
    timed = {label for (label, _), run in results.specs.items() if run.is_timed}
    if labels := sorted(set(results.done["algorithm"]) - set(results.metrics["algorithm"]) - timed):
        names = [_name(comparison, label) for label in labels]
        is_program = any(run.algorithm.programs for (label, _), run in results.specs.items() if label in labels)
        action = 'print "metric:" lines with the target metric, or set the program\'s "metrics"' if is_program else ""
        yield Caveat("evaluation", "error", f"No evaluated model: {join_truncated(names)}", tuple(labels), action)
    degraded = results.done["algorithm"][results.done["degraded"].astype(bool)]
    yield from describe_degraded(describe_degraded_runs(results), degraded)
    yield from (Caveat("version", "warning", line) for line in results.warnings)


def check_delivery(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms that never delivered a model, or else never had a trained model evaluated."""
    results = comparison.results
    if results.lacks_dataset:  # see check_timed_rounds
        return
    stalled = {label for label, entry in comparison.incidents.items() if entry.stalls or entry.divergences}
    if labels := tuple(label for label in find_undelivered(results) if label not in stalled):
        run = next(iter(results.specs.values()))
        text = f"No model was delivered within {run.horizon.time:g} s ({_name(comparison, *labels)})"
        if size := get_model_size(results):
            time = estimate_transfer_time(run, size)
            text += f": one transfer takes at least {format_duration(time)}" if time >= 1 else ": rounds take longer"
        yield Caveat("delivery", "error", text, labels)
    elif labels := tuple(label for label in find_unevaluated(results) if label not in stalled):
        cause = "the first round is longer than the run"
        if any(
            run.algorithm.name not in BUILTIN_ALGORITHMS or run.algorithm.file
            for (label, _), run in results.specs.items()
            if label in labels
        ):
            cause += ", or the algorithm never calls node.snapshot"
        yield Caveat(
            "snapshot", "error", f"Only the initial model was evaluated ({_name(comparison, *labels)}): {cause}", labels
        )


def check_incidents(comparison: Checked) -> Iterator[Caveat]:
    """Find stalls, ignored workers and nodes that could not rejoin."""
    return describe_incidents(comparison.incidents, comparison.display_names)


def check_task(comparison: Checked) -> Iterator[Caveat]:
    """Find data that makes the scores misleading, and a target that is met without learning."""
    results = comparison.results
    if results.done.empty or not results.specs:
        return
    stored = [read_json(Path(path) / "env.json") for path in results.done.groupby("algorithm")["path"].last()]
    for text, action in dict.fromkeys(tuple(entry) for run in stored for entry in run.get("data_caveats", ())):
        yield Caveat("data", "warning", capitalise(text), action=action)
    metric, target = METRICS[results.horizon.metric], results.horizon.target
    initial = metric.extract(results.metrics[results.metrics["time"] == 0]).dropna()
    baselines = {
        "The untrained model": initial.tolist(),
        "Always predicting the majority class": [run.get("majority", {}).get(metric.name) for run in stored],
    }
    for subject, scores in baselines.items():
        if met := [score for score in scores if score is not None and metric.meets_target(score, target, 0)]:
            text = f"{subject} meets the target ({metric.label} {metric.format_value(met[0], 1)})"
            yield Caveat("target", "warning", text, action="use a harder target or another metric")
            break


def check_subsamples(comparison: Checked) -> Iterator[Caveat]:
    """Find times to a changed target that depend on scores from a subsample of the test set."""
    if labels := tuple(find_subsampled(comparison.results)):
        horizon = comparison.results.horizon
        goal = METRICS[horizon.metric].format_target(horizon.target)
        text = f"Times to {goal} rest on a subsample of the test set, as the runs had another target"
        action = "rerun with this target in another results directory"
        yield Caveat("subsample", "warning", f"{text} ({_name(comparison, *labels)})", labels, action)


def check_saved_models(comparison: Checked) -> Iterator[Caveat]:
    """Find saved models that missed the target, because they replaced the one that met it at the same instant."""
    results = comparison.results
    for (label, seed), run in results.specs.items():
        if not (run.workload.save_model and run.stops_at_target):
            continue
        metric, rows = METRICS[run.horizon.metric], results.metrics
        rows = rows[(rows["algorithm"] == label) & (rows["seed"] == seed) & rows["distance"].isna()]
        last = rows[rows["time"] == rows["time"].max()].sort_values("version")
        scores = metric.extract(last)
        hits = metric.meets_target(scores, run.horizon.target, 0.0)
        if last["node"].nunique() == 1 and hits.any() and not hits.iloc[-1]:
            subject, score = f"{_name(comparison, label)} seed {seed}", metric.format_value(scores.iloc[-1], 1)
            text = f"The saved model of {subject} scores {score}, as it replaced the version that met the target"
            yield Caveat("saved", "warning", text, (label,), "run another seed, and use its model")


def check_simulation(comparison: Checked) -> Iterator[Caveat]:
    """Report the error of simulated times, and the settings that the simulator ignored."""
    results = comparison.results
    caveats = list(find_sim_caveats(results, comparison.ignored_settings))
    yield from caveats
    if not caveats or select_caveats(caveats) or results.calibration:  # emulated, warned of already, or measured
        return
    labels = []
    for label in list_slow_start_restarts(results):
        bottleneck = comparison.bottlenecks.get(label)
        if bottleneck and bottleneck.cause == "latency" and bottleneck.fraction >= LATENCY_FRACTION:
            labels.append(label)
    if labels:
        text = f"Slow start limits {_name(comparison, *labels)}, so each simulated message can be a round trip off"
        yield Caveat("simulation", "warning", text, tuple(labels), CONFIRM_ACTION)


def check_buffers(comparison: Checked) -> Iterator[Caveat]:
    """Find times that the socket buffers of stock Linux would not allow."""
    return find_buffer_caveats(comparison.results, comparison.display_names)


def check_network(comparison: Checked) -> Iterator[Caveat]:
    """Find packet loss at which times are inaccurate, and algorithms that a recurring slowdown never affected."""
    results = comparison.results
    if (run := next(iter(results.specs.values()), None)) is None:
        return
    if has_lossy_path(run.network) or has_lossy_changes(results):
        text = f"Above {MAX_LOSS:.0%} packet loss, goodput was 20% to 60% below the one real measurement available"
        yield Caveat("loss", "warning", text, action="treat the times as upper bounds")
    if results.changes.empty or not any(event.kind == "wandering" for event in run.events):
        return
    counters = results.links.groupby(["algorithm", "seed", "port"], observed=True)["bytes"]
    sent = (counters.max() - counters.min()).reset_index()
    used = sent[sent["bytes"] > 0]
    spared = set(used["algorithm"]) - set(used.merge(results.changes)["algorithm"]) - set(results.controls)
    if labels := tuple(sorted(spared)):
        text = f"The recurring slowdown hit no link that carried the traffic of {_name(comparison, *labels)}"
        yield Caveat("events", "warning", text, labels, "select the event's links, or run for longer")


def check_script(comparison: Checked) -> Iterator[Caveat]:
    """Report what the import of a Mininet script dropped, changed or guessed."""
    scripts = (run.network.script for run in comparison.results.specs.values())
    for caveat in dict.fromkeys(caveat for script in scripts if script for caveat in script.caveats):
        severity: Severity = "warning" if caveat.is_warning else "note"
        yield Caveat("script", severity, f"Mininet script: {caveat.text}", action=caveat.action)


def check_controller(comparison: Checked) -> Iterator[Caveat]:
    """Find errors of a user's OpenFlow controller, and paths that only it knows."""
    return find_controller_caveats(comparison.results)


def check_replicas(comparison: Checked) -> Iterator[Caveat]:
    """Find replicas that applied the same gradient to the same model at different scheduled learning rates."""
    notes = comparison.results.notes
    updates = notes[notes["name"] == APPLIED_LR].groupby(["algorithm", "seed", "peer"], observed=True)
    counts = updates[["node", "value"]].nunique()
    if labels := tuple(counts[(counts > 1).all(axis=1)].index.unique("algorithm")):
        text = f"The replicas of {_name(comparison, *labels)} drifted apart, as they used different learning rates"
        action = "read node.lr straight after a collective, or send it with the gradient"
        if any(run.algorithm.copied_from for (label, _), run in comparison.results.specs.items() if label in labels):
            action = f"remove copied_from from the class, and {action}"
        yield Caveat("replicas", "error", text, labels, action)


def check_scaling(comparison: Checked) -> Iterator[Caveat]:
    """Find timings that `workload.scale` may have distorted."""
    return find_scale_caveats(comparison.scale_errors)


def check_payload(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms whose message sizes did not match the payload model."""
    affected = {
        label: None
        for (label, _), run in comparison.results.specs.items()
        if run.workload.payload
        and not run.workload.payload_shapes
        and not run.workload.parameters
        and (run.algorithm.builtin or run.algorithm.name) in SHAPE_DEPENDENT
    }
    if affected:
        subject = _name(comparison, *affected)
        text = f"Message sizes follow the trained model's tensor shapes, not the payload's ({subject})"
        yield Caveat("payload", "warning", text, tuple(affected), "run with a named payload model, such as resnet18")
    if factors := find_oversized(comparison.results):
        details = ", ".join(f"{_name(comparison, label)} {factor:.1f}x" for label, factor in factors.items())
        text = f"Compressed messages were larger than the payload model's ({details})"
        action = "increase workload.scale, train a smaller model, or use the sim engine"
        yield Caveat(
            "oversized", "warning", f"{text}, because the trained model's data does not fit", tuple(factors), action
        )


def check_programs(comparison: Checked) -> Iterator[Caveat]:
    """Find external programs that never started or were not modelled as intended."""
    affected: dict[Caveat, dict[str, None]] = {}
    for (label, seed), usage in read_usage(comparison.results).items():
        run = comparison.results.specs[label, seed]
        caveats, programs = list(find_usage_caveats(run, usage)), run.algorithm.programs
        for program, start in zip(programs, accumulate(program.after for program in programs), strict=True):
            if start >= run.horizon.time:
                cause = f"it is due at {start:g} s, but the run ends at {run.horizon.time:g} s"
                caveats.append(Caveat("program", "error", f'"{program.run}" never started: {cause}'))
        for caveat in caveats:
            affected.setdefault(caveat, {})[label] = None
    for caveat, labels in affected.items():
        yield replace(caveat, text=f"{', '.join(labels)}: {caveat.text}", subject=tuple(labels))


def check_algorithms(comparison: Checked) -> Iterator[Caveat]:
    """Report the caveats that algorithms raised with `Node.warn`."""
    notes = comparison.results.notes
    names = [name for name in notes["name"].unique() if name.startswith(NOTE_PREFIX)]
    for label, rows in notes[notes["name"].isin(names)].groupby("algorithm", sort=False):
        shown = _name(comparison, str(label))
        caveats = sort_caveats(filter(None, (decode_caveat(name, str(label), shown) for name in rows["name"].unique())))
        yield from caveats[:MAX_RAISED]
        if others := caveats[MAX_RAISED:]:
            text = f"{shown}: {format_count(len(others), 'more caveat')}"
            yield replace(others[0], text=text, action="see the notes table")


def check_graphs(comparison: Checked) -> Iterator[Caveat]:
    """Find gossip algorithms on different graphs. Between settings of one algorithm, that is the experiment's aim."""
    if len(groups := group_by_graph(comparison.results)) > 1:
        graphs = {label: name for group in groups for label, name in group.items()}
        labels = dict.fromkeys([*(next(iter(group)) for group in groups), *graphs])  # one of each graph first
        items = [f"{_name(comparison, label)}: {graphs[label]}" for label in labels]
        text = f"The gossip algorithms use different graphs ({join_truncated(items)})"
        runs = {label: run for (label, _), run in comparison.results.specs.items() if label in graphs}
        fixed = {label: graph for label, run in runs.items() if (graph := get_fixed_graph(run))}
        adjustable = [label for label in graphs if label not in fixed]
        complete = next((group for group in groups if "complete" in map(fixed.get, group)), {})
        if len({run.algorithm.name for run in runs.values()}) == 1:
            action = ""
        elif complete and (others := [label for label in adjustable if label not in complete]):
            action = f'set "graph: complete" for {_name(comparison, *others)}'
        elif sum(not group.keys().isdisjoint(adjustable) for group in groups) < 2:
            action = ""  # the remaining differences are part of the algorithms
        elif len(set(graphs.values())) == 1:
            text += ", despite the name"
            action = 'list the same edges as "graph"'
        else:
            subject = _name(comparison, *adjustable) if fixed else "them"
            action = f'give {subject} the same "graph", e.g. "graph: complete"'
        yield Caveat("graph", "warning" if action else "note", text, tuple(graphs), action)


def check_contention(comparison: Checked) -> Iterator[Caveat]:
    """Find exchanges that often wait for a locked partner, so that one slow link can stall every worker."""
    if labels := find_contended(comparison.results):
        text = f"The exchanges of {_name(comparison, *labels)} wait for partners that are locked by other exchanges"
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
        text = f"Ring collectives are idealised ({_name(comparison, *paced)}): only they are paced at the links' rates"
        yield Caveat("pacing", "warning", text, paced, "remove tcp.ring_pacing for a comparison on equal terms")
    if any(run.workload.get_lrs(1, 0, 1) for run in runs.values()):
        text = "The learning rate schedule follows the samples of all workers, a count that nodes read at no cost"
        yield Caveat("knowledge", "note", text)
    if any(run.detects_failures for run in runs.values()):
        yield Caveat("knowledge", "note", "Nodes send heartbeats only from the first silent or paused host onwards")
    builtins = {label: run.algorithm for label, run in runs.items() if not run.algorithm.file}
    if labels := tuple(label for label, algorithm in builtins.items() if _groups_by_site(algorithm)):
        text = f"The workers of {_name(comparison, *labels)} are grouped by their configured sites, without measuring"
        yield Caveat("knowledge", "note", text, labels)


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
        scope = join_truncated([_name(comparison, label) for label in defaults])
        text = "Hyperparameters are untuned" + (f" ({scope})" if defaults != ranked else "")
        yield Caveat("untuned", "warning", text, action="add tune: {trials: 12} before quoting speedups")
    counts = count_configurations(comparison.results)
    most = max(counts, key=counts.__getitem__, default="")
    if labels := tuple(label for label, count in counts.items() if 2 * count <= counts[most]):
        fewer = [f"{format_count(counts[label], 'configuration')} of {_name(comparison, label)}" for label in labels]
        text = f"Tuning tried {join_truncated(fewer)} but {counts[most]} of {_name(comparison, most)}"
        yield Caveat("tuning", "warning", text, labels, "fix fewer settings, or widen tune.space")


def check_privacy(comparison: Checked) -> Iterator[Caveat]:
    """Report the cumulative epsilon of each algorithm that adds noise, for its least private worker and seed."""
    for (label, noise), rows in build_privacy_frame(comparison.results).groupby(["algorithm", "noise"], sort=False):
        name, subject = _name(comparison, str(label)), (str(label),)
        if rows["epsilon"].isna().any():
            yield Caveat("privacy", "warning", f"{name}: epsilon is unknown", subject, "run pip install opacus")
            continue
        epsilon, delta, updates = (rows[column].max() for column in ("epsilon", "delta", "updates"))
        scope = f"for one worker's data, against {'the server' if noise == 'local' else 'all but a trusted server'}"
        text = f"{name}: epsilon is {format_number(epsilon)} at delta {delta:g} after {format_count(updates, 'update')}"
        severity: Severity = "warning" if epsilon > MAX_EPSILON else "note"
        action = "for a meaningful guarantee, add noise or use fewer rounds" if epsilon > MAX_EPSILON else ""
        yield Caveat("privacy", severity, f"{text} ({scope})", subject, action)


def check_settings(comparison: Checked) -> Iterator[Caveat]:
    """Report the settings that limit what the results mean. All runs of an experiment share them."""
    if (run := next(iter(comparison.results.specs.values()), None)) is None:
        return
    for problem, action in iter_unused_features(run.network, run.tcp):
        yield Caveat("unused", "warning", problem, action=action)
    if text := describe_payload(run.workload):
        yield Caveat("stand-in", "note", text)
    if run.compute.measured:
        yield Caveat(
            "measured", "note", "Compute times were measured on this machine, so these runs are not reproducible"
        )
    if run.torch.device != "cpu":
        text = "Gradients were computed on a GPU, so repeating a seed can change its scores and its time to target"
        yield Caveat("gpu", "note", text)


CHECKS = (
    check_learning, check_runs, check_delivery, check_incidents, check_buffers, check_simulation, check_control,
    check_sites, check_weighting, check_score_kinds,
    check_handicap, check_scaling, check_payload, check_programs, check_task, check_subsamples, check_algorithms,
    check_graphs, check_tuning, check_privacy, check_network, check_replicas, check_saved_models, check_contention,
    check_controller, check_script, check_order, check_knowledge, check_settings,
    check_timed_rounds,
)  # fmt: skip


def find_caveats(comparison: Checked) -> tuple[Caveat, ...]:
    """Run all checks and return their caveats, most severe first."""
    return sort_caveats(caveat for check in CHECKS for caveat in check(comparison))


def format_cell(caveats: Iterable[Caveat], label: str) -> str:
    """Join the errors and warnings that affect an algorithm, for a cell of a data frame."""
    return " ".join(f"{caveat}." for caveat in select_caveats(caveats, label=label))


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


def _name(comparison: Checked, *labels: str) -> str:
    return ", ".join(comparison.display_names.get(label, label) for label in labels)


def sort_caveats(caveats: Iterable[Caveat]) -> tuple[Caveat, ...]:
    """Sort caveats by severity, most severe first."""
    return tuple(sorted(caveats, key=lambda caveat: SEVERITIES.index(caveat.severity)))


def describe_degraded(runs: Sequence[str], labels: Iterable[str]) -> Iterator[Caveat]:
    """Yield one caveat for all degraded runs, given their descriptions and their algorithms' labels."""
    if details := tuple(f"Degraded: {run}" for run in runs):
        text = details[0] + (f" (and {len(runs) - 1} more)" if runs[1:] else "")
        yield Caveat("degraded", "warning", text, tuple(dict.fromkeys(labels)), details=details)
