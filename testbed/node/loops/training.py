"""Implementation of `testbed.api.Loops`. The node of any other algorithm imports no PyTorch."""

import math
import operator
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from contextlib import AbstractContextManager, nullcontext
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

lazy import torch

from testbed.api import ComputeError, Vector
from testbed.api.tensors import is_vector
from testbed.node.messaging.stages import StagesMixin
from testbed.spec.rng import RngStream, make_rng
from testbed.workload.seeding import get_step_seed, set_global_seed
lazy from testbed.node.loops.isolation import Isolation, suspend_modes
lazy from testbed.workload.loops.modules import Modules
lazy from testbed.workload.loops.optimiser import build_optimiser


class LoopsMixin(StagesMixin):
    """Mixin that lets an algorithm train a module in its own loop."""

    rank: int
    has_lr_schedule: bool
    isolation: Isolation | None = None
    _initial: Vector

    if TYPE_CHECKING:  # implemented by the node

        def _check_job(self, model: Vector, steps: int, size: int) -> None: ...

        def _draw_batches(self, steps: int, size: int, single_epoch: bool) -> int: ...

        def _locate_step(self) -> int: ...

    def _init_loops(self) -> None:
        if self._run.algorithm.traits.uses_torch:
            rng = make_rng(self._run.seed, RngStream.LOOP, self.indices[self.name])
            self.isolation = Isolation(int(rng.integers(2**32)))

    @cached_property
    def _modules(self) -> Modules:
        if self.isolation is None or self._backend.objective is None:
            raise ComputeError('to train PyTorch modules, add "uses_torch = True" to the class of the algorithm')
        return Modules(self._backend.objective)

    def _isolate[**P, T](self, callback: Callable[P, T]) -> Callable[P, T]:
        """Return an algorithm's callback, which runs outside its tasks, with the node's random generators."""
        return callback if self.isolation is None else partial(self.isolation.call, callback)

    def _use_default_modes(self) -> AbstractContextManager[object]:
        """Keep the algorithm's `no_grad` or `autocast` from a job that the simulator runs in its process."""
        return nullcontext() if self.isolation is None else suspend_modes()

    def _get_first_model(self) -> Any:
        return super()._get_first_model() if self.isolation is None else self.get_trained_state(self.build_model())

    def build_model(self) -> torch.nn.Module:
        modules = self._modules
        with self._use_default_modes():
            return modules.build(self._initial)

    def build_optimiser(self, model: torch.nn.Module | Iterable[torch.nn.Parameter]) -> torch.optim.Optimizer:
        objective = self._modules.objective
        return build_optimiser(objective, model, lambda: (self._lr.value, self._locate_step()), self._on_own_rate)

    def _on_own_rate(self) -> None:
        """Note that a step of a built optimiser does not follow the schedule. The short test observes this."""

    def loss(self, model: torch.nn.Module, batch: Any) -> torch.Tensor:
        return self._modules.compute_loss(model, batch, self._locate_step())

    def get_trained_state(self, model: torch.nn.Module) -> dict[str, torch.Tensor]:
        return self._modules.get_trained_state(model)

    def batches(self, steps: int, *, batch: int | None = None, cost: float = 1.0) -> AsyncIterator[Any]:
        modules = self._modules
        steps = operator.index(steps)
        size = self.batch_size if batch is None else batch
        self._check_job(self._backend.initial, steps, size)
        if not 0 < cost < math.inf:
            raise ComputeError(f"the cost of a step must be finite and positive, got {cost}")
        return _Batches(partial(self._take_step, modules, size, cost), steps)

    async def _take_step(self, modules: Modules, size: int, cost: float) -> Any:
        """Spend the time of a step before its batch is returned, so that no result can leave the node too early."""
        assert self.isolation is not None
        async with self._compute_lock:
            computation = self._lr.start_computation()
            offset = self._draw_batches(1, size, single_epoch=False)
            if self.sample_limit.start_job(size):
                self.on_end()
            if self.has_lr_schedule:
                self.round_plan.place(1, size)
            seed = get_step_seed(self._run.seed, self.rank, offset)
            self.isolation.seed_after_wait(seed)
            await self._spend(cost, size)
            self._backend.add_samples_of(self.rank, size)
            self._lr.finish_computation(computation, size, is_gradient=True)
            if self.sample_limit.finish_job():
                self.on_end()
        set_global_seed(seed)  # as in a built-in step, so that transforms and dropout draw the same numbers
        return modules.read_batch(self.rank, offset, size)

    def _to_submitted(self, model: Any) -> Vector:
        """Return the vector that is evaluated for a model of any kind."""
        if self.isolation is None or is_vector(model):
            self.snapshots.check_model(model)
        return model if self.isolation is None else self._modules.to_vector(model)

    def _to_submitted_average(self, average: Any) -> Any:
        """Apply `_to_submitted` to the argument `average` of `snapshot`."""
        if average is None or self.isolation is None:
            return average
        if not isinstance(average, Mapping) or average.keys() & self._modules.initial_state.keys():
            return self._to_submitted(average)
        pairs = {worker: item if isinstance(item, tuple) else (item, 1.0) for worker, item in average.items()}
        return {worker: (self._to_submitted(model), weight) for worker, (model, weight) in pairs.items()}


class _Batches:
    """An asynchronous iterator. Unlike a generator, it needs no clean-up after `break` or a crash."""

    def __init__(self, take_step: Callable[[], Awaitable[Any]], steps: int) -> None:
        self.take_step = take_step
        self._remaining = steps

    def __aiter__(self) -> _Batches:
        return self

    async def __anext__(self) -> Any:
        if not self._remaining:
            raise StopAsyncIteration
        self._remaining -= 1
        return await self.take_step()

    def __iter__(self) -> Any:
        raise ComputeError('each batch takes virtual time; write "async for batch in node.batches(steps)"')
