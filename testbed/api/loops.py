"""The calls with which an algorithm trains a PyTorch module in its own loop."""

from collections.abc import AsyncIterator, Iterable
from typing import Any, Protocol

lazy import torch


class Loops(Protocol):
    """The part of `Node` that an algorithm with `uses_torch = True` can use."""

    def build_model(self) -> torch.nn.Module:
        """Return a new instance of the workload's model, with the initial weights, in training mode and on its device.

        After a server has restarted, the weights are those of its last `snapshot`.
        """

    def build_optimiser(self, model: torch.nn.Module | Iterable[torch.nn.Parameter]) -> torch.optim.Optimizer:
        """Return a new instance of the workload's optimiser. Each `step` applies the clipping and the schedule.

        If you change the `lr` of a parameter group, the schedule no longer sets it. Derive it from `node.lr` then.

        Args:
            model: The module or the parameters to update.
        """

    def batches(self, steps: int, *, batch: int | None = None, cost: float = 1.0) -> AsyncIterator[Any]:
        """Iterate over this worker's next mini-batches, with `async for`. Each arrives when its step's time has passed.

        A batch has the form that your `DataLoader` would give it. For arrays and tables, it is `(inputs, labels)`.

        Args:
            steps: Number of mini-batches.
            batch: Batch size; defaults to `batch_size`. The step time scales with it.
            cost: Time of each step, relative to one forward and one backward pass. A further forward pass adds 1/3.
        """

    def loss(self, model: torch.nn.Module, batch: Any) -> torch.Tensor:
        """Run a model on a batch, and return the workload's mean loss.

        Args:
            model: A result of `build_model`, or a copy of one.
            batch: A batch in the form that `batches` gives.
        """

    def get_trained_state(self, model: torch.nn.Module) -> dict[str, torch.Tensor]:
        """Return the entries of a model's `state_dict` that training changes. Load them with `strict=False`.

        They omit frozen parameters, constant buffers, and further names of a tied weight. Like those of `state_dict`,
        the tensors share their memory with the model.

        Args:
            model: A result of `build_model`, or a copy of one.
        """
