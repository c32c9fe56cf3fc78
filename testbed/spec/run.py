"""The complete specification of a run: all that an engine needs, without reading any further file.

An experiment file expands into one `RunSpec` per algorithm and seed. Times are seconds, sizes are
bytes, rates are bit/s. The classes are plain dataclasses, because the guest reads them too and does
not need a validator.
"""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, TypeAlias

from testbed.network.dynamics import Event, changes
from testbed.network.model import Change, Network, Tcp
from testbed.network.traffic import Traffic, transfers
from testbed.spec.horizon import WORKERS, Horizon
from testbed.spec.purpose import Purpose
from testbed.spec.throughput import Compression

if TYPE_CHECKING:
    import numpy as np


Partition: TypeAlias = str | dict[str, int | float]
"""How the data is split: "iid", "natural" (by the origin of the samples), "contiguous" (in their order), or one kind of
skew with its parameter, {"dirichlet": 0.1}.
"""


CONTROL = "local"
"""The algorithm that trains without communicating."""
ADAPTIVE = ("adam", "adamw")
"""Optimisers that scale each parameter's step; they have betas instead of momentum."""


@dataclass(frozen=True)
class Workload:
    """The data, the model, and how it is trained."""

    data: str
    model: str
    batch: int
    """samples in a mini-batch."""
    lr: float
    momentum: float = 0.0
    weight_decay: float = 0.0
    partition: Partition = "iid"
    lr_drops: tuple[tuple[int, float], ...] = ()
    """Factors on the learning rate, each applied after so many samples of all workers together; sorted."""
    lr_warm_up: int = 0
    """Samples of all workers over which the learning rate rises linearly from a tenth to its full value."""
    lr_cosine: int | None = None
    """Samples of all workers over which it falls to a hundredth, along half a cosine (Loshchilov, Hutter 2017)."""
    optimiser: str = "sgd"
    """sgd, nesterov, adam or adamw; see `testbed.workload.optimiser`."""
    betas: tuple[float, float] = (0.9, 0.999)
    """of adam and adamw: the decay rates of the moments."""
    partition_by: str = "worker"
    """Who holds a part: each `worker`, or each `site`, whose workers share it."""
    payload: int | None = None
    """bytes that a whole model takes on the network, to stand for a larger one that is not trained."""
    scale: float = 1.0
    """The payload and all rates of the network are multiplied by this, which is 1 or less."""
    clip: float | None = None
    """The maximum norm of a mini-batch's gradient; a larger one is scaled down to it."""
    validation: float = 0.0
    """The fraction of the training data that is held out, and that models are evaluated on instead of the test set.
    Trials of learning rates have one; runs that are reported have none."""
    payload_shapes: tuple[tuple[int, ...], ...] | None = None
    """The tensor shapes of a named payload model. Empty if the payload is a plain size; None if there is no payload or
    the run predates this field."""

    def padding(self, size: int, model: int) -> int:
        """Bytes to add to a vector of `size` bytes, if a whole model has `model` bytes."""
        return 0 if self.payload is None else max(0, round(size * self.payload * self.scale / model) - size)

    @property
    def has_state(self) -> bool:
        """Whether the optimiser keeps state from one step to the next."""
        return self.momentum > 0 or self.optimiser in ADAPTIVE

    def lr_at(self, samples: int, together: int = 1) -> float:
        """The learning rate when all workers together have processed that many samples.

        It changes only once in `together` samples: workers that take a common step, each for itself, must find the same
        rate, although some have begun the next one.
        """
        samples -= samples % together
        rate = math.prod((factor for first, factor in self.lr_drops if samples >= first), start=self.lr)
        if samples < self.lr_warm_up:
            rate *= 0.1 + 0.9 * samples / self.lr_warm_up
        if self.lr_cosine is not None:
            share = min(1.0, samples / self.lr_cosine)
            rate *= 0.01 + 0.99 * (1 + math.cos(math.pi * share)) / 2
        return rate

    def scheduled_lrs(self, steps: int, samples: int, each: int) -> tuple[float, ...]:
        """The learning rate of each of the next steps; none if it never changes.

        All workers together have processed `samples`, and process `each` more with every step.
        """
        if not (self.lr_drops or self.lr_warm_up or self.lr_cosine):
            return ()
        return tuple(self.lr_at(samples + number * each) for number in range(steps))


