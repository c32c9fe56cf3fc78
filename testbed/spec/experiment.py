"""The experiment file: its keys, and how it is read.

    experiment = load_experiment(Path("experiments/quickstart.yaml"), catalogue, [Path("topologies")])

The classes below define the format: each field is a key. Quantities have units in the file; here they are in
bit/s, seconds, bytes and fractions of one.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any, Literal, Self, TypeAlias, get_args

from pydantic import Field, PlainValidator, ValidationInfo, field_validator, model_validator

from testbed.spec.catalogue import Catalogue, Context
from testbed.spec.folder_names import is_valid_name
from testbed.spec.horizon import ROUNDING, Horizon
from testbed.spec.matrix import KEY as MATRIX
from testbed.spec.network.presets import UP_DOWN
from testbed.spec.network.topology import Topology, topology
from testbed.spec.parsing.diagnostics import (
    Fault,
    Place,
    SpecError,
    nearest,
    refusal,
    refusals,
    shown,
    unknown,
)
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Duration
from testbed.spec.parsing.yaml_loader import Document, read, validated
from testbed.spec.run import AlgorithmChoice
from testbed.spec.sections.algorithms import choices
from testbed.spec.sections.compute import ComputeSection
from testbed.spec.sections.energy import Energy, read_energy
from testbed.spec.sections.execution import FidelitySection, SimSection, TorchSection, TuneSection, WorkersSection
from testbed.spec.sections.failures import Failures, failure_findings
from testbed.spec.sections.power import Power
from testbed.spec.sections.profiles import Profile
from testbed.spec.sections.programs import Programs
from testbed.spec.sections.seeds import seeds as read_seeds
from testbed.spec.sections.target import Goal
from testbed.spec.sections.workload import WorkloadSection

LONGEST = 9e9
"""seconds of a run; clocks count nanoseconds in 64 bits."""
MOST_EVALUATIONS = 10_000_000
"""of a run; more would take days."""


class HorizonSection(Section):
    """When a run ends and how often its models are evaluated."""

    time: Annotated[Duration, Field(gt=0, examples=["120 s"])]
    evaluate_every: Annotated[Duration, Field(gt=0, examples=["2 s"])]
    target: Goal
    """what algorithms are compared by: the test accuracy to reach, or another metric by its name."""
    until_target: bool = False
    """whether a run ends soon after it reaches the target."""
    rounds: Annotated[int | None, Field(ge=1, examples=["3"])] = None
    """after how many rounds a run ends, as its algorithm counts them."""
    samples: Annotated[int | None, Field(ge=1, examples=["600000"])] = None
    """after how many samples of all workers together a run ends."""
    score: Annotated[Literal["consensus", "workers"], Field(examples=["workers"])] = "consensus"
    """How decentralised methods are scored: by the averaged model, or by the mean score of the workers' own models."""
    sustain: Annotated[int, Field(ge=1, le=MOST_EVALUATIONS, examples=["3"])] = 1
    """The number of consecutive evaluations that must meet the target."""

    @field_validator("time")
    @classmethod
    def _fits_the_clock(cls, time: float) -> float:
        if time > LONGEST:
            raise ValueError(f"{time:g} s is longer than any run; write {LONGEST:g} s or less.")
        return time

    @field_validator("evaluate_every")
    @classmethod
    def _within_the_run(cls, every: float, info: ValidationInfo) -> float:
        time = info.data.get("time")
        if time is not None and every > time:
            raise ValueError(f"{every:g} s is longer than the run; write {time:g} s or less.")
        if time is not None and time > every * MOST_EVALUATIONS:
            fault = f"{every:g} s means more than {MOST_EVALUATIONS:,} evaluations in {time:g} s"
            raise ValueError(f"{fault}; write {time / MOST_EVALUATIONS:g} s or more.")
        return every

    @field_validator("sustain")
    @classmethod
    def _check_sustain(cls, sustain: int, info: ValidationInfo) -> int:
        time, interval = info.data.get("time"), info.data.get("evaluate_every")
        if time and interval and sustain > (evaluations := int(time / interval * (1 + ROUNDING))):
            cause = f"{sustain} is more than the number of evaluations in a run"
            raise ValueError(f"{cause}; write {evaluations} or less, or a shorter evaluate_every.")
        return sustain

    def horizon(self) -> Horizon:
        """The horizon as a run holds it."""
        metric, target = self.target
        return Horizon(
            self.time,
            self.evaluate_every,
            target,
            metric,
            self.until_target,
            self.rounds,
            self.samples,
            self.score,
            self.sustain,
        )


