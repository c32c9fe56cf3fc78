"""Checks that the runs finished, and that their models were delivered and evaluated."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

import pandas as pd

from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.analysis.checks.stall_remedies import find_stall_remedies
from testbed.analysis.measures.failures.outages import get_host
from testbed.analysis.measures.peer_selection import PLAN_METRIC, POLICY_METRIC, WAIT_METRIC
from testbed.analysis.measures.retarget import find_subsampled
from testbed.analysis.measures.run_status import describe_degraded_runs, describe_excluded_runs, get_display_status
from testbed.analysis.measures.run_times import get_duration
from testbed.analysis.measures.validity.delivery import (
    estimate_transfer_time,
    find_undelivered,
    find_unevaluated,
    get_model_size,
)
from testbed.analysis.quantities import format_duration
from testbed.analysis.text.failures import describe_incidents
from testbed.listing import format_count, join_truncated
from testbed.record.caveat import NOTE_PREFIX, Caveat, decode_caveat, find_partial, sort_caveats
from testbed.record.completeness import Scope, check_loaded
from testbed.record.provenance.cpu_types import UNIFORM_ACTION, describe_cpu_types
from testbed.record.results import Results
from testbed.record.tables import MEAN
from testbed.spec.horizon import WORKERS
from testbed.spec.metric import METRICS
from testbed.spec.note_names import APPLIED_LR, PEER_LOST
from testbed.spec.run import RunSpec

MAX_RAISED = 5
"""Maximum number of different caveats shown of those that an algorithm raised."""


def check_runs(comparison: Checked) -> Iterator[Caveat]:
    """Find runs that did not finish, were degraded, have no evaluation or used different code."""
    results = comparison.results
    yield from _check_excluded(comparison)
    if not find_partial(results.settings_caveats):  # a loader that knows the whole experiment has already counted
        yield from check_loaded([results], Scope())
    yield from _check_evaluated(comparison)
    degraded = results.done["algorithm"][results.done["degraded"].astype(bool)]
    yield from describe_degraded(describe_degraded_runs(results), degraded)
    for line in results.warnings:
        yield Caveat("version", "warning", line)
    if text := describe_cpu_types(results.cpu_types):
        yield Caveat("cpu", "note", text, action=UNIFORM_ACTION)


def _check_excluded(comparison: Checked) -> Iterator[Caveat]:
    results = comparison.results
    names = []
    for run in results.lost.to_dict("records"):
        status, _ = get_display_status(run["state"], run["reason"])
        names.append(f"{name_algorithms(comparison, run['algorithm'])} seed {run['seed']} ({status})")
    if names:
        text = f"Not shown: {len(names)} of {len(results.runs)} runs: {join_truncated(names)}"
        details = tuple(f"Not counted: {run}" for run in describe_excluded_runs(results))
        yield Caveat("excluded", "error", text, tuple(results.lost["algorithm"].unique()), details=details)


def _check_evaluated(comparison: Checked) -> Iterator[Caveat]:
    results = comparison.results
    runs = _index_runs(results)
    timed = {label for label, run in runs.items() if run.is_timed}
    labels = sorted(set(results.done["algorithm"]) - set(results.metrics["algorithm"]) - timed)
    if not labels:
        return
    action = ""
    if any(runs[label].algorithm.programs for label in runs.keys() & labels):
        action = 'print "metric:" lines with the target metric, or set the program\'s "metrics"'
    names = [name_algorithms(comparison, label) for label in labels]
    yield Caveat("evaluation", "error", f"No evaluated model: {join_truncated(names)}", tuple(labels), action)


def _index_runs(results: Results) -> dict[str, RunSpec]:
    """Return one run of each label."""
    return {label: run for (label, _), run in results.specs.items()}


def describe_degraded(runs: Sequence[str], labels: Iterable[str]) -> Iterator[Caveat]:
    """Yield one caveat for all degraded runs, given their descriptions and their algorithms' labels."""
    if not runs:
        return
    details = tuple(f"Degraded: {run}" for run in runs)
    text = details[0]
    if len(runs) > 1:
        text += f" (and {len(runs) - 1} more)"
    yield Caveat("degraded", "warning", text, tuple(dict.fromkeys(labels)), details=details)


