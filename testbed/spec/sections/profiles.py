"""Profiles of devices: how long a mini-batch takes, `compute: {step: ./laptop.yaml}`, and what they use meanwhile.

    device: Raspberry Pi 4
    model: MobileNetV2
    step: {base: 10 ms, sample: 90 ms}       base + sample x batch
    samples_per_s: {8: 10.4, 32: 11}         or, as papers report it, the throughput at one batch size or more
    energy: {computing: 7 W, waiting: 2 W}   see `testbed.spec.sections.power`

`testbed measure-step --write` writes such a file. `profiles.yaml` beside this module has published profiles by name.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Annotated, Any, Self

from pydantic import Field, PlainValidator, ValidationError, model_validator
from pydantic_core import InitErrorDetails

from testbed.spec.parsing.diagnostics import refusal, shown
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import DURATION, Duration, format_quantity
from testbed.spec.parsing.yaml_loader import read, validated
from testbed.spec.sections.power import PowerSection
from testbed.spec.sections.throughput import CompressionKey, ThroughputKey

PUBLISHED = Path(__file__).with_name("profiles.yaml")
_SAMPLE = "{32: 195, 64: 219}"


def short(seconds: float) -> str:
    """A duration with three digits and a unit, as in an experiment file."""
    return format_quantity(float(f"{seconds:.3g}"), DURATION)


class PerSample(Section):
    """A step whose time is base + sample x batch."""

    base: Annotated[Duration, Field(examples=["10 ms"])]
    sample: Annotated[Duration, Field(examples=["1 ms"])]

    @model_validator(mode="after")
    def _takes_time(self) -> Self:
        if self.base + self.sample == 0:
            raise refusal('must be more than 0; write it like "1 ms".', "sample")
        return self

    def of(self, batch: int) -> float:
        """Seconds of a step with that many samples."""
        return self.base + self.sample * batch

    def __str__(self) -> str:
        return (f"{short(self.base)} + " if self.base else "") + f"{short(self.sample)} x batch"


def fitted(times: Mapping[int, float]) -> PerSample:
    """Fit a line to measured times, in seconds by batch size; neither part is negative.

    Least squares of relative errors, so that small batches count as much as large ones. With a single size the base is
    unknown and taken as 0.
    """
    from scipy.optimize import nnls  # takes a third of a second, and most files do not need it

    if len(times) == 1:
        ((batch, seconds),) = times.items()
        base, sample = 0.0, seconds / batch
    else:
        (base, sample), _ = nnls([[1 / t, batch / t] for batch, t in times.items()], [1.0] * len(times))
    return PerSample.model_construct(base=float(base), sample=float(sample))


def _throughput(value: Any) -> dict[int, float]:
    """Samples per second by batch size."""
    if not isinstance(value, dict) or not value:
        raise ValueError(f"{shown(value)} is not a throughput; write samples per second by batch size: {_SAMPLE}.")
    for batch, rate in value.items():
        if not re.fullmatch(r"[1-9]\d{0,6}", str(batch)):
            raise refusal(f"{shown(batch)} is not a batch size; write it like {_SAMPLE}.", batch)
        if isinstance(rate, bool) or not isinstance(rate, (int, float)) or not 1e-6 <= rate <= 1e12:
            raise refusal(f"{shown(rate)} is not a number of samples per second; write more than 0, like 195.", batch)
    rates = {int(batch): float(rate) for batch, rate in sorted(value.items(), key=lambda entry: int(entry[0]))}
    times = [batch / rate for batch, rate in rates.items()]
    if times != sorted(times):
        raise refusal("a larger batch would take less time than a smaller one; correct the numbers.")
    return rates


class Profile(Section):
    """The time that a device needs for a mini-batch of one model, or what it uses, or both."""

    device: Annotated[str, Field(examples=["Raspberry Pi 4"])]
    model: Annotated[str, Field(examples=["MobileNetV2"])] = ""
    step: Annotated[PerSample | None, Field(examples=["{base: 10 ms, sample: 1 ms}"])] = None
    samples_per_s: Annotated[dict[int, float] | None, PlainValidator(_throughput), Field(examples=[_SAMPLE])] = None
    energy: Annotated[PowerSection | None, Field(examples=["{computing: 7 W, waiting: 2 W}"])] = None
    compression: CompressionKey = None
    aggregation: ThroughputKey = None
    source: str = ""

    # Added by `testbed measure-step` for readers of the file.
    data: str = ""
    cores: int = 1
    measured: Any = None
    torch: str = ""
    date: str = ""

    @model_validator(mode="after")
    def _says_how_long(self) -> Self:
        if self.energy is not None and not self.tells_time:
            return self
        if not self.model:
            missing = InitErrorDetails(type="missing", loc=("model",), input=None)
            raise ValidationError.from_exception_data("faults", [missing])
        if (self.step is None) == (self.samples_per_s is None):
            ways = f'"step: {{base: 10 ms, sample: 1 ms}}" or "samples_per_s: {_SAMPLE}"'
            raise refusal(f"must say how long a step takes, in exactly one way; write {ways}.")
        return self

    @property
    def tells_time(self) -> bool:
        """Whether it says how long a step takes."""
        return self.step is not None or self.samples_per_s is not None

    @property
    def per_sample(self) -> PerSample:
        """The step's time as a function of the batch size."""
        return self.step or fitted({batch: batch / rate for batch, rate in (self.samples_per_s or {}).items()})

    @property
    def name(self) -> str:
        """For captions."""
        return f"{self.model} on {self.device}" if self.model else self.device


def read_profile(path: Path) -> Profile:
    """Read a profile; SpecError says what is wrong with it."""
    document = read(path)
    return validated(document, lambda: Profile.model_validate(document.value))


@cache
def published() -> dict[str, Profile]:
    """The profiles that come with the project, by name, each with its source."""
    return {name: Profile.model_validate(value) for name, value in read(PUBLISHED).value.items()}
