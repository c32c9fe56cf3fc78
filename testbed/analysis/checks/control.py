"""Comparisons with the control, whose workers train alone: is communication worthwhile, overall and for each site?"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from dataclasses import replace

import pandas as pd

from testbed.analysis.checks.checked import Ranked
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.quantities import format_time
from testbed.listing import join_truncated
from testbed.record.caveat import Caveat
from testbed.spec.horizon import WORKERS
from testbed.spec.metric import METRICS

CONTROL_PROBLEM = "the target shows no benefit of communicating during training"
CONTROL_ACTION = "use a harder target"
MAX_SITES = 8
"""Number of sites whose scores are listed."""


def check_control(comparison: Ranked) -> Iterator[Caveat]:
    """Find a no-communication baseline that reached the target."""
    results = comparison.results
    if not results.controls or results.lacks_dataset:
        return
    rows = []
    for label, row in comparison.ranking.items():
        name = comparison.display_names.get(label, label)
        rows.append(replace(row, algorithm=name, scores=comparison.scores[label]))
    goal = METRICS[results.horizon.metric].format_target(results.horizon.target)
    yield from describe_control(rows, goal)


def describe_control(rows: Iterable[AlgorithmSummary], goal: str) -> Iterator[Caveat]:
    """Yield a caveat if a control reached the target, which `goal` describes. It is a warning unless it was slower."""
    rows = list(rows)
    control = next((row for row in rows if row.is_control and row.num_reached), None)
    if control is None:
        return
    text = f"The control ({control.algorithm}) reaches {goal} in {_describe_outcome(control)}"
    time = control.time.value
    is_beaten = any(row.time.value + control.resolution < time for row in rows if row.is_ranked)
    if is_beaten or math.isinf(time):
        yield Caveat("control", "note", text)
    else:
        text += f". No algorithm is clearly faster, so {CONTROL_PROBLEM}"
        yield Caveat("control", "warning", text, action=CONTROL_ACTION)


def _describe_outcome(control: AlgorithmSummary) -> str:
    """State the control's time to target, or its number of successful seeds if most of them miss the target."""
    time = control.time.value
    if math.isinf(time):
        return f"{control.num_reached} of {control.num_seeds} seeds"
    if not control.scores or control.scores[WORKERS].time == time:
        return f"{format_time(time)} without communicating"
    averaged = f"{format_time(time)} if its workers' models are averaged once"
    own_time = control.scores[WORKERS].time
    if math.isfinite(own_time):
        return f"{averaged} (on their own, they take {format_time(own_time)})"
    return f"{averaged} (on their own, they had not when the runs ended)"


def check_sites(comparison: Ranked) -> Iterator[Caveat]:
    """Report what each site with data of its own achieves alone, and what the fastest algorithm achieves."""
    results = comparison.results
    if not results.controls:
        return
    run = next(iter(results.specs.values()))
    best = next((row for row in comparison.ranking.values() if row.is_ranked), None)
    if run.workload.partition != "natural" or best is None or best.final is None:
        return
    metric = METRICS[run.horizon.metric]
    rows = results.metrics
    rows = rows[
        (rows["algorithm"] == results.controls[0]) & rows["node"].isin(run.network.workers) & (rows["time"] > 0)
    ]
    last = rows.sort_values("time").drop_duplicates(["seed", "node"], keep="last")
    sites = pd.Series([run.network.get_site(worker).name for worker in last["node"]], last.index)
    alone = metric.extract(last).groupby(sites).mean().dropna()
    if items := [f"{site} {metric.format_value(score, 1)}" for site, score in alone.items()]:
        name = comparison.display_names.get(best.algorithm, best.algorithm)
        text = f"Final {metric.label} of each site training alone: {join_truncated(items, MAX_SITES)}"
        yield Caveat("sites", "note", f"{text}; together, with {name}: {metric.format_value(best.final.value, 1)}")
