"""Warnings about message sizes that do not match the payload model."""

from __future__ import annotations

from testbed.record.results import Results
from testbed.spec.engines import ENGINES

SHAPE_DEPENDENT = ("decoupled_diloco", "demo", "powersgd", "sparseloco")
"""Built-in algorithms whose message sizes are not proportional to the size of the model."""
MAX_EXCESS = 0.05
"""Warning threshold for excess traffic, as a fraction of the payload model's traffic."""


def list_payload_warnings(results: Results) -> list[str]:
    """Return warnings about algorithms whose message sizes did not match the payload model."""
    affected = {
        label: None
        for (label, _), run in results.specs.items()
        if run.workload.payload and not run.workload.payload_shapes and run.algorithm.name in SHAPE_DEPENDENT
    }
    lines = []
    if affected:
        lines.append(
            f"Message sizes follow the trained model's tensor shapes, not the payload's ({', '.join(affected)}): "
            "run with a named payload model, such as resnet18"
        )
    if factors := _find_oversized(results):
        details = ", ".join(f"{label} {factor:.1f}x" for label, factor in factors.items())
        lines.append(
            f"Compressed messages were larger than the payload model's ({details}), because the trained model's data "
            "does not fit: increase workload.scale, train a smaller model, or use the sim engine"
        )
    return lines


def _find_oversized(results: Results) -> dict[str, float]:
    """Return the ratio of sent to intended bytes for each algorithm that exceeds `MAX_EXCESS`."""
    if not any(run.workload.payload_shapes and ENGINES[run.engine].emulated for run in results.specs.values()):
        return {}
    notes = results.notes[results.notes["name"] == "payload_excess"].sort_values("time")
    latest = notes.groupby(["algorithm", "seed", "node"], observed=True)["value"].last()
    worst = latest.groupby("algorithm", observed=True).max()
    return {str(label): 1 + float(excess) for label, excess in worst.items() if excess > MAX_EXCESS}
