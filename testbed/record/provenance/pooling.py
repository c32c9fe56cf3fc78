"""Which runs may be pooled into one curve: those with the same code and the same spec, except for the seed.

This is decided only here: by `may_keep` before runs are started, by `unpoolable` for existing ones.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TypeAlias

from testbed.record.provenance.collect import Provenance, provenance_differences
from testbed.record.spec_diff import differences, site_name_differences, summary
from testbed.spec.run import RunSpec

Key: TypeAlias = tuple[str, int]
"""An algorithm's label, and a seed."""


@dataclass(frozen=True)
class FinishedRun:
    """A run that is done, as far as pooling depends on it."""

    spec: RunSpec
    provenance: Provenance
    ended: float
    """seconds since 1970."""


def pooling_fault(old: FinishedRun, new: FinishedRun) -> str:
    """Why two runs must not be pooled; empty if they may. Their seeds are ignored."""
    if code := provenance_differences(old.provenance, new.provenance):
        return f"made by other code: {summary(code)}"
    spec = replace(new.spec, seed=old.spec.seed)
    settings = differences(old.spec, spec) or site_name_differences(old.spec, spec)
    return f"made with other settings: {summary(settings)}" if settings else ""


def may_keep(done: Sequence[Provenance], more: bool) -> bool:
    """Whether the finished runs of a curve may be kept, although the code may have changed since.

    They may if they were all made by the same code and no `more` are to be added, which the current code would make.
    """
    return not more and not any(provenance_differences(provenance, done[0]) for provenance in done)


def unpoolable(runs: Mapping[Key, FinishedRun]) -> dict[Key, tuple[str, str]]:
    """Runs that must not be pooled with the latest of their algorithm, each with its new label and the reason."""
    relabelled: dict[Key, tuple[str, str]] = {}
    for label in dict.fromkeys(label for label, _ in runs):
        remaining = sorted((key for key in runs if key[0] == label), key=lambda key: runs[key].ended, reverse=True)
        latest, number = remaining[0], 0
        remaining = _others(runs, remaining)
        while remaining:
            number += 1
            name = f"{label} (earlier{f' {number}' if number > 1 else ''})"
            others = _others(runs, remaining)
            relabelled |= {
                key: (name, pooling_fault(runs[key], runs[latest])) for key in remaining if key not in others
            }
            remaining = others
    return relabelled


def _others(runs: Mapping[Key, FinishedRun], keys: Sequence[Key]) -> list[Key]:
    """Those that must not be pooled with the first."""
    return [key for key in keys[1:] if pooling_fault(runs[key], runs[keys[0]])]


def differences_from_latest(runs: Mapping[Key, FinishedRun], others: Mapping[Key, tuple[str, str]]) -> tuple[str, ...]:
    """List the labels whose runs were made differently from the latest one, a line each with the reason.

    It is meant to be shown wherever they are compared. `others` is what `unpoolable` returned. An algorithm's own code
    and settings are expected to differ from those of others.
    """
    lines = {label: f"{label}: {why}" for label, why in others.values()}
    kept = {label: runs[label, seed] for label, seed in runs if (label, seed) not in others}
    latest = max(kept.values(), key=lambda run: run.ended)
    for label, run in kept.items():
        if code := provenance_differences(run.provenance, latest.provenance):
            lines[label] = f"{label}: made by other code than {latest.spec.algorithm.label}: {summary(code)}"
    return tuple(lines.values())
