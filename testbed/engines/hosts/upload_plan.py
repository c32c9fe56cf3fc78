"""How many models the workers keep for evaluation, and the space and the time that these need."""

import logging
import math
import shutil
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.engines.hosts.agent_run import RESERVED_BYTES
from testbed.engines.hosts.coordinator import Member
from testbed.engines.hosts.launch import list_hosts
from testbed.engines.hosts.results import find_upload_share
from testbed.engines.hosts.uploads import format_size
from testbed.listing import format_count, join_truncated
from testbed.node.algorithm_loader import find_algorithm
from testbed.spec.horizon import DEFAULT_EVALUATIONS, TIME_RTOL
from testbed.spec.run import RunSpec
from testbed.usercode.confinement.execution import confine_user_code
from testbed.workload.layout import get_model_bytes

if TYPE_CHECKING:
    from testbed.spec.loader.sweep import Sweep

log = logging.getLogger(__name__)

LARGE_UPLOAD = 100e6
"""Bytes per worker and run above which uploads are announced, and reduced unless the file sets `evaluate_every`."""
MIN_MODELS = 10
"""Number of times at which a run with fewer models can still reach its target."""

EvaluationGrid = tuple[float, float]
"""The `time` and the `evaluate_every` of a horizon."""


def list_default_grids(sweep: Sweep) -> set[EvaluationGrid]:
    """Return the grids for which the file omits `evaluate_every`. A run's spec shows that only if they grow."""
    horizons = [config.experiment.horizon for config in sweep.configs]
    omitted = (
        item for item in horizons if item.to_horizon().is_growing or "evaluate_every" not in item.model_fields_set
    )
    return {(item.time, item.evaluate_every) for item in omitted}


def choose_num_models(model_bytes: int, sustain: int) -> int:
    """Return how many of the default evaluations to keep. They are evenly spaced, and include the last."""
    counts = [count for count in range(1, DEFAULT_EVALUATIONS + 1) if DEFAULT_EVALUATIONS % count == 0]
    sufficient = [count for count in counts if count >= MIN_MODELS + sustain - 1] or [DEFAULT_EVALUATIONS]
    return max((count for count in sufficient if count * model_bytes <= LARGE_UPLOAD), default=sufficient[0])


@confine_user_code
def _count_uploaders(run: RunSpec) -> int:
    """Return how many workers may keep models. Without other roles, a global model is that of the first worker."""
    if run.algorithm.traits.scored_model != "global":
        return len(run.network.workers)
    return 0 if find_algorithm(run.algorithm).roles else 1


@dataclass(frozen=True)
class UploadPlan:
    """The models that a worker keeps in one run, if its algorithm scores them."""

    run: RunSpec
    model_bytes: int
    interval: float
    """Seconds between two models, or between the first two if the interval grows."""
    workers: Sequence[str]
    """The workers that may keep models."""

    @classmethod
    def from_run(cls, run: RunSpec, default_grids: Collection[EvaluationGrid]) -> UploadPlan:
        horizon = run.horizon
        model_bytes = get_model_bytes(run.workload.model, run.workload.data)
        plan = cls(run, model_bytes, horizon.evaluate_every, run.network.workers[: _count_uploaders(run)])
        if (horizon.time, horizon.evaluate_every) in default_grids and plan.size > LARGE_UPLOAD:
            return replace(plan, interval=horizon.time / choose_num_models(model_bytes, horizon.sustain))
        return plan

    @property
    def is_reduced(self) -> bool:
        return self.interval > self.run.horizon.evaluate_every

    @property
    def num_models(self) -> int:
        horizon = replace(self.run.horizon, evaluate_every=self.interval)
        return math.ceil(horizon.count_intervals(horizon.time) * (1 - TIME_RTOL))

    @property
    def size(self) -> int:
        """Bytes per worker."""
        return self.num_models * self.model_bytes

    @property
    def is_certain(self) -> bool:
        """Whether `size` is more than an upper bound."""
        return self.run.algorithm.traits.scored_model == "replicas" and not self.run.can_stop_early

    def describe(self) -> str:
        """State the size and the duration of the uploads, and how to change them."""
        horizon = self.run.horizon
        network = self.run.network
        verb = "uploads" if self.is_certain else "may upload up to"
        text = f"a worker {verb} {format_size(self.size)} ({format_count(self.num_models, 'model')}) to rank 0 per run"
        seconds, _ = find_upload_share(network, list_hosts(network)[0], dict.fromkeys(self.workers, self.size), 1.0)
        if seconds:
            duration = f"{math.ceil(seconds)} s" if seconds < 100 else f"{seconds / 60:.0f} min"
            text += f", which takes about {duration} on the file's links"
        if self.is_reduced:
            text += f". They are evaluated every {self.interval:g} s"
            default = replace(self, interval=horizon.evaluate_every)
            text += f", as the default of {default.num_models} models exceeds {format_size(LARGE_UPLOAD)}"
        count = min(choose_num_models(self.model_bytes, horizon.sustain), self.num_models // 2)
        if count > horizon.sustain:
            smaller = replace(self, interval=horizon.time / count)
            text += f"; horizon.evaluate_every: {smaller.interval:g} s would reduce it to {format_size(smaller.size)}"
        return text


def plan_uploads(runs: Sequence[RunSpec], default_grids: Collection[EvaluationGrid]) -> list[UploadPlan]:
    """Return a plan for each algorithm of each configuration."""
    distinct = {(run.experiment, run.algorithm.label): run for run in runs}
    return [UploadPlan.from_run(run, default_grids) for run in distinct.values()]


def announce_uploads(plans: Sequence[UploadPlan]) -> None:
    """Warn about the uploads that are large or were reduced."""
    labels: dict[str, dict[str, None]] = defaultdict(dict)
    for plan in plans:
        if plan.workers and (plan.is_reduced or plan.size > LARGE_UPLOAD):
            labels[plan.describe()][plan.run.algorithm.label] = None
    for text, names in labels.items():
        log.warning("%s: %s", join_truncated(list(names)), text)


def find_space_problems(plans: Sequence[UploadPlan], members: Sequence[Member]) -> Iterator[str]:
    """Describe each disk that cannot hold the models of its workers. Those of rank 0 do not wait there."""
    disks = defaultdict(list)
    for member in members:
        if member.rank:
            disks[member.address, member.profile.disk].append(member)
    for group in disks.values():
        hosts = [member.host for member in group]
        profile = group[0].profile
        needed = max((plan.size * len(set(hosts) & set(plan.workers)) for plan in plans), default=0)
        if needed and needed + RESERVED_BYTES > profile.free_bytes:
            size = format_size(needed + RESERVED_BYTES)
            problem = f"the models and records of {join_truncated(hosts)} need up to {size} on {profile.hostname}"
            action = "set TMPDIR to a larger disk, or increase horizon.evaluate_every"
            yield f"{problem}, but its TMPDIR has {format_size(profile.free_bytes)} free; {action}"


def warn_about_results_space(plans: Sequence[UploadPlan], directory: Path) -> None:
    """Warn if the disk of the results cannot hold all models of a run, which wait there until they are evaluated."""
    needed = max(plan.size * len(plan.workers) for plan in plans)
    existing = next(path for path in directory.absolute().parents if path.exists())
    free = shutil.disk_usage(existing).free
    if needed > free:
        text = "uploads need up to %s in %s, which has %s free; change --results, or increase horizon.evaluate_every"
        log.warning(text, format_size(needed), existing, format_size(free))
