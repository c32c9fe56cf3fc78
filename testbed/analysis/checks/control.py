"""Comparisons with the control, whose workers train alone: is communication worthwhile, overall and for each site?"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from dataclasses import replace

import pandas as pd

from testbed.analysis.checks.checked import Ranked
from testbed.analysis.measures.summary import AlgorithmSummary
from testbed.analysis.quantities import format_time
from testbed.analysis.text.formatting import join_truncated
from testbed.record.caveat import Caveat
from testbed.spec.horizon import WORKERS
from testbed.spec.metric import METRICS

CONTROL_PROBLEM = "the target shows no benefit of communicating during training"
CONTROL_ACTION = "use a harder target"
MAX_SITES = 8
"""Number of sites whose scores are listed."""


def check_control(comparison: Ranked) -> Iterator[Caveat]:
    """Find a no-communication baseline that reached the target."""
    if comparison.results.controls and not comparison.results.lacks_dataset:
        horizon = comparison.results.horizon
        rows = (
            replace(row, algorithm=comparison.display_names.get(label, label), scores=comparison.scores[label])
            for label, row in comparison.ranking.items()
        )
        yield from describe_control(rows, METRICS[horizon.metric].format_target(horizon.target))


def describe_control(rows: Iterable[AlgorithmSummary], goal: str) -> Iterator[Caveat]:
    """Yield a caveat if a control reached the target, which `goal` describes. It is a warning unless it was slower."""
    rows = list(rows)
    control = next((row for row in rows if row.is_control and row.num_reached), None)
    if control is None:
        return
    time = control.time.value
    own_time = control.scores[WORKERS].time if control.scores else time
    text = f"The control ({control.algorithm}) reaches {goal} in "
    if math.isinf(time):
        text += f"{control.num_reached} of {control.num_seeds} seeds"
    elif own_time == time:
        text += f"{format_time(time)} without communicating"
    else:
        own = f"they take {format_time(own_time)}" if math.isfinite(own_time) else "they had not when the runs ended"
        text += f"{format_time(time)} if its workers' models are averaged once (on their own, {own})"
    if math.isfinite(time) and all(time <= row.time.value + control.resolution for row in rows if row.is_ranked):
        yield Caveat(
            "control", "warning", f"{text}. No algorithm is clearly faster, so {CONTROL_PROBLEM}", action=CONTROL_ACTION
        )
    else:
        yield Caveat("control", "note", text)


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
