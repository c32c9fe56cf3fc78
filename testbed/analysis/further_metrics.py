"""The learning curves of the metrics that an experiment records besides the one that ranks its algorithms."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.analysis.comparison import Comparison, Curve
from testbed.analysis.measures.curves import get_metric, replace_target
from testbed.analysis.measures.summary import Summary
from testbed.analysis.sweep import AxisValues
from testbed.record.annotations.plotted_metrics import read_plotted_metrics
from testbed.record.results import Results
from testbed.spec.horizon import NO_TARGET
from testbed.spec.metric import METRICS, TRAINING_METRICS, Metric

type Configuration = tuple[AxisValues, Results, Summary]
MAX_PANELS = 12
"""Number of configurations of a sweep whose curves are drawn."""


@dataclass(frozen=True)
class MetricCurves:
    """A metric against time, in each configuration that has recorded it."""

    metric: Metric
    panels: list[tuple[AxisValues, list[Curve]]]
    notes: list[str]
    """What a caption says about the curves."""

    @property
    def curves(self) -> list[Curve]:
        """The curves of all panels."""
        return [curve for _, curves in self.panels for curve in curves]


def list_further_metrics(configs: Sequence[Configuration]) -> list[MetricCurves]:
    """Return the curves of each further metric of an experiment, or of the configurations of a sweep."""
    keys = dict.fromkeys(key for _, results, _ in configs for key in _list_keys(results))
    return list(filter(None, (compute_metric_curves(configs, key) for key in keys)))


def _list_keys(results: Results) -> list[str]:
    """Return the listed metrics, and the test scores if the ranking uses the training data."""
    ranking = results.horizon.metric
    keys = [metric.key for run in results.specs.values() for metric in run.workload.metrics]
    keys += read_plotted_metrics(Path(results.runs["path"].iloc[0]).parent.parent)
    if ranking in TRAINING_METRICS:
        keys += ["accuracy", TRAINING_METRICS[ranking]]
    return [key for key in keys if key != ranking]


def compute_metric_curves(configs: Iterable[Configuration], key: str) -> MetricCurves | None:
    """Return the curves of the metric with this key, or None if no run has recorded it."""
    recorded = [config for config in configs if METRICS[key].extract(config[1].metrics).notna().any()]
    if not recorded:
        return None
    panels = []
    for values, results, summary in recorded[:MAX_PANELS]:
        comparison = Comparison(replace_target(_select_recorded(results, key), key, NO_TARGET))
        comparison.summary = summary  # curves only take their ends and stalls from it
        panels.append((values, comparison.get_curves("time")))
    plot = MetricCurves(get_metric(comparison.results), panels, [])
    if any(curve.num_seeds > 1 for curve in plot.curves):
        plot.notes.append("lines show the median over seeds and bands the range")
    if len(recorded) > MAX_PANELS:
        plot.notes.append(f"the first {MAX_PANELS} of {len(recorded)} configurations are shown")
    return plot


def _select_recorded(results: Results, key: str) -> Results:
    """Drop the evaluations that lack a metric, which would otherwise count as its worst value."""
    rows = results.metrics
    has_value = METRICS[key].extract(rows).notna()
    is_kept = has_value.groupby([rows["algorithm"], rows["seed"]]).transform("any")
    programs = [label for label, run in results.specs_by_label.items() if run.algorithm.programs]
    is_kept &= has_value | ~rows["algorithm"].isin(programs)  # a program need not print every metric every time
    return results.replace(metrics=rows[is_kept])