@dataclass(frozen=True)
class Jitter:
    """A random factor on each step's time, with mean 1."""

    kind: str = "none"
    """none, lognormal, pareto or trace."""
    sigma: float = 0.0
    """standard deviation of the logarithm of a lognormal factor."""
    alpha: float = 0.0
    """tail index of a Pareto factor, more than 1; the smaller, the heavier the tail."""
    trace: tuple[float, ...] = ()
    """Factors of measured steps, in order; each worker starts at a random one and wraps around."""


@dataclass(frozen=True)
class Stragglers:
    """Phases in which a worker is slow, independent for each worker; their durations are exponential."""

    slow: float
    """factor on a step's time in a slow phase."""
    on: float
    """mean seconds of a slow phase."""
    off: float
    """mean seconds between slow phases."""


@dataclass(frozen=True)
class SpeedChange:
    """A worker that becomes slower or faster at a given time."""

    at: float
    """seconds since training began."""
    rank: int
    slow: float
    """factor on a step's time."""
    lasts: float | None = None
    """seconds; None if permanent."""


@dataclass(frozen=True)
class Compute:
    """How long a mini-batch takes."""

    step: float
    """seconds of one mini-batch gradient, of the workload's size, on a worker of speed 1."""
    slowdown: tuple[float, ...] = ()
    """factor on `step`, one per worker in rank order."""
    jitter: Jitter = Jitter()
    base: float = 0.0
    """seconds of `step` that do not depend on the batch size; the rest is proportional to it."""
    stragglers: Stragglers | None = None
    changes: tuple[SpeedChange, ...] = ()
    """If several apply at the same time, their factors multiply."""
    measured: bool = False
    """Whether a step takes as long as it really does on this machine, not `step`; such a run is not reproducible."""
    profile: str = ""
    """What the times come from, "ResNet-50 on Tesla P100"; empty if the file gives them itself."""
    compression: Compression = field(default_factory=Compression)
    aggregation: float | None = None
    """The bit/s at which a node sums or stores the vectors that it receives. With None that takes no time."""


@dataclass(frozen=True)
class OwnProgram:
    """A program of the user's own, and where and when it starts."""

    run: str
    """The command, as typed in a shell."""
    on: tuple[str, ...] = ()
    """Hosts with a process each; every worker if there is none."""
    after: float = 0.0
    """seconds after the start of the program before it."""
    service: bool = False
    """Whether it ends with the others."""

    @property
    def words(self) -> list[str]:
        """The program and its arguments."""
        return shlex.split(self.run)


@dataclass(frozen=True)
class AlgorithmChoice:
    """An algorithm and the hyper-parameters that differ from its defaults, or programs that take its place."""

    name: str
    """the file's name in `algorithms/`."""
    label: str
    """its name in tables and folders; differs from `name` if one algorithm runs with several settings."""
    hyper: dict[str, Any] = field(default_factory=dict)
    file: str = ""
    """absolute path of an algorithm from outside the project; empty for one of `algorithms/`."""
    lr: float | None = None
    """A learning rate of its own; None takes the workload's."""
    programs: tuple[OwnProgram, ...] = ()
    """Programs that run in place of an algorithm, in the order in which they start."""
    folder: str = ""
    """Where these run: that of their experiment file."""

    @property
    def is_control(self) -> bool:
        """Whether this is the control, which does not communicate and is never ranked."""
        return self.name == CONTROL and not self.file and not self.programs


@dataclass(frozen=True)
class Failure:
    """A host whose processes die during the run."""

    host: str
    time: float
    """seconds since training began."""


@dataclass(frozen=True)
class Fidelity:
    """How accurate an emulated network must be before anything is trained on it."""

    round_trip: float = 1e-4
    """seconds by which the round trip of two hosts may be off."""
    goodput: float = 0.01
    """fraction by which a bulk transfer may be off."""
    flows: int = 20
    """bulk transfers at most; a large mesh has a hundred ports, and one transfer costs some 20 ms."""
    memory: int | None = None
    """Size of the guest in bytes; None derives it from the experiment."""


REAL_TIME = Fidelity(round_trip=1e-3, goodput=0.05)
"""For runs in real time, where packets and measurements wait for a processor that is shared with others."""


