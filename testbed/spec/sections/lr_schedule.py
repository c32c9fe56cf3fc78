"""Step decay of the learning rate, such as `lr_drops: {100000: 0.1, 200000: 0.1}`.

Milestones are sample counts summed over all workers, so the schedule does not depend on how an algorithm groups samples
into steps or rounds.
"""

from __future__ import annotations

from typing import Annotated, Any, TypeAlias

from pydantic import Field, PlainValidator

from testbed.spec.parsing.diagnostics import Issue, format_expected, raise_issues, value_error

EXAMPLE = "{100000: 0.1}"


def _parse_lr_drops(value: Any) -> tuple[tuple[int, float], ...]:
    """Parse a mapping from sample counts to decay factors."""
    if not isinstance(value, dict) or not value:
        raise value_error(f"a mapping of sample counts to factors such as {EXAMPLE}", value)
    issues: list[Issue] = []
    drops: list[tuple[int, float]] = []
    for samples, factor in value.items():  # YAML keys are always strings
        if not str(samples).isdecimal() or int(samples) == 0:
            issues.append(((samples,), format_expected("a positive sample count", samples)))
        elif type(factor) not in (int, float) or not 0 < factor < 1:
            issues.append(((samples,), format_expected("a factor in (0, 1)", factor)))
        else:
            drops.append((int(samples), float(factor)))
    raise_issues(issues)
    return tuple(sorted(drops))


LrDrops: TypeAlias = Annotated[
    tuple[tuple[int, float], ...], PlainValidator(_parse_lr_drops), Field(examples=[EXAMPLE])
]
"""Sorted (sample count, factor) pairs."""
