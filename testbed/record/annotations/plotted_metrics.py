"""The standard metrics that an experiment lists in order to plot them, stored in its `plotted_metrics.json`.

Every run records them, so they are not stored with the runs.
"""

from collections.abc import Iterable
from pathlib import Path

from testbed.record.json_file import read_json, write_optional
from testbed.spec.metric import METRICS, OPTIONAL_METRICS, MetricConfig

FILE = "plotted_metrics.json"


def write_plotted_metrics(root: Path, listed: Iterable[MetricConfig], ranking: str) -> None:
    """Store the standard entries of `workload.metrics`, other than the metric that ranks the algorithms."""
    names = [item.name for item in listed if not item.function and item.name not in (*OPTIONAL_METRICS, ranking)]
    write_optional(root / FILE, {"metrics": names} if names else {}, default={})


def read_plotted_metrics(root: Path) -> list[str]:
    """Return the stored names."""
    names = read_json(root / FILE).get("metrics")
    return [name for name in names if name in METRICS] if isinstance(names, list) else []
