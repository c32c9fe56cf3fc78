"""Caveats that follow from the settings of an experiment."""

from __future__ import annotations

import math
from collections.abc import Iterator

from testbed.analysis.checks.checked import Checked
from testbed.analysis.text.workload import describe_payload
from testbed.listing import format_count
from testbed.network.unused_features import iter_unused_features
from testbed.record.caveat import Caveat
from testbed.spec.run import RunSpec

MIN_SCHEDULE_STEPS = 10
"""Number of steps within which a decay of the learning rate was probably given in the wrong unit."""
MIN_WARM_UP_STEPS = 5


def check_settings(comparison: Checked) -> Iterator[Caveat]:
    """Report the settings that limit what the results mean. All runs share them, except for `lr_cosine`."""
    if (run := next(iter(comparison.results.specs.values()), None)) is None:
        return
    for problem, action in iter_unused_features(run.network, run.tcp):
        yield Caveat("unused", "warning", problem, action=action)
    entries = comparison.results.specs_by_label.values()
    yield from dict.fromkeys(caveat for entry in entries for caveat in _check_schedule(entry))
    if text := describe_payload(run.workload):
        yield Caveat("stand-in", "note", text)
    if run.compute.measured:
        yield Caveat(
            "measured", "note", "Compute times were measured on this machine, so these runs are not reproducible"
        )
    if run.torch.device != "cpu":
        text = "Gradients were computed on a GPU, so repeating a seed can change its scores and its time to target"
        yield Caveat("gpu", "note", text)


def _check_schedule(run: RunSpec) -> Iterator[Caveat]:
    """Find parts of the learning rate schedule that are over within a few steps."""
    workload = run.workload
    samples_per_step = workload.batch_size * len(run.network.workers)
    first_drop = min((samples for samples, _ in workload.lr_drops), default=0)
    milestones = (
        ("workload.lr_drops lowers the rate", first_drop, MIN_SCHEDULE_STEPS),
        (f"{run.algorithm.cosine_key} ends", workload.lr_cosine, MIN_SCHEDULE_STEPS),
        ("workload.lr_warm_up ends", workload.lr_warm_up, MIN_WARM_UP_STEPS),
    )
    for event, samples, min_steps in milestones:
        if samples and samples < min_steps * samples_per_step:
            steps = format_count(math.ceil(samples / samples_per_step), "step")
            text = f"{event} within {steps}, after {samples:,} samples of all workers"
            action = f'a plain number counts samples, so use e.g. "{samples} epochs" or "{samples} steps"'
            yield Caveat("schedule", "warning", text, action=action)


def check_stored(comparison: Checked) -> Iterator[Caveat]:
    """Report what the checks of the settings stored, unless it concerns only algorithms that are not compared."""
    results = comparison.results
    labels = {run.algorithm.label for run in results.specs.values()}
    for caveat in results.settings_caveats:
        if not caveat.subject or labels.intersection(caveat.subject):
            yield caveat
