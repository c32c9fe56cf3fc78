"""Checks that the runs finished, and that their models were delivered and evaluated."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.analysis.measures.delivery import (
    estimate_transfer_time,
    find_undelivered,
    find_unevaluated,
    get_model_size,
)
from testbed.analysis.measures.retarget import find_subsampled
from testbed.analysis.measures.run_status import describe_degraded_runs, describe_excluded_runs, get_display_status
from testbed.analysis.quantities import format_duration
from testbed.analysis.text.failures import describe_incidents
from testbed.analysis.text.formatting import format_count, join_truncated
from testbed.record.caveat import NOTE_PREFIX, Caveat, decode_caveat, sort_caveats
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.metric import METRICS
from testbed.spec.note_names import APPLIED_LR

MAX_RAISED = 5
"""Maximum number of different caveats shown of those that an algorithm raised."""


def check_runs(comparison: Checked) -> Iterator[Caveat]:
    """Find runs that did not finish, were degraded, have no evaluation or used different code."""
    results = comparison.results
    if lost := results.lost.to_dict("records"):
        names = [
            f"{name_algorithms(comparison, run['algorithm'])} seed {run['seed']} ({status})"
            for run in lost
            for status, _ in [get_display_status(run["state"], run["reason"])]
        ]
        text = f"Not shown: {len(lost)} of {len(results.runs)} runs: {join_truncated(names)}"
        details = tuple(f"Not counted: {run}" for run in describe_excluded_runs(results))
        yield Caveat("excluded", "error", text, tuple(results.lost["algorithm"].unique()), details=details)
    timed = {label for (label, _), run in results.specs.items() if run.is_timed}
    if labels := sorted(set(results.done["algorithm"]) - set(results.metrics["algorithm"]) - timed):
        names = [name_algorithms(comparison, label) for label in labels]
        is_program = any(run.algorithm.programs for (label, _), run in results.specs.items() if label in labels)
        action = 'print "metric:" lines with the target metric, or set the program\'s "metrics"' if is_program else ""
        yield Caveat("evaluation", "error", f"No evaluated model: {join_truncated(names)}", tuple(labels), action)
    degraded = results.done["algorithm"][results.done["degraded"].astype(bool)]
    yield from describe_degraded(describe_degraded_runs(results), degraded)
    yield from (Caveat("version", "warning", line) for line in results.warnings)


def describe_degraded(runs: Sequence[str], labels: Iterable[str]) -> Iterator[Caveat]:
    """Yield one caveat for all degraded runs, given their descriptions and their algorithms' labels."""
    if details := tuple(f"Degraded: {run}" for run in runs):
        text = details[0] + (f" (and {len(runs) - 1} more)" if runs[1:] else "")
        yield Caveat("degraded", "warning", text, tuple(dict.fromkeys(labels)), details=details)


def check_delivery(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms that never delivered a model, or else never had a trained model evaluated."""
    results = comparison.results
    if results.lacks_dataset:  # see check_timed_rounds
        return
    stalled = {label for label, entry in comparison.incidents.items() if entry.stalls or entry.divergences}
    if labels := tuple(label for label in find_undelivered(results) if label not in stalled):
        run = next(iter(results.specs.values()))
        text = f"No model was delivered within {run.horizon.time:g} s ({name_algorithms(comparison, *labels)})"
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
            "snapshot",
            "error",
            f"Only the initial model was evaluated ({name_algorithms(comparison, *labels)}): {cause}",
            labels,
        )


def check_incidents(comparison: Checked) -> Iterator[Caveat]:
    """Find stalls, ignored workers and nodes that could not rejoin."""
    return describe_incidents(comparison.incidents, comparison.display_names)


def check_subsamples(comparison: Checked) -> Iterator[Caveat]:
    """Find times to a changed target that depend on scores from a subsample of the test set."""
    if labels := tuple(find_subsampled(comparison.results)):
        horizon = comparison.results.horizon
        goal = METRICS[horizon.metric].format_target(horizon.target)
        text = f"Times to {goal} rest on a subsample of the test set, as the runs had another target"
        action = "rerun with this target in another results directory"
        yield Caveat("subsample", "warning", f"{text} ({name_algorithms(comparison, *labels)})", labels, action)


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
            subject, score = (
                f"{name_algorithms(comparison, label)} seed {seed}",
                metric.format_value(scores.iloc[-1], 1),
            )
            text = f"The saved model of {subject} scores {score}, as it replaced the version that met the target"
            yield Caveat("saved", "warning", text, (label,), "run another seed, and use its model")


def check_replicas(comparison: Checked) -> Iterator[Caveat]:
    """Find replicas that applied the same gradient to the same model at different scheduled learning rates."""
    notes = comparison.results.notes
    updates = notes[notes["name"] == APPLIED_LR].groupby(["algorithm", "seed", "peer"], observed=True)
    counts = updates[["node", "value"]].nunique()
    if labels := tuple(counts[(counts > 1).all(axis=1)].index.unique("algorithm")):
        names = name_algorithms(comparison, *labels)
        text = f"The replicas of {names} drifted apart, as they used different learning rates"
        action = "read node.lr straight after a collective, or send it with the gradient"
        if any(run.algorithm.copied_from for (label, _), run in comparison.results.specs.items() if label in labels):
            action = f"remove copied_from from the class, and {action}"
        yield Caveat("replicas", "error", text, labels, action)


def check_algorithms(comparison: Checked) -> Iterator[Caveat]:
    """Report the caveats that algorithms raised with `Node.warn`."""
    notes = comparison.results.notes
    names = [name for name in notes["name"].unique() if name.startswith(NOTE_PREFIX)]
    for label, rows in notes[notes["name"].isin(names)].groupby("algorithm", sort=False):
        shown = name_algorithms(comparison, str(label))
        caveats = sort_caveats(filter(None, (decode_caveat(name, str(label), shown) for name in rows["name"].unique())))
        yield from caveats[:MAX_RAISED]
        if others := caveats[MAX_RAISED:]:
            text = f"{shown}: {format_count(len(others), 'more caveat')}"
            yield replace(others[0], text=text, action="see the notes table")
