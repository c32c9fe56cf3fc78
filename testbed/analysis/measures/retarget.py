"""Finished runs, compared by another target than the one in their experiment file."""

from __future__ import annotations

from dataclasses import replace

from testbed.analysis.measures.curves import reject_harder_targets
from testbed.record.results import Results
from testbed.spec.metric import METRICS


def aimed_at(results: Results, metric: str, target: float) -> Results:
    """Return the same runs with another target.

    ValueError if they did not record that metric, or ended before they could reach the target.
    """
    asked = METRICS[metric]
    if len(results.metrics) and results.metrics[asked.column].isna().all():
        raise ValueError(f"{results.experiment}: its runs did not record {asked.words}")
    for run in results.specs.values():
        own = METRICS[run.horizon.metric]
        if run.ends_at_target and own != asked:
            fault = f"{results.experiment}: its runs ended at {own.goal(run.horizon.target)}"
            raise ValueError(f"{fault}, perhaps before {asked.goal(target)}; run it without until_target")
    reject_harder_targets(results, [target])
    specs = {
        key: replace(run, horizon=replace(run.horizon, metric=metric, target=target))
        for key, run in results.specs.items()
    }
    return replace(results, specs=specs)
