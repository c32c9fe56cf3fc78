"""Execution sections of an experiment: engine settings and containers."""

import re
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field, ValidationInfo, model_validator

from testbed.spec.catalogue import Context
from testbed.spec.engines import ENGINES
from testbed.spec.parsing.diagnostics import field_error, value_error
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.spelling import is_keyword
from testbed.spec.parsing.units import Duration, Percent, Size
from testbed.spec.run import REAL_TIME_TOLERANCES, FidelityConfig, FlowModel

MIN_WORKER_MEMORY = 300_000_000
"""Minimum container memory in bytes, most of which PyTorch uses."""
MIN_GUEST_MEMORY = 256_000_000
"""Minimum memory in bytes for the guest kernel and the emulation."""
_IMAGE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/:@-]*")


def _resolve_image(name: str, info: ValidationInfo) -> str:
    """Make an image path absolute, or validate an image name."""
    if name.startswith(("./", "../", "/", "~/")) or name.endswith(".tar"):
        return str((Context.get(info).base_dir / Path(name).expanduser()).resolve())
    if not _IMAGE.fullmatch(name):
        raise value_error('an image path or a name such as "wan-testbed"', name)
    return name


def _check_worker_memory(memory: int) -> int:
    if memory < MIN_WORKER_MEMORY:
        raise ValueError(f"a worker requires at least {MIN_WORKER_MEMORY / 1e6:g} MB.")
    return memory


def _check_guest_memory(memory: int) -> int:
    if memory < MIN_GUEST_MEMORY:
        raise ValueError(f"a guest requires at least {MIN_GUEST_MEMORY / 1e6:g} MB.")
    return memory


class TorchSection(Section):
    """Gradient computation settings."""

    device: Annotated[Literal["cpu", "cuda"], Field(examples=["cuda"])] = "cpu"
    processes: Annotated[int | None, Field(ge=1, le=256, examples=["2"])] = None
    arithmetic: Annotated[Literal["native", "portable"], Field(examples=["portable"])] = "native"
    threads: Annotated[int, Field(ge=1, le=256, examples=["4"])] = 1


class SimSection(Section):
    """Options of the `sim` engine's network model; ignored by other engines."""

    slow_start: Annotated[bool, Field(examples=["false"])] = True
    model: Annotated[Literal["auto", "packet", "flow"], Field(examples=["flow"])] = "auto"

    @model_validator(mode="after")
    def _check_model(self) -> SimSection:
        if self.model == "packet" and not self.slow_start:
            raise field_error("the packet model always includes slow start; remove model or slow_start.", "model")
        return self

    def to_flow_model(self) -> FlowModel:
        """Convert the section to a `FlowModel`."""
        return FlowModel(self.slow_start, self.model)


class FidelitySection(Section):
    """Tolerances of the emulated network. A run that exceeds them stops before training."""

    round_trip: Annotated[Duration | None, Field(gt=0, examples=["0.1 ms"])] = None
    goodput: Annotated[Percent | None, Field(gt=0, examples=["1%"])] = None
    flows: Annotated[int | None, Field(ge=0, examples=["20"])] = None
    """Maximum number of bulk transfers. If there are more bottleneck ports, a random sample is tested."""
    memory: Annotated[Annotated[Size, AfterValidator(_check_guest_memory)] | None, Field(examples=["8 GB"])] = None
    """Guest memory on the virtual engine, overriding the amount derived from the experiment."""

    def to_fidelity(self, engine: str) -> FidelityConfig:
        """Return the tolerances for `engine`. Real-time engines share the CPU and have looser defaults."""
        return replace(
            REAL_TIME_TOLERANCES if ENGINES[engine].real_time else FidelityConfig(),
            **self.model_dump(exclude_none=True),
        )


class ContainerSection(Section):
    """A container for each worker."""

    image: Annotated[str, AfterValidator(_resolve_image), Field(examples=["wan-testbed"])] = ""
    """Image name or path. If empty, the root file system is assembled from the installed environment."""
    cpus: Annotated[float | None, Field(ge=0.01, le=1024, strict=False, examples=["0.5"])] = None
    memory: Annotated[Annotated[Size, AfterValidator(_check_worker_memory)] | None, Field(examples=["1 GB"])] = None


@accepts(Literal["installed"])
def _expand_installed(value: object) -> object:
    """Read `container: installed` as a container without an image."""
    if isinstance(value, str) and value != "installed":
        raise value_error('"installed" or a mapping such as {image: NAME}', value)
    return {} if is_keyword(value, "installed") else value


class WorkersSection(Section):
    """Worker isolation settings; ignored by the `sim` engine."""

    container: Annotated[
        ContainerSection, BeforeValidator(_expand_installed), Field(examples=["{image: wan-testbed, cpus: 0.5}"])
    ]
