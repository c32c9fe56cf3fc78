"""Caveats derived from summaries rather than runs: those of a whole sweep, and those of older stored summaries."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from testbed.analysis.checks.control import CONTROL_ACTION, CONTROL_PROBLEM, describe_control
from testbed.analysis.checks.runs import describe_degraded
from testbed.analysis.checks.simulation import CALIBRATE_ACTION, CONFIRM_ACTION
from testbed.analysis.measures.summary import Summary
from testbed.analysis.text.failures import INCIDENT_KINDS, describe_incidents
from testbed.analysis.text.formatting import format_count
from testbed.record.caveat import Caveat, select_caveats, sort_caveats
from testbed.record.scale_error import ScaleEstimate, find_scale_caveats

SIMILAR_KINDS = (
    "excluded", "delivery", "oversized", "graph", "privacy", "handicap", "weighting", "sites", *INCIDENT_KINDS,
)  # fmt: skip
"""Kinds whose text contains measurements. A sweep shows the first affected configuration and counts the others."""


def merge_caveats(
    configs: Sequence[tuple[Mapping[str, str], Summary]], goal: str, own: Iterable[Caveat] = ()
) -> tuple[Caveat, ...]:
    """Combine the caveats of a sweep's configurations with its `own`. One that is not common to all names its scope."""
    if len(configs) == 1:
        return sort_caveats([*configs[0][1].caveats, *own])
    groups: dict[object, list[tuple[str, Caveat]]] = {}
    degraded: list[str] = []
    errors: dict[str, ScaleEstimate] = {}
    labels: dict[str, str] = {}
    for values, summary in configs:
        scope = ", ".join(f"{axis}={value}" for axis, value in values.items())
        degraded += [f"{scope}, {run}" for run in summary.degraded]
        errors |= {f"{scope}, {label}": error for label, error in summary.scale_errors.items()}
        labels |= {f"{scope}, {label}": label for label in summary.scale_errors}
        for caveat in summary.caveats:
            if caveat.kind not in ("degraded", "scaling", "control"):  # these are described for the whole sweep
                groups.setdefault(_get_group_key(caveat), []).append((scope, caveat))
    merged = []
    for group in groups.values():
        if group[0][1].kind == "buffers":
            group.reverse()  # axes usually ascend, and the fastest or longest path needs the largest buffers
        (scope, caveat), *others = group
        if 1 + sum(other == caveat for _, other in others) < len(configs):
            scope += f" (similarly in {format_count(len(others), 'other configuration')})" if others else ""
            caveat = replace(caveat, text=f"With {scope}: {caveat.text}")
        if caveat.action == CALIBRATE_ACTION:  # testbed calibrate rejects sweeps
            caveat = replace(caveat, action=CONFIRM_ACTION)
        merged.append(caveat)
    counts = (entry for _, summary in configs for entry in summary.degraded_counts.items())
    merged += describe_degraded(degraded, (label for label, count in counts if count))
    for caveat in find_scale_caveats(errors):
        merged.append(replace(caveat, subject=tuple(dict.fromkeys(labels[name] for name in caveat.subject))))
    controls = (caveat for _, summary in configs for caveat in describe_control(summary.algorithms, goal))
    if num_solved := len(select_caveats(controls)):
        text = f"The control reaches {goal} without communicating in {num_solved} of {len(configs)} configurations"
        merged.append(Caveat("control", "warning", f"{text}, where {CONTROL_PROBLEM}", action=CONTROL_ACTION))
    return sort_caveats([*merged, *own])


def _get_group_key(caveat: Caveat) -> object:
    """Return a key that is equal for the caveats of a sweep of which only one is shown."""
    if caveat.kind == "buffers":
        return caveat.kind, caveat.severity
    if caveat.kind == "learning":
        return caveat.kind, caveat.action
    return (caveat.kind, caveat.subject) if caveat.kind in SIMILAR_KINDS else caveat


def restore_caveats(summary: Summary) -> Summary:
    """Add the caveats to a summary that was stored with separate fields for its warnings."""
    if summary.caveats:
        return summary
    caveats = [Caveat("simulation", "warning", f"Simulated times. {summary.sim_caveat}")] if summary.sim_caveat else []
    caveats += [Caveat("delivery", "error", summary.delivery_warning)] if summary.delivery_warning else []
    caveats += [Caveat("excluded", "error", f"Not counted: {run}") for run in summary.excluded]
    caveats += describe_degraded(summary.degraded, (name for name, count in summary.degraded_counts.items() if count))
    caveats += [*describe_incidents(summary.incidents), *find_scale_caveats(summary.scale_errors)]
    caveats += describe_control(summary.algorithms, summary.goal)
    texts = {
        "version": summary.version_warnings,
        "payload": summary.payload_warnings,
        "program": summary.program_warnings,
    }
    caveats += [Caveat(kind, "warning", line) for kind, lines in texts.items() for line in lines]
    return replace(summary, caveats=sort_caveats(caveats))
