"""The `horizon` section of an experiment file."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import (
    Field,
    ValidationInfo,
    ValidatorFunctionWrapHandler,
    field_validator,
)

from testbed.spec.horizon import TIME_RTOL, Horizon
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Duration
from testbed.spec.sections.target import TargetKey

MAX_DURATION = 9e9
"""Maximum run duration in seconds, limited by 64-bit nanosecond clocks."""
MAX_EVALUATIONS = 10_000_000
"""Maximum number of evaluations per run; more would take days."""
DEFAULT_EVALUATIONS = 200
_FROM_TIME = float("nan")
"""Marks an omitted `evaluate_every`. A file cannot contain this object."""


class HorizonSection(Section):
    """Stopping criteria and evaluation schedule."""

    time: Annotated[Duration, Field(gt=0, examples=["120 s"])]
    evaluate_every: Annotated[Duration, Field(gt=0, examples=["2 s"])] = Field(
        default=_FROM_TIME, validate_default=True
    )
    """Interval between evaluations. Defaults to 1/200 of `time`."""
    target: TargetKey
    """Target test accuracy, or the target value of a named metric."""
    until_target: bool = False
    """Whether to stop shortly after reaching the target."""
    rounds: Annotated[int | None, Field(ge=1, examples=["3"])] = None
    """Maximum number of rounds, as counted by the algorithm."""
    samples: Annotated[int | None, Field(ge=1, examples=["600000"])] = None
    """Maximum number of samples, summed over all workers."""
    score: Annotated[Literal["average", "consensus", "workers"], Field(examples=["average"])] = "consensus"
    """Model that is scored: the average of the workers' models for all methods, that average only for decentralised
    methods, or the models that are held."""
    sustain: Annotated[int, Field(ge=1, le=MAX_EVALUATIONS, examples=["3"])] = 1
    """The number of consecutive evaluations that must meet the target."""
    evaluation: Annotated[Literal["full", "adaptive"], Field(examples=["adaptive"])] = "full"
    """Whether to use the whole test set every time, or only near the target and at the end."""

    @field_validator("time")
    @classmethod
    def _check_time(cls, time: float) -> float:
        if time > MAX_DURATION:
            raise ValueError(f"must be at most {MAX_DURATION:g} s, got {time:g} s.")
        return time

    @field_validator("evaluate_every")
    @classmethod
    def _check_interval(cls, interval: float, info: ValidationInfo) -> float:
        time = info.data.get("time")
        if time is not None and interval > time:
            raise ValueError(f"must not exceed horizon.time ({time:g} s), got {interval:g} s.")
        if time is not None and time > interval * MAX_EVALUATIONS:
            problem = f"{interval:g} s gives more than {MAX_EVALUATIONS:,} evaluations in {time:g} s"
            raise ValueError(f"{problem}; use at least {time / MAX_EVALUATIONS:g} s.")
        return interval

    @field_validator("evaluate_every", mode="wrap")
    @classmethod
    def _derive_interval(cls, value: Any, handler: ValidatorFunctionWrapHandler, info: ValidationInfo) -> Any:
        if value is _FROM_TIME:
            return info.data.get("time", 0.0) / DEFAULT_EVALUATIONS
        return handler(value)

    @field_validator("sustain")
    @classmethod
    def _check_sustain(cls, sustain: int, info: ValidationInfo) -> int:
        time, interval = info.data.get("time"), info.data.get("evaluate_every")
        if time and interval and sustain > (num_evals := int(time / interval * (1 + TIME_RTOL))):
            problem = f"{sustain} exceeds the number of evaluations ({num_evals})"
            raise ValueError(f"{problem}; reduce it or evaluate_every.")
        return sustain

    def to_horizon(self) -> Horizon:
        """Convert the section to a `Horizon`."""
        metric, target = self.target
        return Horizon(**{**dict(self), "metric": metric, "target": target})
