"""Drops of the learning rate: `lr_drops: {100000: 0.1, 200000: 0.1}`.

The keys are samples processed by all workers together, so that every algorithm has the same schedule, however many
steps or rounds it needs for them.
"""

from __future__ import annotations

from typing import Annotated, Any, TypeAlias

from pydantic import Field, PlainValidator

from testbed.spec.parsing.diagnostics import Place, refusals, shown

SAMPLE = "{100000: 0.1}"


def _lr_drops(value: Any) -> tuple[tuple[int, float], ...]:
    """The factor from each number of samples on, sorted by samples."""
    if not isinstance(value, dict) or not value:
        raise ValueError(f"{shown(value)} is not a schedule of drops; write it like {SAMPLE}.")
    findings: list[tuple[Place, str]] = []
    drops: list[tuple[int, float]] = []
    for samples, factor in value.items():  # keys of a file are strings
        if not str(samples).isdecimal() or int(samples) == 0:
            findings.append(((samples,), f"{shown(samples)} is not a number of samples; write it like {SAMPLE}."))
        elif type(factor) not in (int, float) or not 0 < factor < 1:
            findings.append(((samples,), f"{shown(factor)} must be a factor between 0 and 1, like {SAMPLE}."))
        else:
            drops.append((int(samples), float(factor)))
    if findings:
        raise refusals(findings)
    return tuple(sorted(drops))


LrDrops: TypeAlias = Annotated[tuple[tuple[int, float], ...], PlainValidator(_lr_drops), Field(examples=[SAMPLE])]
"""Sorted by samples."""
