"""The `seeds` of an experiment: a list, one number, or a range."""

from __future__ import annotations

import re
from typing import Any

from testbed.spec.parsing.diagnostics import Place, refusals, shown

MOST_SEEDS = 10_000
LARGEST_SEED = 2**63 - 1
"""The tables of results have columns of 64 bits."""
_SEED_RULE = 'write whole numbers from 0, like "[1, 2]" or "1..3".'
_RANGE = re.compile(r"(\d{1,18})\s*\.\.\s*(\d{1,18})")


def seeds(value: Any) -> tuple[int, ...]:
    """A list of seeds, one seed, or a range `1..3` that includes both ends."""
    if isinstance(value, str) and (match := _RANGE.fullmatch(value.strip())):
        first, last = int(match[1]), int(match[2])
        if not 0 <= last - first < MOST_SEEDS:
            raise ValueError(f'{shown(value)} is not a range of 1 to {MOST_SEEDS} seeds; write it like "1..3".')
        return tuple(range(first, last + 1))
    entries = value if isinstance(value, list) else [value]
    if len(entries) > MOST_SEEDS:
        raise ValueError(f"has too many seeds: {len(entries)}; write {MOST_SEEDS} or fewer.")
    listed: set[int] = set()
    findings: list[tuple[Place, str]] = []
    for number, seed in enumerate(entries):
        place: Place = (number,) if isinstance(value, list) else ()
        if isinstance(seed, bool) or not isinstance(seed, int) or seed < 0:
            findings.append((place, f"{shown(seed)} is not a seed; {_SEED_RULE}"))
        elif seed > LARGEST_SEED:
            findings.append((place, f"{shown(seed)} is too large for a seed; write {LARGEST_SEED} or less."))
        elif seed in listed:
            findings.append((place, f"seed {seed} is listed twice; keep one."))
        else:
            listed.add(seed)
    if findings or not entries:
        raise refusals(findings or [((), f"has no seeds; {_SEED_RULE}")])
    return tuple(entries)
