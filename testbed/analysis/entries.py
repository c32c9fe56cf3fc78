"""Each compared entry's settings, searched values and reference."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from testbed.analysis.algorithm_names import PUBLISHED_NAMES, describe_builtin, get_display_names, mark_derived
from testbed.analysis.text.tuning import format_choices, read_searched_values
from testbed.analysis.text.workload import format_length
from testbed.record.annotations.descriptions import AlgorithmDescription, read_descriptions
from testbed.record.results import Results
from testbed.spec.run import RunSpec
from testbed.spec.sections.tune import LR, MOMENTUM
from testbed.spec.serialisation import serialise
from testbed.spec.shown_settings import get_shown_lr, get_shown_overrides


@dataclass(frozen=True)
class EntryText:
    """The description of one entry. Any part but the name may be empty."""

    name: str
    settings: str
    searched: str
    source: str
    """The reference, and whether the algorithm is a reconstruction."""


def find_descriptions(results: Results) -> dict[str, AlgorithmDescription]:
    """Return the description of each algorithm by label, without running user code. Programs have none."""
    paths = dict(zip(results.runs["algorithm"], results.runs["path"], strict=True))
    descriptions = {}
    for label, run in results.specs_by_label.items():
        if run.algorithm.programs:
            continue
        description = describe_builtin(run.algorithm)
        if description is None and label in paths:
            description = read_descriptions(Path(paths[label]).parent.parent).get(label)
        if description and run.algorithm.copied_from:  # earlier versions stored the original's reference
            description = mark_derived(description, run.algorithm.copied_from)
        descriptions[label] = description or AlgorithmDescription()
    return descriptions


def add_class_names(results: Results) -> Results:
    """Name each custom algorithm as its class, if its label is that name in snake case and it has no display name."""
    descriptions = find_descriptions(results)
    named = {}
    for (label, seed), run in results.specs.items():
        name = descriptions[label].class_name if run.algorithm.file else ""
        if not run.algorithm.display_name and name.lower() == label.replace("_", ""):
            named[label, seed] = replace(run, algorithm=replace(run.algorithm, display_name=name))
    return results.replace(specs={**results.specs, **named}) if named else results


def describe_entries(configs: Sequence[Results]) -> list[EntryText]:
    """Describe the algorithms in alphabetical order, with each value that any configuration uses."""
    settings: dict[str, list[Mapping[str, Any]]] = {}
    searched: dict[str, dict[str, None]] = {}
    sources = {}
    for results in configs:
        spaces = read_searched_values(results)
        for label, description in find_descriptions(results).items():
            settings.setdefault(label, []).append(_get_settings(results.specs_by_label[label], description))
            ranges = [f"{key} {values}" for key, values in spaces.get(label, {}).items()]
            searched.setdefault(label, {}).update(dict.fromkeys(ranges))
            sources[label] = _describe_source(results.specs_by_label[label], description)
    names = get_display_names(*configs)
    return [
        EntryText(names[label], _format_settings(settings[label]), "; ".join(searched[label]), sources[label])
        for label in sorted(settings, key=lambda label: names[label].casefold())
    ]


def has_cosine_hyperparameter(run: RunSpec, description: AlgorithmDescription) -> bool:
    """Return whether `lr_cosine` in an algorithm's entry is a hyperparameter, rather than the schedule's length."""
    return "lr_cosine" in {*run.algorithm.hyper, *description.defaults}


def _get_settings(run: RunSpec, description: AlgorithmDescription) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    if lr := get_shown_lr(run):
        settings[LR] = lr
    if run.workload.momentum:
        settings[MOMENTUM] = run.workload.momentum
    settings |= get_shown_overrides(run)
    if length := format_length(run.workload.lr_cosine, run.workload.lr_cosine_fraction):
        name = "workload.lr_cosine" if has_cosine_hyperparameter(run, description) else "lr_cosine"
        settings[name] = length
    settings |= {key: value for key, value in description.defaults.items() if value is not None}
    if run.algorithm.hyper.get("local_epochs"):  # the same quantity in another unit
        settings.pop("local_steps", None)
    if run.algorithm.traits.graph:
        settings["graph"] = run.algorithm.traits.graph
    settings |= serialise(dict(run.algorithm.hyper))
    return settings


def _format_settings(variants: Sequence[Mapping[str, Any]]) -> str:
    parts = []
    for key in dict.fromkeys(key for variant in variants for key in variant):
        choices = format_choices([variant.get(key) for variant in variants]).replace('"', "")
        parts.append(f"{key} {choices}")
    return ", ".join(parts)


def _describe_source(run: RunSpec, description: AlgorithmDescription) -> str:
    # Earlier versions stored a subclass with its parent's reference.
    if run.algorithm.file and description.reference and not description.reference.startswith("Derived from"):
        for original in PUBLISHED_NAMES:
            description = mark_derived(description, original)
    if description.is_derived or not description.is_reconstructed:
        return description.reference
    if description.reference:
        return f"Reconstructed from {description.reference}"
    return "Reconstructed"
