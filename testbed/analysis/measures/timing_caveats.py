"""Warnings about timing accuracy: degraded emulation and the error introduced by `workload.scale`."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from testbed.record.results import Results
from testbed.record.scale_error import ScaleEstimate, format_scale_warning

NOT_ESTIMATED = ScaleEstimate(unknown="run testbed report with the experiment file to estimate it")


def collect_scale_errors(results: Results) -> dict[str, ScaleEstimate]:
    """Return scaling error estimates by label, for scaled algorithms that communicate and have a finished run."""
    done = set(results.done["algorithm"]) - set(results.controls)
    return {
        label: results.scale_errors.get(run.algorithm.label, NOT_ESTIMATED)
        for (label, _), run in results.specs.items()
        if run.workload.scale != 1 and label in done
    }


def count_degraded(results: Results) -> dict[str, int]:
    """Return the number of degraded runs of each algorithm that has finished runs."""
    groups = results.done.groupby("algorithm", sort=False)["degraded"]
    return {str(label): sum(map(bool, reasons)) for label, reasons in groups}


def format_caveats(degraded: Sequence[str], scale_errors: Mapping[str, ScaleEstimate]) -> list[str]:
    """Format at most one warning for degraded runs and one for scaling errors."""
    others = f" (and {len(degraded) - 1} more)" if degraded[1:] else ""
    lines = [f"Degraded: {degraded[0]}{others}" if degraded else "", format_scale_warning(scale_errors)]
    return [line for line in lines if line]