def _topology(value: Any, info: ValidationInfo) -> Topology:
    context = Context.of(info)
    return topology(value, context.networks, context.folder)


def _choices(value: Any, info: ValidationInfo) -> tuple[AlgorithmChoice, ...]:
    return choices(value, Context.of(info))


_NAME = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,63}")
_NAME_RULE = 'use up to 64 letters, digits, ".", "_" and "-", and do not start with "." or "-".'
Engine: TypeAlias = Literal["virtual", "sim", "live"]
ENGINES: tuple[str, ...] = get_args(Engine)


class Experiment(Section):
    """A comparison of algorithms on one network and one workload."""

    consumed_keys = (MATRIX,)

    @classmethod
    def unexpected(cls, key: str) -> str:
        """Name the section that has the key, if one does."""
        for name, section in (("workload", WorkloadSection), ("compute", ComputeSection), ("horizon", HorizonSection)):
            if key in section.model_fields:
                return f'belongs in "{name}"; move it there (in a matrix, write "{name}.{key}").'
        return super().unexpected(key)

    name: Annotated[str, Field(examples=["quickstart"])]
    network: Annotated[
        Topology,
        PlainValidator(_topology),
        Field(examples=[f"{{preset: star, workers: 8, links: {UP_DOWN}}}"]),
    ]
    workload: Annotated[WorkloadSection, Field(examples=["{data: fashion-mnist, model: mlp, batch: 32, lr: 0.1}"])]
    compute: Annotated[ComputeSection | None, Field(examples=["{step: 40 ms}"])]
    """None if there are only programs, whose steps take no time then."""
    energy: Annotated[
        Energy | None, PlainValidator(read_energy), Field(examples=["{computing: 10 W, waiting: 3 W}"])
    ] = None
    algorithms: Annotated[tuple[AlgorithmChoice, ...], PlainValidator(_choices), Field(examples=["[ssgd, fedavg]"])]
    """Once the file is read, its programs are among them."""
    seeds: Annotated[tuple[int, ...], PlainValidator(read_seeds), Field(examples=["[1, 2, 3]"])] = (1,)
    tune: Annotated[TuneSection | None, Field(examples=["{lr: [0.05, 0.1, 0.2]}"])] = None
    horizon: Annotated[HorizonSection, Field(examples=["{time: 120 s, evaluate_every: 2 s, target: 80 %}"])]
    failures: Failures = ()
    programs: Programs = ()
    engine: Annotated[Engine, Field(examples=["virtual"])] = "virtual"
    sim: Annotated[SimSection, Field(examples=["{slow_start: false}"])] = SimSection()
    fidelity: Annotated[FidelitySection, Field(examples=["{goodput: 2 %}"])] = FidelitySection()
    torch: Annotated[TorchSection, Field(examples=["{device: cuda}"])] = TorchSection()
    workers: Annotated[WorkersSection | None, Field(examples=["{container: {image: wan-testbed, cpus: 0.5}}"])] = None

    @field_validator("tune")
    @classmethod
    def _uses_other_seeds(cls, tune: TuneSection | None, info: ValidationInfo) -> TuneSection | None:
        if tune is not None and (common := set(tune.seeds) & set(info.data.get("seeds", ()))):
            fault = f"seed {min(common)} is also a seed of the experiment, whose results tuning would then favour"
            raise refusal(f"{fault}; use others, like 1001.", "seeds")
        return tune

    # Conditions on two sections are checked at the later one, so that a fault in a third does not hide them.

    @field_validator("name")
    @classmethod
    def _names_a_folder(cls, name: str) -> str:
        if not is_valid_name(name, _NAME):
            raise ValueError(f"{shown(name)} cannot name a folder; {_NAME_RULE}")
        return name

    @field_validator("workload")
    @classmethod
    def _enough_for_all(cls, load: WorkloadSection, info: ValidationInfo) -> WorkloadSection:
        if "network" in info.data:
            holders, crowd = load.holders(info.data["network"].network)
            if fault := Context.of(info).catalogue.partition_fault(load.data, load.partition, holders, crowd):
                raise refusal(fault, "partition", *(load.partition if isinstance(load.partition, dict) else ()))
        return load

    @field_validator("compute")
    @classmethod
    def _fits_the_workers(cls, compute: ComputeSection | None, info: ValidationInfo) -> ComputeSection | None:
        if compute and "network" in info.data and (findings := compute.findings(info.data["network"].network.workers)):
            raise refusals(findings)
        return compute

    @field_validator("energy")
    @classmethod
    def _is_of_this_network(cls, energy: Energy | None, info: ValidationInfo) -> Energy | None:
        if energy and "network" in info.data and (finding := energy.finding(info.data["network"].network)):
            raise refusals([finding])
        return energy

    @field_validator("algorithms")
    @classmethod
    def _fit_the_network(cls, chosen: tuple[AlgorithmChoice, ...], info: ValidationInfo) -> tuple[AlgorithmChoice, ...]:
        if "network" not in info.data or info.data["network"].network.server is not None:
            return chosen
        catalogue = Context.of(info).catalogue
        findings: list[tuple[Place, str]] = [
            ((number,), f'"{choice.name}" needs a server; add one to the network, like "server: s1".')
            for number, choice in enumerate(chosen)
            if "server" in catalogue.known(choice).roles
        ]
        if findings:
            raise refusals(findings)
        return chosen

    @field_validator("horizon")
    @classmethod
    def _metric_exists(cls, horizon: HorizonSection, info: ValidationInfo) -> HorizonSection:
        metric, load = horizon.target[0], info.data.get("workload")
        if load is not None and (fault := Context.of(info).catalogue.metric_fault(load.data, metric)):
            raise refusal(fault, "target")
        return horizon

    @field_validator("horizon")
    @classmethod
    def _leaves_time_for_a_step(cls, horizon: HorizonSection, info: ValidationInfo) -> HorizonSection:
        if {"network", "workload"} <= info.data.keys() and info.data.get("compute"):
            workers, batch = info.data["network"].network.workers, info.data["workload"].batch
            if fault := info.data["compute"].first_step_fault(workers, batch, horizon.time):
                raise refusal(fault, "time")
            for choice in info.data.get("algorithms", ()):
                steps = choice.hyper.get("local_steps")
                if isinstance(steps, int) and (
                    fault := info.data["compute"].round_fault(workers, batch, horizon.time, choice.label, steps)
                ):
                    raise refusal(fault, "time")
        return horizon

    @field_validator("failures")
    @classmethod
    def _fail_within_the_run(cls, failures: Failures, info: ValidationInfo) -> Failures:
        topology, horizon = info.data.get("network"), info.data.get("horizon")
        findings = failure_findings(failures, topology and topology.network, horizon and horizon.time)
        if findings:
            raise refusals(findings)
        return failures

    @field_validator("programs")
    @classmethod
    def _have_hosts_and_names(cls, programs: Programs, info: ValidationInfo) -> Programs:
        topology, taken = info.data.get("network"), {choice.label for choice in info.data.get("algorithms", ())}
        hosts = topology.network.hosts if topology else ()
        for choice in programs:
            if choice.label in taken:
                raise refusal(f'the name "{choice.label}" is already that of an algorithm; choose another.')
            for name in (name for program in choice.programs for name in program.on if topology):
                if name not in hosts:
                    raise refusal(unknown(name, "a host of this network", hosts))
        return programs

    @model_validator(mode="after")
    def _no_role_is_misspelt(self, info: ValidationInfo) -> Self:
        """A network may place roles that only other experiments use, so only those like a known role are faults."""
        catalogue = Context.of(info).catalogue
        roles = {role for choice in self.algorithms for role in catalogue.known(choice).roles}
        unused = [placed.role for placed in self.network.network.roles if placed.role not in roles]
        if unused:  # import the algorithms that the file does not name only when they are needed
            for name in catalogue.algorithms:
                with suppress(ValueError):  # an algorithm that is still being written
                    roles |= set(catalogue.algorithms[name].roles)
            unused = [role for role in unused if role not in roles and nearest(role, roles)]
        if unused:
            what = "a role of an algorithm"
            raise refusals((("network", "roles", role), unknown(role, what, roles)) for role in unused)
        return self

    @property
    def controls(self) -> list[str]:
        """The labels of the control, which does not communicate and is never ranked."""
        return [choice.label for choice in self.algorithms if choice.is_control]

    @property
    def power(self) -> dict[str, Power]:
        """What each host uses whose energy counts; empty if the file does not say.

        Without `energy`, that of the device whose profile gives the steps.
        """
        step, energy = self.compute and self.compute.step, self.energy
        if energy is None and isinstance(step, Profile) and step.energy is not None:
            energy = Energy(step.energy.power)
        return energy.of(self.network.network) if energy else {}


