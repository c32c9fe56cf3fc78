"""The `compute` section of an experiment: how long a mini-batch takes on each worker.

    compute:
      step: 40 ms                                     one mini-batch on a worker of speed 1, in proportion to its size
      step: {base: 10 ms, sample: 1 ms}               or: base + sample x batch
      step: ./laptop.yaml                             or the profile of a device, see `testbed.spec.sections.profiles`
      step: p100/resnet-50                            or a published profile
      step: measured                                  or the time each step really takes here; not reproducible
      slowdown: {w3: 2}                               for the whole run
      jitter: {lognormal: 0.1}                        a random factor of mean 1 on each step; or {pareto: 2}
      jitter: {trace: ./steps.csv}                    or factors from measured steps, see `testbed.spec.importers.step_trace`
      stragglers: {slow: 5, on: 10 s, off: 60 s}      slow phases, independent for each worker
      changes: [{at: 300 s, worker: w3, slow: 4, lasts: 60 s}]
      compression: 500 MB/s                           encoding and decoding; or per method: {top_k: 200 MB/s}
      aggregation: 5 GB/s                             summing or storing received vectors

Factors that apply at the same time multiply. A step runs at the speed that applies when it starts.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Annotated, Any, Literal, Self, TypeAlias

from pydantic import Field, PlainValidator, ValidationInfo, model_validator

from testbed.spec.catalogue import Context
from testbed.spec.importers.step_trace import read_step_trace
from testbed.spec.parsing.diagnostics import Place, refusal, refusals, shown, unknown
from testbed.spec.parsing.paths import read_relative
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import DURATION, Duration, parse
from testbed.spec.run import Compute, Jitter, SpeedChange, Stragglers
from testbed.spec.sections.profiles import PerSample, Profile, published, read_profile
from testbed.spec.sections.throughput import CompressionKey, ThroughputKey
from testbed.spec.throughput import Compression

BEYOND = 100
"""times as long as the run; what local steps take is a mistake from here on."""
SHORTEST = 1e-6
"""seconds of a step; with less, a run would hardly advance."""
MEASURED: Literal["measured"] = "measured"
"""A step takes as long as it really takes on this machine."""
Step: TypeAlias = float | PerSample | Profile | Literal["measured"]
"""Seconds for a mini-batch of the workload's size, or where to get them from."""


def _step(value: Any, info: ValidationInfo) -> Step:
    if isinstance(value, dict):
        return PerSample.model_validate(value)
    if value == MEASURED:
        return MEASURED
    if isinstance(value, str) and value.endswith((".yaml", ".yml")):
        profile = read_relative(value, Context.of(info).folder, read_profile, 'its path, like "./laptop.yaml",')
        if not profile.tells_time:
            raise ValueError(f'{shown(value)} has no step; add it there, like "step: {PerSample.example()}".')
        return profile
    if isinstance(value, str) and value[:1].isalpha():
        known = {name: profile for name, profile in published().items() if profile.tells_time}
        if value not in known:
            what = 'a duration like "40 ms", the path of a profile, or the name of one'
            raise ValueError(unknown(value, what, [MEASURED, *known]))
        return known[value]
    seconds = parse(value, DURATION)
    if seconds < SHORTEST:
        raise ValueError(f'{shown(value)} is too short for a step; write 1 us or more, like "40 ms".')
    return seconds


def _factors(value: Any, info: ValidationInfo) -> tuple[float, ...]:
    return read_relative(value, Context.of(info).folder, read_step_trace, 'its path, like "./steps.csv",')


class _JitterSection(Section):
    @classmethod
    def example(cls) -> str:
        return "{lognormal: 0.1}"

    lognormal: Annotated[float | None, Field(ge=0, le=5, examples=["0.1"])] = None
    pareto: Annotated[float | None, Field(ge=1.05, le=100, examples=["2"])] = None
    trace: Annotated[tuple[float, ...] | None, PlainValidator(_factors), Field(examples=["./steps.csv"])] = None

    @model_validator(mode="after")
    def _is_of_one_kind(self) -> Self:
        if [self.lognormal, self.pareto, self.trace].count(None) != 2:
            ways = '"{lognormal: 0.1}", "{pareto: 2}" or "{trace: ./steps.csv}"'
            raise refusal(f"must name one distribution; write {ways}.")
        return self


def _jitter(value: Any, info: ValidationInfo) -> Jitter:
    if value == "none":
        return Jitter()
    if isinstance(value, str):
        raise ValueError(f'{shown(value)} is not a jitter; write "none", "{{lognormal: 0.1}}" or "{{pareto: 2}}".')
    section = _JitterSection.model_validate(value, context=info.context)
    if section.trace is not None:
        return Jitter("trace", trace=section.trace)
    if section.pareto is not None:
        return Jitter("pareto", alpha=section.pareto)
    return Jitter("lognormal", section.lognormal or 0.0)


def _slowdown(value: Any) -> float | tuple[float, ...] | dict[str, float]:
    """One factor for all workers, one for each in rank order, or factors by worker name."""
    if isinstance(value, dict):
        entries: Iterable[tuple[Place, Any]] = (((name,), factor) for name, factor in value.items())
    elif isinstance(value, list):
        entries = (((rank,), factor) for rank, factor in enumerate(value))
    else:
        entries = [((), value)]
    findings = [(place, _factor_fault(factor)) for place, factor in entries]
    if any(message for _, message in findings):
        raise refusals((place, message) for place, message in findings if message)
    if isinstance(value, dict):
        return {name: float(factor) for name, factor in value.items()}
    return tuple(float(factor) for factor in value) if isinstance(value, list) else float(value)


