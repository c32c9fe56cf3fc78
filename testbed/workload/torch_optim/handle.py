"""A node's PyTorch optimiser. It holds only the state, so the process of the node need not import PyTorch."""

from collections.abc import Callable, Sequence
from typing import Any, Protocol

import numpy as np

from testbed.api import ComputeError, Tensor, Vector
from testbed.spec.run import Workload
from testbed.workload.optimiser import Optimiser, StepCallback, view_as_vector


class LiveState(Protocol):
    """The optimisers themselves, in a process that has the model."""

    def pack(self, memory: Vector | None = None) -> Vector:
        """Return the state as a vector, which is the start of `memory` if that is given."""


type State = Vector | LiveState
"""The state of the optimisers. An empty vector stands for new ones."""
type Update = Callable[[State, Vector, Vector, float, int], State]
"""Function of a state, a model, a gradient, a rate and the samples of all workers. It takes a step in place."""


class TorchOptimiser(Optimiser):
    """Implementation of `testbed.api.Optimiser` whose steps another object takes."""

    accepts_parts = False

    def __init__(
        self, workload: Workload, state: Vector | None = None, steps: int = 0, tensors: Sequence[Tensor] = (),
        on_step: StepCallback | None = None,
    ) -> None:  # fmt: skip
        """Create an optimiser. `state` is an array for `store_state`, whose content counts after the first step."""
        super().__init__(workload, None, steps, tensors, on_step)
        self._size = tensors[-1].stop
        self._memory = state
        self.state: State = np.empty(0, np.float32)
        if state is not None and steps:
            self.state = state[1 : 1 + state[:1].view(np.uint32)[0]]
        self._take_step: Update | None = None
        self._count_samples: Callable[[], int] = int

    def connect(self, update: Update, count_samples: Callable[[], int]) -> None:
        """Set the function that takes a step, and the one that returns its position in the schedule."""
        self._take_step = update
        self._count_samples = count_samples

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "state": self._pack(), "_take_step": None, "_count_samples": int}

    def _pack(self) -> Vector:
        return self.state.copy() if isinstance(self.state, np.ndarray) else self.state.pack()

    def store_state(self) -> None:
        if self._memory is not None and not isinstance(self.state, np.ndarray):
            self._memory[:1].view(np.uint32)[0] = len(self.state.pack(self._memory[1:]))

    def copy(self) -> TorchOptimiser:
        other = object.__new__(TorchOptimiser)
        vars(other).update(vars(self), state=self._pack(), _memory=None)
        return other

    def get_state(self) -> tuple[Vector, int]:
        if self._workload.traits.is_stateless:
            return np.empty(0, np.float32), self.steps
        state = self._pack()
        if len(state) and state[-1] < 127.5:  # the top bit of the last byte; see `packing`
            problem = "get_state needs momentum or Adam's moments, but this optimiser has another state"
            loop = "set uses_torch = True, and read node.build_optimiser(model).state by name"
            raise ComputeError(f"{problem}; to copy it, call pack_state; to change it, {loop}")
        return state, self.steps

    def pack_state(self) -> tuple[Vector, int]:
        return self._pack(), self.steps

    def set_state(self, buffers: Vector, steps: int) -> None:
        self.state = np.array(buffers, np.float32)
        self.steps = steps

    def step(self, model: Vector, gradient: Vector, lr: float, *, raw: bool = False, is_all_used: bool = False) -> None:
        model, gradient = view_as_vector(model), view_as_vector(gradient)
        if len(model) != self._size or len(gradient) != self._size:
            problem = f"a PyTorch optimiser updates whole models of {self._size:,} values, but got {len(model):,}"
            raise ValueError(f"{problem}; pass the whole model, or give this algorithm a built-in optimiser")
        assert self._take_step is not None
        samples = self._count_samples()
        if self._on_step is not None:
            self._on_step(model, gradient, self.steps, lr)
        if raw:
            gradient = self.clip(gradient)
        self.state = self._take_step(self.state, model, gradient, float(lr), samples)
        self.steps += 1


def make_optimiser(
    workload: Workload, tensors: Sequence[Tensor], state: Vector | None = None, steps: int = 0,
    on_step: StepCallback | None = None,
) -> Optimiser:  # fmt: skip
    """Return an optimiser of the workload's kind; see `Optimiser` for the arguments."""
    cls = TorchOptimiser if workload.has_torch_optimiser else Optimiser
    return cls(workload, state, steps, tensors, on_step)
