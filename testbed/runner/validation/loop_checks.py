"""What the short test requires of a PyTorch loop: that it follows the workload's keys and pays for its passes."""

import copy
import linecache
import sys
from collections import Counter, defaultdict
from collections.abc import AsyncIterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from weakref import WeakSet

import torch
from torch.optim.optimizer import register_optimizer_step_post_hook

from testbed.api import Vector
from testbed.listing import join_names
from testbed.node.loops.isolation import Isolation, suspend_modes
from testbed.node.node import NodeImpl
from testbed.runner.validation.operation_counter import OperationCounter
from testbed.spec.run import RunSpec, Workload
from testbed.spec.training import OWN_OPTIMISER
from testbed.workload.loops.modules import Modules
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from testbed.workload.seeding import keep_global_rngs

MIN_SHARE = 0.75
"""Share of its operations that the cost of a step must cover."""


@dataclass
class _Work:
    """The operations that follow a call of `node.batches`, until the node takes a batch from another."""

    counted: int = 0
    plain: int = 0
    """Operations of `node.loss(...).backward()` on the same batches."""
    charged: float = 0.0
    """The same, multiplied by each step's cost."""


class LoopObserver:
    """Record of what the nodes of a short simulation do. It serves one run, in a process that ends afterwards."""

    def __init__(self, run: RunSpec, objective: Objective) -> None:
        self._run = run
        self._modules = Modules(objective)
        self._model = self._modules.build(objective.initial)
        self.calls: Counter[str] = Counter()
        self.num_rounds = 0
        self.num_groups = 0
        """Parameter groups of the latest result of `build_optimiser`."""
        self._work: dict[str, _Work] = defaultdict(_Work)
        """By the location of the call."""
        self._latest: dict[Isolation | None, _Work] = {}
        self._workers: set[Isolation | None] = set()
        self._plain: _Work | None = None
        self.counter = OperationCounter(self._add_operations)
        self.built: WeakSet[torch.optim.Optimizer] = WeakSet()
        """The results of `build_optimiser`."""
        register_optimizer_step_post_hook(self._add_update)

    @property
    def has_finished_step(self) -> bool:
        """Whether a worker has moved on from its first batch."""
        return self.calls["batch"] > len(self._run.network.workers) or self.num_rounds > 0

    def make_node(self, *arguments: Any) -> NodeImpl:
        """Return a node that reports to this observer."""
        node = _ObservedNode(*arguments)
        node.observer = self
        if node.role == "worker":
            self._workers.add(node.isolation)
        return node

    def _add_operations(self, count: int) -> None:
        if self._plain is not None:
            self._plain.counted += count
        elif work := self._latest.get(Isolation.active):
            work.counted += count
        elif Isolation.active in self._workers:
            self.calls["operation without a batch"] += 1

    def _add_update(self, optimiser: torch.optim.Optimizer, *_: object) -> None:
        place = "worker" if Isolation.active in self._workers else "server"
        self.calls[f"{'built' if optimiser in self.built else 'own'} step on a {place}"] += 1

    def pause(self) -> None:
        """Ignore the running node's operations until its next batch, since the vector API charges for its own."""
        self._latest.pop(Isolation.active, None)

    def add_step(self, location: str, batch: Any, cost: float) -> None:
        """Note that the running node has received a batch."""
        self.calls["batch"] += 1
        work = self._latest[Isolation.active] = self._work[location]
        self._plain = plain = _Work()
        with suspend_modes(), keep_global_rngs(), suppress(Exception):  # the loop need not use the workload's loss
            self._modules.compute_loss(self._model, copy.deepcopy(batch), 0).backward()
        self._plain = None
        work.plain += plain.counted
        work.charged += cost * plain.counted

    def list_problems(self) -> list[str]:
        """Return a message for each reason why the loop would not compete on equal terms."""
        problems = []
        for location, work in self._work.items():
            if 0 < work.charged < MIN_SHARE * work.counted:
                ratio = f"{work.counted / work.plain:.2f}"
                problem = f"a step takes {ratio} times the operations of node.loss(...).backward()"
                fix = f"write node.batches(..., cost={ratio})"
                problems.append(f"{location}, {problem}, but has a cost of {work.charged / work.plain:.3g}; {fix}")
        if self.has_finished_step:
            problems += [f"{self._run.algorithm.label}: {problem}" for problem in self._list_ignored()]
        return problems

    def _list_ignored(self) -> list[str]:
        workload, calls = self._run.workload, self.calls
        problems = []
        if calls["vectors"]:
            return []
        if not calls["batch"]:
            problem = "the workers run their models on other data than their share, and in no virtual time"
            fix = 'write "async for batch in node.batches(steps)" instead of iterating over your loader'
            return [f"{problem}; {fix}"] if calls["operation without a batch"] else []
        if not calls["loss"] and (keys := _list_loss_keys(workload)):
            fix = "call node.loss(model, batch), and add your own terms to it"
            problems.append(f"the loop has its own loss, so it ignores {join_names(keys)}; {fix}")
        build = "use node.build_optimiser(model)"
        if self._uses_built_optimiser():
            num_updates = calls["own rate"] // max(1, self.num_groups)
        else:
            if keys := self._omit_own(_list_optimiser_keys(workload)):
                fix = f"{build}, or {_format_removal(keys)}"
                problems.append(f"the loop has its own optimiser, so it ignores {join_names(keys)}; {fix}")
            if not calls["lr"] and "lr" not in self._run.algorithm.hyper:
                fix = f"{build}, or pass node.lr to your own"
                return [*problems, f"the loop never reads node.lr, so it ignores lr; {fix}"]
            num_updates = calls["own step on a worker"] or self.num_rounds * len(self._run.network.workers)
        keys = self._omit_own(_list_schedule_keys(workload))
        if keys and num_updates and 2 * calls["lr"] <= min(num_updates, calls["batch"]):
            fix = f"leave the rate to node.build_optimiser, read node.lr for each step, or {_format_removal(keys)}"
            problems.append(f"the loop sets its own rate, so it ignores {join_names(keys)}; {fix}")
        return problems

    def _uses_built_optimiser(self) -> bool:
        """Return whether the workload's optimiser trains. A server's counts only if workers have none of their own."""
        calls = self.calls
        if calls["built step on a worker"] or calls["vector optimiser"]:
            return True
        if calls["own step on a worker"]:
            return False
        return bool(calls["built step on a server"] or (self.num_groups and not self.num_rounds))  # none is due yet

    def _omit_own(self, keys: list[str]) -> list[str]:
        """Omit the keys for which the algorithm has a hyperparameter of the same name."""
        return [key for key in keys if key not in self._run.algorithm.hyper]


