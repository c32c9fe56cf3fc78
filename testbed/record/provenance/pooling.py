"""Rules for pooling runs into one curve: their code and spec must be equal, except for the seed.

`can_keep` applies the rules when planning runs, and `find_unpoolable` when loading results.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import TypeAlias

from testbed.record.provenance.collect import Provenance, provenance_differences
from testbed.record.spec_diff import differences, site_name_differences, summary
from testbed.spec.run import RunSpec

Key: TypeAlias = tuple[str, int]
"""Algorithm label and seed."""


@dataclass(frozen=True)
class FinishedRun:
    """The attributes of a finished run that determine pooling."""

    spec: RunSpec
    provenance: Provenance
    ended: float
    """Unix time at which the run finished."""


def pooling_fault(old: FinishedRun, new: FinishedRun) -> str:
    """Return the reason why two runs cannot be pooled, or an empty string if they can."""
    if code := provenance_differences(old.provenance, new.provenance):
        return f"produced by different code: {summary(code)}"
    spec = replace(new.spec, seed=old.spec.seed)
    settings = differences(old.spec, spec) or site_name_differences(old.spec, spec)
    return f"produced with different settings: {summary(settings)}" if settings else ""


def may_keep(finished: Sequence[Provenance], incomplete: bool) -> bool:
    """Return whether the possibly stale runs of a curve can be kept.

    Args:
        finished: Provenance of each finished run. All must be equal.
        incomplete: Whether runs must be added, which would use the current code.
    """
    return not incomplete and not any(provenance_differences(provenance, finished[0]) for provenance in finished)


def unpoolable(runs: Mapping[Key, FinishedRun]) -> dict[Key, tuple[str, str]]:
    """Return a new label and a reason for each run that cannot be pooled with its algorithm's latest run."""
    relabelled: dict[Key, tuple[str, str]] = {}
    for label in dict.fromkeys(label for label, _ in runs):
        remaining = sorted((key for key in runs if key[0] == label), key=lambda key: runs[key].ended, reverse=True)
        latest, generation = remaining[0], 0
        remaining = _find_conflicts(runs, remaining)
        while remaining:
            generation += 1
            name = f"{label} (earlier{f' {generation}' if generation > 1 else ''})"
            others = _find_conflicts(runs, remaining)
            for key in remaining:
                if key not in others:
                    relabelled[key] = name, pooling_fault(runs[key], runs[latest])
            remaining = others
    return relabelled


def _find_conflicts(runs: Mapping[Key, FinishedRun], keys: Sequence[Key]) -> list[Key]:
    """Return the keys of the runs that cannot be pooled with `keys[0]`."""
    return [key for key in keys[1:] if pooling_fault(runs[key], runs[keys[0]])]


def differences_from_latest(
    runs: Mapping[Key, FinishedRun], relabelled: Mapping[Key, tuple[str, str]]
) -> tuple[str, ...]:
    """Return one warning per label whose provenance differs from that of the latest run.

    `relabelled` is the result of `find_unpoolable`. Code and settings specific to one algorithm are ignored.
    """
    lines = {label: f"{label}: {reason}" for label, reason in relabelled.values()}
    pooled = {label: runs[label, seed] for label, seed in runs if (label, seed) not in relabelled}
    latest = max(pooled.values(), key=lambda run: run.ended)
    for label, run in pooled.items():
        if code := provenance_differences(run.provenance, latest.provenance):
            lines[label] = f"{label}: code differs from {latest.spec.algorithm.label}: {summary(code)}"
    return tuple(lines.values())
