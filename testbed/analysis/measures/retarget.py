"""Re-evaluation of finished runs against a different target."""

from __future__ import annotations

from dataclasses import replace

from testbed.analysis.measures.curves import reject_harder_targets
from testbed.record.results import Results
from testbed.spec.metric import METRICS


def retarget(results: Results, metric: str, target: float) -> Results:
    """Return a copy of `results` with a different metric and target.

    Raises:
        ValueError: If the runs did not record `metric`, or may have stopped before reaching `target`.
    """
    requested = METRICS[metric]
    if len(results.metrics) and requested.extract(results.metrics).isna().all():
        raise ValueError(f"{results.experiment}: runs did not record {requested.label}")
    for run in results.specs.values():
        original = METRICS[run.horizon.metric]
        if run.stops_at_target and original != requested:
            cause = f"{results.experiment}: runs stopped at {original.format_target(run.horizon.target)}"
            raise ValueError(f"{cause}, possibly before {requested.format_target(target)}; rerun without until_target")
    reject_harder_targets(results, [target])
    specs = {
        key: replace(run, horizon=replace(run.horizon, metric=metric, target=target))
        for key, run in results.specs.items()
    }
    return replace(results, specs=specs)