class _ObservedNode(NodeImpl):
    observer: LoopObserver

    @property
    def lr(self) -> float:
        self.observer.calls["lr"] += 1
        return super().lr

    def build_optimiser(self, model: Any) -> torch.optim.Optimizer:
        optimiser = super().build_optimiser(model)
        self.observer.built.add(optimiser)
        self.observer.num_groups = len(optimiser.param_groups)
        return optimiser

    def _on_own_rate(self) -> None:
        self.observer.calls["own rate"] += 1

    def optimiser(self) -> Optimiser:
        self.observer.calls["vector optimiser"] += 1
        return super().optimiser()

    def loss(self, model: torch.nn.Module, batch: Any) -> torch.Tensor:
        self.observer.calls["loss"] += 1
        return super().loss(model, batch)

    async def _compute(self, *arguments: Any, **options: Any) -> tuple[Vector, float]:
        self.observer.calls["vectors"] += 1
        self.observer.pause()
        return await super()._compute(*arguments, **options)

    def batches(self, steps: int, *, batch: int | None = None, cost: float = 1.0) -> AsyncIterator[Any]:
        caller = sys._getframe(1)
        file, line = caller.f_code.co_filename, caller.f_lineno
        location = f'{Path(file).name}:{line}: in "{linecache.getline(file, line).strip()}"'
        batches: Any = super().batches(steps, batch=batch, cost=cost)
        take_step = batches.take_step

        async def observe_step() -> Any:
            result = await take_step()
            self.observer.add_step(location, result, cost)
            return result

        batches.take_step = observe_step
        return batches  # type: ignore[no-any-return]


def _list_loss_keys(workload: Workload) -> list[str]:
    plain = Workload(workload.data, workload.model, workload.batch_size, workload.lr)
    return [key for key in ("loss", "training_step", "ignore_index") if getattr(workload, key) != getattr(plain, key)]


def _list_optimiser_keys(workload: Workload) -> list[str]:
    if workload.optimiser != "sgd":  # an entry with another optimiser also loses this one's settings
        settings = {"optimizer": True}
    else:
        settings = {"optimizer_options": bool(workload.optimiser_options), "momentum": workload.momentum > 0}
    has_decay = workload.weight_decay > 0 and workload.optimiser != OWN_OPTIMISER
    settings |= {"weight_decay": has_decay, "clip": workload.clip is not None}
    return [key for key, is_set in settings.items() if is_set]


def _list_schedule_keys(workload: Workload) -> list[str]:
    settings = {
        "lr_warm_up": workload.lr_warm_up or workload.lr_warm_up_fraction,
        "lr_drops": workload.lr_drops or workload.lr_drop_fractions,
        "lr_cosine": workload.lr_cosine or workload.lr_cosine_fraction,
        "optimizer": workload.traits.has_scheduler,
    }
    return [key for key, value in settings.items() if value]


def _format_removal(keys: list[str]) -> str:
    special = {"optimizer": "optimizer: sgd", "momentum": "sgd_momentum: 0"}
    return f'write "{", ".join(special.get(key, f"{key}: null") for key in keys)}" in its entry'