@dataclass(frozen=True)
class Torch:
    """What computes the gradients. It does not affect emulated time."""

    device: str = "cpu"
    """cpu, or cuda, whose results may not be reproducible to the last bit."""
    processes: int | None = None
    """number that share the work; None for one per core, and on a GPU a single one."""


@dataclass(frozen=True)
class Container:
    """The container that each worker runs in, and its limits."""

    image: str
    """The name or path of an image; empty for a root file system assembled from the installed environment."""
    cpus: float | None = None
    """processors; None for as many as there are."""
    memory: int | None = None
    """bytes; None for as much as there is."""


@dataclass(frozen=True)
class FlowModel:
    """What the `sim` engine's network model takes into account."""

    slow_start: bool = True
    """Whether connections start with small windows, as in TCP; otherwise a message takes latency + bytes / rate."""


@dataclass(frozen=True)
class RunSpec:
    """One algorithm on one network with one seed."""

    experiment: str
    algorithm: AlgorithmChoice
    seed: int
    network: Network
    tcp: Tcp
    workload: Workload
    compute: Compute
    horizon: Horizon
    engine: str = "virtual"
    failures: tuple[Failure, ...] = ()
    events: tuple[Event, ...] = ()
    """Changes of links during the run."""
    traffic: tuple[Traffic, ...] = ()
    """Other traffic on the network."""
    sim: FlowModel = FlowModel()
    fidelity: Fidelity = Fidelity()
    torch: Torch = Torch()
    container: Container | None = None
    """of each worker; None for a process of its own."""

    @property
    def title(self) -> str:
        """The run's name among others of a sweep, without its seed: "fedavg", "fedavg, rate=5-Mbit-s"."""
        cell = self.experiment.partition("/")[2]
        return f"{self.algorithm.label}, {cell}" if cell else self.algorithm.label

    @property
    def sites(self) -> tuple[int, ...]:
        """The number of each worker's site, in rank order."""
        places = {host: number for number, site in enumerate(self.network.sites) for host in site.hosts}
        return tuple(places.get(worker, 0) for worker in self.network.workers)

    @property
    def ends_early(self) -> bool:
        """Whether it may end before its horizon."""
        return self.ends_at_target or self.last_round is not None or self.last_sample is not None

    @property
    def ends_at_target(self) -> bool:
        """Whether it ends once it has reached its target."""
        return self.horizon.until_target and not self._goes_on

    def evaluates_each_worker(self, time: float) -> bool:
        """Whether every worker's own model is evaluated at that time. Tuning trials do so only if it decides."""
        return self.horizon.score == WORKERS or (
            not self.workload.validation and self.horizon.evaluates_each_worker(time)
        )

    @property
    def last_round(self) -> int | None:
        """The round after which it ends; None if rounds do not end it."""
        return None if self._goes_on else self.horizon.rounds

    @property
    def last_sample(self) -> int | None:
        """The sample of all workers after which it ends; None if samples do not end it."""
        return None if self._goes_on else self.horizon.samples

    @property
    def _goes_on(self) -> bool:
        """Whether it always lasts until the horizon, as an emulation with other traffic or SDN switches does."""
        return self.engine != "sim" and (bool(self.traffic) or self.network.forwarding == "sdn")

    def failed_hosts(self, time: float) -> set[str]:
        """The hosts whose processes have died by that time."""
        return {failure.host for failure in self.failures if failure.time <= time}

    @cached_property
    def changes(self) -> tuple[Change, ...]:
        """All changes of links until the horizon, in chronological order."""
        return changes(self.network, self.events, self._streams(Purpose.EVENTS, len(self.events)), self.horizon.time)

    def transfers(self) -> list[Iterator[tuple[float, int]]]:
        """For each sender of `traffic`, an endless iterator over the time and bytes of its transfers."""
        streams = self._streams(Purpose.TRAFFIC, len(self.traffic))
        return [transfers(sender, rng) for sender, rng in zip(self.traffic, streams, strict=True)]

    def _streams(self, purpose: Purpose, count: int) -> list[np.random.Generator]:
        if not count:
            return []
        from testbed.spec.rng import stream  # imports numpy, which not every guest needs

        return [stream(self.seed, purpose, number) for number in range(count)]
