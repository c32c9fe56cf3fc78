"""Device profiles: step time and power consumption, as used by `compute: {step: ./laptop.yaml}`.

    device: Raspberry Pi 4
    model: MobileNetV2
    step: {base: 10 ms, sample: 90 ms}       base + sample x batch size
    samples_per_s: {8: 10.4, 32: 11}         or the throughput at one or more batch sizes
    energy: {computing: 7 W, waiting: 2 W}   see `testbed.spec.sections.power`
    gpu: {flops: ..., memory: 80 GiB, ...}   for `compute.device`; see `testbed.spec.sections.gpu`

`testbed measure-step --output` generates such a file. The built-in profiles are in `profiles.yaml`.
"""

import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Annotated, Any, Self

from pydantic import Field, PlainValidator, model_validator
lazy from scipy.optimize import nnls

from testbed.spec.parsing.diagnostics import field_error, format_expected, quote, value_error
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import DURATION, Duration, format_quantity
from testbed.spec.parsing.yaml_loader import read_yaml, validate_document
from testbed.spec.sections.gpu import GpuSection
from testbed.spec.sections.power import PowerSection
from testbed.spec.sections.throughput import CompressionKey, ThroughputKey

BUILTIN_PROFILES = Path(__file__).with_name("profiles.yaml")
_EXAMPLE = "{32: 195, 64: 219}"


def format_step_time(seconds: float) -> str:
    """Format a duration with three significant digits, in experiment file syntax."""
    return format_quantity(float(f"{seconds:.3g}"), DURATION)


class StepModel(Section):
    """Linear step time model: base + sample x batch size."""

    base: Annotated[Duration, Field(examples=["10 ms"])]
    sample: Annotated[Duration, Field(examples=["1 ms"])]

    @model_validator(mode="after")
    def _check_positive(self) -> Self:
        if self.base + self.sample == 0:
            raise field_error('must be greater than 0 if base is 0, e.g. "1 ms".', "sample")
        return self

    def predict(self, batch_size: int) -> float:
        """Return the step time in seconds for a batch size."""
        return self.base + self.sample * batch_size

    def __str__(self) -> str:
        return (f"{format_step_time(self.base)} + " if self.base else "") + f"{format_step_time(self.sample)} x batch"


def fit_step_model(times: Mapping[int, float]) -> StepModel:
    """Fit a linear model with non-negative coefficients to step times in seconds, keyed by batch size.

    The fit minimises squared relative errors, so all batch sizes have equal weight. With a single measurement, the base
    is set to 0.
    """
    if len(times) == 1:
        ((size, seconds),) = times.items()
        base, sample = 0.0, seconds / size
    else:
        (base, sample), _ = nnls([[1 / t, size / t] for size, t in times.items()], [1.0] * len(times))
    return StepModel.model_construct(base=float(base), sample=float(sample))


def _parse_rates(value: Any) -> dict[int, float]:
    """Parse a mapping from batch sizes to samples per second."""
    if not isinstance(value, dict) or not value:
        raise value_error(f"samples per second by batch size, such as {_EXAMPLE}", value)
    for size, rate in value.items():
        if not re.fullmatch(r"[1-9]\d{0,6}", str(size)):
            raise field_error(format_expected("a positive integer batch size", size), size)
        if isinstance(rate, bool) or not isinstance(rate, (int, float)) or not 1e-6 <= rate <= 1e12:
            raise field_error(format_expected("a throughput from 1e-6 to 1e12 samples/s", rate), size)
    rates = {int(size): float(rate) for size, rate in sorted(value.items(), key=lambda entry: int(entry[0]))}
    times = [size / rate for size, rate in rates.items()]
    if times != sorted(times):
        raise field_error("the implied step time decreases with the batch size; check the throughputs.")
    return rates


class Profile(Section):
    """Step time of a model on a device, the device's power consumption or the peak rates of a GPU."""

    device: Annotated[str, Field(examples=["Raspberry Pi 4"])]
    model: Annotated[str, Field(examples=["MobileNetV2"])] = ""
    step: Annotated[StepModel | None, Field(examples=["{base: 10 ms, sample: 1 ms}"])] = None
    samples_per_s: Annotated[dict[int, float] | None, PlainValidator(_parse_rates), Field(examples=[_EXAMPLE])] = None
    energy: Annotated[PowerSection | None, Field(examples=["{computing: 7 W, waiting: 2 W}"])] = None
    gpu: Annotated[GpuSection | None, Field(examples=[GpuSection.format_example()])] = None
    compression: CompressionKey = None
    aggregation: ThroughputKey = None
    source: str = ""

    # Informational fields written by `testbed measure-step`.
    data: str = ""
    cores: int = 1
    measured: Any = None
    torch: str = ""
    date: str = ""

    @model_validator(mode="after")
    def _check_step(self) -> Self:
        if (self.energy or self.gpu) and not self.has_step_time:
            return self
        if not self.model:
            raise field_error('missing required key; use e.g. "model: MobileNetV2".', "model")
        if (self.step is None) == (self.samples_per_s is None):
            example = StepModel.format_example()
            raise field_error(f'expected exactly one of "step: {example}" and "samples_per_s: {_EXAMPLE}".')
        return self

    @property
    def has_step_time(self) -> bool:
        """Whether the profile specifies a step time."""
        return self.step is not None or self.samples_per_s is not None

    @property
    def step_model(self) -> StepModel:
        """Step time as a function of the batch size."""
        return self.step or fit_step_model({size: size / rate for size, rate in (self.samples_per_s or {}).items()})

    @property
    def name(self) -> str:
        """Display name for captions."""
        return f"{self.model} on {self.device}" if self.model else self.device


def read_profile(path: Path) -> Profile:
    """Read a device profile.

    Raises:
        SpecError: If the file is invalid.
    """
    document = read_yaml(path)
    return validate_document(document, lambda: Profile.model_validate(document.value))


@cache
def load_builtin_profiles() -> dict[str, Profile]:
    """Return the built-in profiles by name."""
    return {name: Profile.model_validate(value) for name, value in read_yaml(BUILTIN_PROFILES).value.items()}


def find_builtin_gpu(name: str) -> Profile:
    """Return the first built-in GPU that has the model and all other details of a name such as "A100-SXM4-80GB".

    Raises:
        ValueError: If there is none. A GPU with a similar name is no substitute, so none is suggested.
    """
    profiles = {key: profile for key, profile in load_builtin_profiles().items() if profile.gpu}
    words = set(_split_gpu_name(name))
    for profile in profiles.values():
        model, *details = _split_gpu_name(profile.device)
        if model in words and words <= {model, *details}:
            return profile
    hint = 'copy its data sheet into a profile file with a "gpu" section, and give its path, such as ./gpu.yaml'
    raise ValueError(f"{quote(name)} is not a built-in GPU ({', '.join(profiles)}); {hint}.")


def _split_gpu_name(name: str) -> list[str]:
    """Split a name into words and numbers, without the vendor, the memory's unit and type, or the socket's version."""
    name = re.sub(r"nvidia|hbm\de?|(?<=sxm)\d(?!\d)|gi?b\b", " ", name.casefold())
    return re.findall(r"[^\W_]+", name)