def _factor_fault(factor: Any) -> str:
    if isinstance(factor, bool) or not isinstance(factor, (int, float)):
        return f"{shown(factor)} is not a factor; write a number, like 2 for half the speed."
    if not 0.001 <= factor <= 1e6:
        return f"{shown(factor)} is out of range; write 0.001 to 1000000, like 2 for half the speed."
    return ""


def _factor(value: Any) -> float:
    if fault := _factor_fault(value):
        raise ValueError(fault)
    return float(value)


Factor = Annotated[float, PlainValidator(_factor)]
"""Multiplies the time of a step; more than 0."""
Phase = Annotated[Duration, Field(ge=1e-3)]
"""seconds; shorter phases count as jitter."""


class StragglersSection(Section):
    """Phases in which a worker is slow, independent for each worker."""

    slow: Annotated[Factor, Field(examples=["5"])]
    on: Annotated[Phase, Field(examples=["10 s"])]
    """mean duration of a slow phase; exponential."""
    off: Annotated[Phase, Field(examples=["60 s"])]
    """mean time between slow phases; exponential."""


class ChangeSection(Section):
    """A change of one worker's speed at a given time."""

    at: Annotated[Duration, Field(examples=["300 s"])]
    worker: Annotated[str, Field(examples=["w3"])]
    slow: Annotated[Factor, Field(examples=["4"])]
    lasts: Annotated[Duration | None, Field(gt=0, examples=["60 s"])] = None
    """After this the worker has its former speed again; permanent if omitted."""


class ComputeSection(Section):
    """How long a mini-batch takes."""

    step: Annotated[Step, PlainValidator(_step), Field(examples=["40 ms"])]
    """Time of one mini-batch gradient on a worker of speed 1."""
    slowdown: Annotated[
        float | tuple[float, ...] | dict[str, float], PlainValidator(_slowdown), Field(examples=["1"])
    ] = 1.0
    jitter: Annotated[Jitter, PlainValidator(_jitter), Field(examples=["{lognormal: 0.1}"])] = Jitter()
    stragglers: Annotated[StragglersSection | None, Field(examples=["{slow: 5, on: 10 s, off: 60 s}"])] = None
    changes: Annotated[
        tuple[ChangeSection, ...], Field(strict=False, examples=["[{at: 300 s, worker: w3, slow: 4}]"])
    ] = ()
    compression: CompressionKey = None
    aggregation: ThroughputKey = None

    def findings(self, workers: Sequence[str]) -> list[tuple[Place, str]]:
        """A finding for each unknown worker, and for a list of factors that does not have one per worker."""
        named: list[tuple[Place, str]] = [(("changes", i, "worker"), c.worker) for i, c in enumerate(self.changes)]
        if isinstance(self.slowdown, dict):
            named += [(("slowdown", name), name) for name in self.slowdown]
        findings = [(place, unknown(name, "a worker", workers)) for place, name in named if name not in workers]
        if isinstance(self.slowdown, tuple) and len(self.slowdown) != len(workers):
            fault = f"has {len(self.slowdown)} for {len(workers)} workers"
            findings.append((("slowdown",), f'{fault}; write one for each, or "{{w3: 2}}" for the slow ones.'))
        return findings

    def compute(self, workers: Sequence[str], batch: int) -> Compute:
        """The computing times of a run with these workers, in rank order, and this many samples per mini-batch."""
        step = self.step.per_sample if isinstance(self.step, Profile) else self.step
        if isinstance(step, PerSample):
            seconds, base = step.of(batch), step.base
        else:
            seconds, base = step if isinstance(step, float) else 0.0, 0.0
        device = self.step if isinstance(self.step, Profile) else self
        return Compute(
            step=seconds,
            slowdown=self._slowdowns(workers),
            jitter=self.jitter,
            base=base,
            stragglers=Stragglers(**self.stragglers.model_dump()) if self.stragglers else None,
            changes=tuple(SpeedChange(c.at, workers.index(c.worker), c.slow, c.lasts) for c in self.changes),
            measured=self.step == MEASURED,
            profile=self.step.name if isinstance(self.step, Profile) else "",
            compression=self.compression or device.compression or Compression(),
            aggregation=self.aggregation or device.aggregation,
        )

    def first_step_fault(self, workers: Sequence[str], batch: int, end: float) -> str:
        """Which worker cannot finish a single step in `end` seconds, and the remedy; empty if all can."""
        compute = self.compute(workers, batch)
        for worker, factor in zip(workers, compute.slowdown, strict=True):
            if (step := compute.step * factor) > end:
                fault = f"{end:g} s is too short for the first step of {worker}, which takes {step:g} s"
                return f"{fault}; write a longer time, or make the worker faster."
        return ""

    def round_fault(self, workers: Sequence[str], batch: int, end: float, label: str, steps: int) -> str:
        """Why so many steps in a run of `end` seconds must be a mistake, and the remedy; empty if they need not be.

        A sweep may well include some that no round ends with.
        """
        compute = self.compute(workers, batch)
        needed = compute.step * min(compute.slowdown, default=1.0)
        if steps <= BEYOND * end / max(needed, SHORTEST):
            return ""
        fault = f"{end:g} s is too short for a round of {label}, whose {steps:,} local steps take {steps * needed:g} s"
        return f"{fault}; write a longer time, or fewer steps."

    def _slowdowns(self, workers: Sequence[str]) -> tuple[float, ...]:
        """The slowdown of each worker in rank order."""
        if isinstance(self.slowdown, tuple):
            return self.slowdown
        if isinstance(self.slowdown, dict):
            return tuple(self.slowdown.get(name, 1.0) for name in workers)
        return (self.slowdown,) * len(workers)