def check_delivery(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms that never delivered a model, or else never had a trained model evaluated."""
    results = comparison.results
    if results.lacks_dataset:  # see check_timed_rounds
        return
    stalled = {label for label, entry in comparison.incidents.items() if entry.stalls or entry.divergences}
    stalled |= {label for label, entry in comparison.incidents.items() if entry.worker_failures}
    isolated = set(results.controls) - set(results.references)  # their workers only announce a restart
    undelivered = tuple(label for label in find_undelivered(results) if label not in stalled | isolated)
    early = tuple(label for label in undelivered if _stopped_at_target(comparison, label))
    if early:
        text = f"{name_algorithms(comparison, *early)} reached the target before any model was delivered"
        yield Caveat("delivery", "error", text, early, "use a harder target")
    if others := tuple(label for label in undelivered if label not in early):
        yield _describe_undelivered(comparison, others)
        return
    unevaluated = tuple(
        label for label in find_unevaluated(results) if not (label in stalled or _stopped_at_target(comparison, label))
    )
    if unevaluated:
        yield _describe_unevaluated(comparison, unevaluated)


def _stopped_at_target(comparison: Checked, label: str) -> bool:
    if not comparison.results.horizon.until_target:
        return False
    row = comparison.ranking[label]
    return row.num_reached == row.num_seeds


def _describe_undelivered(comparison: Checked, labels: tuple[str, ...]) -> Caveat:
    run = next(iter(comparison.results.specs.values()))
    text = (
        f"No model was delivered within {get_duration(comparison.results):g} s ({name_algorithms(comparison, *labels)})"
    )
    if size := get_model_size(comparison.results):
        time = estimate_transfer_time(run, size)
        if time >= 1:
            text += f": one transfer takes at least {format_duration(time)}"
        else:
            text += ": rounds take longer"
    return Caveat("delivery", "error", text, labels)


def _describe_unevaluated(comparison: Checked, labels: tuple[str, ...]) -> Caveat:
    names = name_algorithms(comparison, *labels)
    text = f"Only the initial model was evaluated ({names}): the first round is longer than the run"
    runs = _index_runs(comparison.results)
    algorithms = [runs[label].algorithm for label in runs.keys() & labels]
    if any(algorithm.is_custom for algorithm in algorithms):
        text += ", or the algorithm never calls node.snapshot"
    return Caveat("snapshot", "error", text, labels)


def check_incidents(comparison: Checked) -> Iterator[Caveat]:
    """Find stalls, ignored workers, nodes that could not rejoin, and healthy peers that counted as lost."""
    results = comparison.results
    remedies = find_stall_remedies(results, comparison.incidents)
    yield from describe_incidents(comparison.incidents, comparison.display_names, remedies)
    losses = results.read_notes(PEER_LOST)
    suspicions: dict[str, str] = {}
    for label, seed, node, peer, time in losses[["algorithm", "seed", "node", "peer", "time"]].to_numpy():
        run = results.specs[label, seed]
        if run.heartbeats and not run.get_outages(get_host(node)) and not run.get_outages(get_host(peer)):
            suspicions.setdefault(label, f"{node} lost contact with {peer} at {time:.0f} s, although neither failed")
    for label, text in suspicions.items():
        action = "increase failure_timeout, or check the path between them"
        yield Caveat("failures", "warning", f"{name_algorithms(comparison, label)}: {text}", (label,), action)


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
    metrics = comparison.results.metrics
    for (label, seed), run in comparison.results.specs.items():
        if not (run.workload.save_model and run.stops_at_target):
            continue
        rows = metrics[(metrics["algorithm"] == label) & (metrics["seed"] == seed) & metrics["distance"].isna()]
        last = rows[rows["time"] == rows["time"].max()].sort_values("version")
        metric = METRICS[run.horizon.metric]
        scores = metric.extract(last)
        hits = metric.meets_target(scores, run.horizon.target, 0.0)
        if last["node"].nunique() == 1 and hits.any() and not hits.iloc[-1]:
            subject = f"{name_algorithms(comparison, label)} seed {seed}"
            score = metric.format_score(scores.iloc[-1], run.horizon.target)
            text = f"The saved model of {subject} scores {score}, as it replaced the version that met the target"
            yield Caveat("saved", "warning", text, (label,), "run another seed, and use its model")


def check_replicas(comparison: Checked) -> Iterator[Caveat]:
    """Find replicas that applied the same gradient to the same model at different scheduled learning rates."""
    updates = comparison.results.read_notes(APPLIED_LR).groupby(["algorithm", "seed", "peer"], observed=True)
    counts = updates[["node", "value"]].nunique()
    if labels := tuple(counts[(counts > 1).all(axis=1)].index.unique("algorithm")):
        names = name_algorithms(comparison, *labels)
        text = f"The replicas of {names} drifted apart, as they used different learning rates"
        action = "read node.lr straight after a collective, or send it with the gradient"
        traits = comparison.results.traits
        if not all(traits[label].needs_lr_agreement for label in labels):
            action = f"remove copied_from and needs_lr_agreement=False from the class, and {action}"
        yield Caveat("replicas", "error", text, labels, action)


def check_servers(comparison: Checked) -> Iterator[Caveat]:
    """Find runs in which several servers submit models, which are then neither averaged nor able to stop the run."""
    results = comparison.results
    trained = results.metrics[results.metrics["version"] > 0]
    labels = []
    for label, run in results.specs_by_label.items():
        rows = trained[(trained["algorithm"] == label) & ~trained["node"].isin([MEAN, *run.network.workers])]
        is_as_asked = run.horizon.score == WORKERS and not run.stops_at_target
        if not (run.algorithm.programs or is_as_asked) and (rows.groupby("seed")["node"].nunique() > 1).any():
            labels.append(label)
    if not labels:
        return
    text = f"Several servers of {name_algorithms(comparison, *labels)} submit models, which are not averaged"
    text += ": the score is the mean of their own scores"
    if results.horizon.until_target:
        text += ", and until_target does not stop the runs"
    action = "let each worker call node.snapshot with the model that it receives, or let only one server call it"
    yield Caveat("servers", "warning", text, tuple(labels), action)


def check_policies(comparison: Checked) -> Iterator[Caveat]:
    """Find runs that ended before any worker received the policy that it expected."""
    results = comparison.results
    monitors = results.read_notes(PLAN_METRIC)["node"].unique()
    raised = _read_raised_caveats(results)
    has_warned = set(raised["algorithm"][raised["node"].isin(monitors)])  # with the reason
    keys = [key for key in results.list_noted(WAIT_METRIC, POLICY_METRIC) if key[0] not in has_warned]
    planned = set(results.list_noted(POLICY_METRIC))
    for label in dict.fromkeys(label for label, _ in keys):
        seeds = {seed for name, seed in keys if name == label}
        unplanned = {seed for seed in seeds if (label, seed) not in planned}
        if not unplanned:
            continue
        text = f"{name_algorithms(comparison, str(label))} never had a policy"
        if unplanned != seeds:
            text += f" in {len(unplanned)} of {len(seeds)} seeds"
        text += ", so it selected peers uniformly"
        yield Caveat("policy", "warning", text, (str(label),), "shorten its period, or run for longer")


def _read_raised_caveats(results: Results) -> pd.DataFrame:
    """Return the notes of `Node.warn`."""
    names = {name for own in results.list_values("notes", "name").values() for name in own}
    return results.read_notes(*(name for name in names if name.startswith(NOTE_PREFIX)))


def check_algorithms(comparison: Checked) -> Iterator[Caveat]:
    """Report the caveats that algorithms raised with `Node.warn`."""
    for label, rows in _read_raised_caveats(comparison.results).groupby("algorithm", sort=False):
        display_name = name_algorithms(comparison, str(label))
        raised = []
        for name in rows["name"].unique():
            if caveat := decode_caveat(name, str(label), display_name):
                raised.append(caveat)
        caveats = sort_caveats(raised)
        yield from caveats[:MAX_RAISED]
        if others := caveats[MAX_RAISED:]:
            text = f"{display_name}: {format_count(len(others), 'more caveat')}"
            yield replace(others[0], text=text, action="see the notes table")
