"""Sections on how an experiment is carried out: settings of single engines, and trials of learning rates."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Literal

from pydantic import AfterValidator, BeforeValidator, Field, PlainValidator, ValidationInfo

from testbed.spec.catalogue import Context
from testbed.spec.parsing.diagnostics import shown
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Duration, Percent, Size
from testbed.spec.run import REAL_TIME, Fidelity, FlowModel
from testbed.spec.sections.algorithms import MOST_LR
from testbed.spec.sections.seeds import seeds as read_seeds

SMALLEST_MEMORY = 300_000_000
"""bytes; PyTorch alone takes most of it."""
MIN_GUEST_MEMORY = 256_000_000
"""Bytes that the guest kernel and the session need."""
LearningRate = Annotated[float, Field(gt=0, le=MOST_LR, strict=False)]
_IMAGE = re.compile(r"[A-Za-z0-9][A-Za-z0-9._/:@-]*")


def _distinct(rates: tuple[float, ...]) -> tuple[float, ...]:
    """At least two rates with different names, since these name the folders of trials."""
    if len(rates) < 2:
        raise ValueError(f"has too few values: {len(rates)}; write 2 or more.")
    names = [f"{rate:g}" for rate in rates]
    if duplicates := [name for number, name in enumerate(names) if name in names[:number]]:
        raise ValueError(f"{duplicates[0]} is listed twice; keep one.")
    return rates


def _image(name: str, info: ValidationInfo) -> str:
    """Return a path in absolute form, and a name as it is."""
    if name.startswith(("./", "../", "/", "~/")) or name.endswith(".tar"):
        return str((Context.of(info).folder / Path(name).expanduser()).resolve())
    if not _IMAGE.fullmatch(name):
        raise ValueError(f'{shown(name)} cannot name an image; write it like "wan-testbed".')
    return name


def _enough(memory: int) -> int:
    if memory < SMALLEST_MEMORY:
        raise ValueError(f"is less than a worker needs; write {SMALLEST_MEMORY / 1e6:g} MB or more.")
    return memory


def _check_guest_memory(memory: int) -> int:
    if memory < MIN_GUEST_MEMORY:
        raise ValueError(f"is too small for a guest; write {MIN_GUEST_MEMORY / 1e6:g} MB or more.")
    return memory


class TorchSection(Section):
    """What computes the gradients."""

    device: Annotated[Literal["cpu", "cuda"], Field(examples=["cuda"])] = "cpu"
    processes: Annotated[int | None, Field(ge=1, le=256, examples=["2"])] = None


class SimSection(Section):
    """What the `sim` engine's network model takes into account; other engines ignore this section."""

    slow_start: Annotated[bool, Field(examples=["false"])] = True

    def flow_model(self) -> FlowModel:
        """The settings as a run holds them."""
        return FlowModel(self.slow_start)


class FidelitySection(Section):
    """How accurate the emulated network must be; a run that measures a larger error does not train."""

    round_trip: Annotated[Duration | None, Field(gt=0, examples=["0.1 ms"])] = None
    goodput: Annotated[Percent | None, Field(gt=0, examples=["1 %"])] = None
    flows: Annotated[int | None, Field(ge=0, examples=["20"])] = None
    """bulk transfers at most, a random selection if more ports than that limit traffic."""
    memory: Annotated[Annotated[Size, AfterValidator(_check_guest_memory)] | None, Field(examples=["8 GB"])] = None
    """Size of a guest of the virtual engine, instead of the size derived from the experiment."""

    def fidelity(self, engine: str) -> Fidelity:
        """The limits of a run on that engine; defaults are wider if other programs use the processor too."""
        return replace(REAL_TIME if engine == "live" else Fidelity(), **self.model_dump(exclude_none=True))


class TuneSection(Section):
    """Learning rates that every algorithm tries first, with seeds and samples that no reported result uses."""

    lr: Annotated[
        tuple[LearningRate, ...], AfterValidator(_distinct), Field(strict=False, examples=["[0.05, 0.1, 0.2]"])
    ]
    seeds: Annotated[tuple[int, ...], PlainValidator(read_seeds), Field(examples=["[101, 102]"])] = (1001,)
    engine: Annotated[Literal["virtual", "sim"], Field(examples=["sim"])] = "sim"
    validation: Annotated[Percent, Field(gt=0, le=0.5, examples=["10 %"])] = 0.1
    """The fraction of the training data that trials hold out to compare rates, as He et al. 2016 did with CIFAR-10
    (45,000 and 5,000). 0 is what trials of earlier versions had: they compared rates by the test set."""
    finalists: Annotated[int | None, Field(ge=1, examples=["5"])] = None
    """how many algorithms go on to the experiment itself, the fastest in trials; by default all."""


class ContainerSection(Section):
    """A container for each worker."""

    image: Annotated[str, AfterValidator(_image), Field(examples=["wan-testbed"])] = ""
    """Without an image, the root file system is assembled from the installed environment."""
    cpus: Annotated[float | None, Field(ge=0.01, le=1024, strict=False, examples=["0.5"])] = None
    memory: Annotated[Annotated[Size, AfterValidator(_enough)] | None, Field(examples=["1 GB"])] = None


def _expand_installed(value: object) -> object:
    """Read `container: installed` as a container without an image."""
    if isinstance(value, str) and value != "installed":
        raise ValueError(f'{shown(value)} is not a container; write "installed", or a mapping like "{{image: NAME}}".')
    return {} if value == "installed" else value


class WorkersSection(Section):
    """What workers run in; the `sim` engine ignores this section."""

    container: Annotated[
        ContainerSection,
        BeforeValidator(_expand_installed),
        Field(examples=["{image: wan-testbed, cpus: 0.5, memory: 1 GB}"]),
    ]
