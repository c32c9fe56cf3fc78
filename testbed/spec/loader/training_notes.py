"""Warnings and notes about an experiment's optimisers and schedules, which need its keys as they were written."""

import math
from collections.abc import Iterator
from typing import Any

from testbed.listing import format_count
from testbed.spec.catalogue import Catalogue
from testbed.spec.caveat import Caveat
from testbed.spec.loader.experiment import Experiment
from testbed.spec.run import AlgorithmConfig
from testbed.spec.sections.entry_training import find_own_rule, name_optimiser

MIN_STEPS = {"lr_drops": 10, "lr_cosine": 10, "lr_warm_up": 5}
"""Number of steps within which a part of the schedule was probably given in the wrong unit."""


def check_training_keys(experiment: Experiment, catalogue: Catalogue) -> Iterator[Caveat]:
    """Find schedules that lack a unit, hooks that could not be tried, and update rules that replace the optimiser."""
    entries = [entry for entry in experiment.algorithms if not entry.programs]
    yield from dict.fromkeys(caveat for entry in entries for caveat in _check_units(experiment, entry))
    for warning in experiment.workload.report.warnings if entries else ():
        yield Caveat("model", "warning", f"workload.model: {warning}")
    for entry in entries:
        optimiser = (entry.training or {}).get("optimizer") or experiment.workload.optimiser
        has_momentum = experiment.get_workload(entry).momentum > 0
        if (optimiser != "sgd" or has_momentum) and find_own_rule(catalogue.lookup(entry), entry.hyper):
            unused = "SGD with momentum" if optimiser == "sgd" else name_optimiser(optimiser)
            text = f"{entry.label} takes the steps of its own update rule instead of {unused}"
            if experiment.workload.report.traits.has_scheduler:
                text += ", without the scheduler"
            yield Caveat("options", "note", text, (entry.label,))


def _check_units(experiment: Experiment, entry: AlgorithmConfig) -> Iterator[Caveat]:
    """Find plain numbers with which a part of the schedule is over within a few steps."""
    samples_per_step = experiment.get_workload(entry).batch_size * len(experiment.network.network.workers)
    written = {**experiment.workload.written, **entry.written}
    for key, min_steps in MIN_STEPS.items():
        samples = _find_plain_length(written.get(key))
        if 0 < samples < min_steps * samples_per_step:
            place = f"algorithms.{entry.label}" if key in entry.overrides else "workload"
            event = "lowers the rate" if key == "lr_drops" else "ends"
            steps = format_count(math.ceil(samples / samples_per_step), "step")
            text = f"{place}.{key} {event} within {steps}, after {samples:,} samples of all workers"
            action = f'a plain number counts samples, so use e.g. "{samples} epochs" or "{samples} steps"'
            yield Caveat("schedule", "warning", text, action=action)


def _find_plain_length(value: Any) -> int:
    """Return the shortest length without a unit in the value of a key, or 0."""
    lengths = value if isinstance(value, dict) else [value]
    return min((int(length) for length in lengths if str(length).isdecimal()), default=0)


def describe_optimisers(experiment: Experiment) -> list[str]:
    """Return a line for each PyTorch optimiser that says what it updates."""
    labels: dict[str, list[str]] = {}
    for entry in experiment.algorithms:
        if summary := experiment.get_workload(entry).traits.summary:
            labels.setdefault(summary, []).append(entry.label)
    if [len(owners) for owners in labels.values()] == [len(experiment.algorithms)]:
        return [f"optimiser: {summary}" for summary in labels]
    return [f"optimiser of {', '.join(owners)}: {summary}" for summary, owners in labels.items()]