def load_experiment(path: Path, catalogue: Catalogue, networks: Iterable[Path] = ()) -> Experiment:
    """Read an experiment file. The only exception is SpecError, which lists everything that is wrong with it.

    `networks` are folders to search, in this order, for a network given by its name.
    """
    return experiment_of(read(path), path, catalogue, networks)


def experiment_of(document: Document, path: Path, catalogue: Catalogue, networks: Iterable[Path] = ()) -> Experiment:
    """The experiment in the document of the file at `path`; see `load_experiment`."""
    content = _mapping(document)
    alone = "programs" in content and "algorithms" not in content
    if alone:
        content = _without_algorithms(content)
    context = Context(catalogue, tuple(networks), path.parent)
    name = {} if "name" in content else {"name": named_after(path)}
    experiment = validated(document, lambda: Experiment.model_validate({**name, **content}, context=context))
    changes: dict[str, Any] = {"algorithms": (() if alone else experiment.algorithms) + experiment.programs}
    if alone and "compute" not in _mapping(document):
        changes["compute"] = None
    return experiment.model_copy(update=changes) if experiment.programs else experiment


def _without_algorithms(content: dict[str, Any]) -> dict[str, Any]:
    """Add what only algorithms need, and programs that run without any leave out."""
    horizon = content.get("horizon")
    if isinstance(horizon, dict) and "time" in horizon:
        horizon = {"evaluate_every": horizon["time"], **horizon}
    return {
        "workload": {"data": "digits", "model": "softmax", "batch": 32, "lr": 0.1}, "compute": {"step": "1 us"},
        "algorithms": ["allreduce"], **content, **({"horizon": horizon} if horizon else {}),
    }  # fmt: skip


def named_after(path: Path) -> str:
    """A name for the folder of results: experiment-copy-1 for "experiment copy (1).yaml".

    SpecError if letters would be lost, since another file might then get the same name.
    """
    if _NAME.fullmatch(path.stem):
        return path.stem
    plain = unicodedata.normalize("NFKD", path.stem)
    plain = "".join(letter for letter in plain if not unicodedata.combining(letter))
    name = re.sub(r"[^\w.]+", "-", plain).strip("-.")
    if _NAME.fullmatch(name):
        return name
    fault = f"{shown(path.stem)} cannot name a folder of results"
    raise SpecError([Fault(str(path), None, (), f'{fault}; rename the file, or add a name to it, like "name: first".')])


def _mapping(document: Document) -> dict[str, Any]:
    """The document's mapping; SpecError if it holds anything else."""
    if isinstance(document.value, dict):
        return document.value
    what = "is empty" if document.value is None else f"is {shown(document.value)}, not a mapping"
    keys = ", ".join(name for name, field in Experiment.model_fields.items() if field.is_required() and name != "name")
    raise SpecError([Fault(document.file, document.line(()), (), f"{what}; write the keys {keys}.")])
