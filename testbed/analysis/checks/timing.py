"""Caveats about the step times of runs without a dataset."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from testbed.analysis.checks.checked import Checked, Scored, name_algorithms
from testbed.analysis.measures.delivery import find_oversized
from testbed.analysis.measures.round_timing import MIN_ROUNDS, measure_rounds
from testbed.record.caveat import Caveat
from testbed.record.scale_error import find_scale_caveats
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.run import RunSpec

SHAPE_DEPENDENT = tuple(name for name, row in BUILTIN_ALGORITHMS.items() if row.is_shape_dependent)
"""Built-in algorithms whose message sizes are not proportional to the size of the model."""

MAX_DRIFT = 0.1
SHAPE_COMPRESSORS = ("demo", "powersgd")


def check_timed_rounds(comparison: Scored) -> Iterator[Caveat]:
    """Find step times that are missing or unsteady, and message sizes that rest on assumed tensor shapes."""
    results = comparison.results
    done = results.done[["algorithm", "seed"]].itertuples(index=False, name=None)
    runs = {key: results.specs[key] for key in done if key in results.specs and results.specs[key].workload.parameters}
    if not runs:
        return
    measured = measure_rounds(results)

    def name(labels: Iterable[str]) -> str:
        return ", ".join(comparison.display_names.get(label, label) for label in labels)

    if labels := sorted({label for label, seed in runs if (label, seed) not in measured}):
        text = f"No step time for {name(labels)}: a run stalled or completed fewer than {MIN_ROUNDS} rounds"
        yield Caveat("timing", "error", text, tuple(labels), "unless it stalled, increase horizon.time")
    if labels := sorted({label for (label, _), rounds in measured.items() if rounds.drift > MAX_DRIFT}):
        text = f"The step time of {name(labels)} differs by over {MAX_DRIFT:.0%} between the halves of its measurement"
        limit = results.horizon.rounds
        action = f"set horizon.rounds to {4 * limit}" if limit else "increase horizon.time"
        yield Caveat("timing", "warning", text, tuple(labels), action)
    irregular = [key for key, rounds in measured.items() if rounds.drift <= MAX_DRIFT and _is_brief_sample(runs[key])]
    if irregular and len({seed for _, seed in runs}) == 1:
        labels = sorted(label for label, _ in irregular)
        text = f"The rounds of {name(labels)} may differ, so one short run can misjudge the step time and the traffic"
        yield Caveat("timing", "warning", text, tuple(labels), "set horizon.time to average over a longer period")
    if labels := sorted({label for (label, _), run in runs.items() if run.algorithm.builtin in SHAPE_COMPRESSORS}):
        text = f"The message sizes of {name(labels)} assume the tensor shapes of a transformer"
        yield Caveat("payload", "note", text, tuple(labels))


def _is_brief_sample(run: RunSpec) -> bool:
    """Return whether a run covers a fixed number of rounds that need not be alike."""
    return run.max_rounds is not None and not run.has_periodic_rounds and run.algorithm.builtin != "local"


def check_scaling(comparison: Checked) -> Iterator[Caveat]:
    """Find timings that `workload.scale` may have distorted."""
    return find_scale_caveats(comparison.scale_errors)


def check_payload(comparison: Checked) -> Iterator[Caveat]:
    """Find algorithms whose message sizes did not match the payload model."""
    affected = {
        label: None
        for (label, _), run in comparison.results.specs.items()
        if run.workload.payload
        and not run.workload.payload_shapes
        and not run.workload.parameters
        and (run.algorithm.builtin or run.algorithm.name) in SHAPE_DEPENDENT
    }
    if affected:
        subject = name_algorithms(comparison, *affected)
        text = f"Message sizes follow the trained model's tensor shapes, not the payload's ({subject})"
        yield Caveat("payload", "warning", text, tuple(affected), "run with a named payload model, such as resnet18")
    if factors := find_oversized(comparison.results):
        details = ", ".join(f"{name_algorithms(comparison, label)} {factor:.1f}x" for label, factor in factors.items())
        text = f"Compressed messages were larger than the payload model's ({details})"
        action = "increase workload.scale, train a smaller model, or use the sim engine"
        yield Caveat(
            "oversized", "warning", f"{text}, because the trained model's data does not fit", tuple(factors), action
        )
