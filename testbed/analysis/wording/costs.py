"""Statements about how compression and aggregation were costed."""

from __future__ import annotations

from dataclasses import asdict

from testbed.record.results import Results
from testbed.spec.run import Compute
from testbed.spec.throughput import format_throughput

SHAPE_DEPENDENT = ("decoupled_diloco", "demo", "powersgd")
"""Built-in algorithms whose message sizes depend on tensor shapes."""
MAX_EXCESS = 0.05
"""The fraction by which traffic may exceed that of the payload model without a warning."""


def format_throughputs(compute: Compute) -> list[str]:
    """Return a phrase for each throughput that is set, such as "aggregation 5 GB/s"."""
    rates = asdict(compute.compression)
    if len(set(rates.values())) == 1:
        rates = {"compression": compute.compression.top_k}
    rates["aggregation"] = compute.aggregation
    return [f"{name} {format_throughput(rate)}" for name, rate in rates.items() if rate]


def describe_zero_costs(results: Results) -> list[str]:
    """Return a line that names the operations for which no time was charged, if there are any."""
    compute = next((run.compute for run in results.specs.values() if not run.algorithm.programs), None)
    if compute is None:
        return []
    rates, free = asdict(compute.compression), {}
    if methods := [method for method, rate in rates.items() if rate is None]:
        free["compute.compression"] = "compression" + (f" ({', '.join(methods)})" if any(rates.values()) else "")
    if compute.aggregation is None:
        free["compute.aggregation"] = "aggregation"
    return [f"zero time is charged for {' and '.join(free.values())} (see {' and '.join(free)})"] if free else []


def list_payload_warnings(results: Results) -> list[str]:
    """Return warnings about algorithms whose messages did not have the sizes of the payload model's."""
    shapeless = {
        label: None
        for (label, _), run in results.specs.items()
        if run.workload.payload and not run.workload.payload_shapes and run.algorithm.name in SHAPE_DEPENDENT
    }
    lines = []
    if shapeless:
        lines.append(
            f"Message sizes follow the trained model's tensor shapes, not the payload's ({', '.join(shapeless)}): "
            "run with a named payload model, such as resnet18"
        )
    if factors := _find_oversized(results):
        listed = ", ".join(f"{label} {factor:.1f}x" for label, factor in factors.items())
        lines.append(
            f"Compressed messages were larger than the payload model's ({listed}), because the trained model's own "
            "do not fit: raise workload.scale, train a smaller model, or use the sim engine"
        )
    return lines


def _find_oversized(results: Results) -> dict[str, float]:
    """Return the ratio of sent to intended bytes for each algorithm that exceeds `MAX_EXCESS`."""
    if not any(run.workload.payload_shapes and run.engine != "sim" for run in results.specs.values()):
        return {}
    notes = results.notes[results.notes["name"] == "payload_excess"].sort_values("time")
    latest = notes.groupby(["algorithm", "seed", "node"], observed=True)["value"].last()
    worst = latest.groupby("algorithm", observed=True).max()
    return {str(label): 1 + float(excess) for label, excess in worst.items() if excess > MAX_EXCESS}
