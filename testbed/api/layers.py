"""Interface for algorithms that cut a model into stages.

The trained model is never cut. One node computes ordinary gradients with `untimed_gradient`, which gives the same
result. The stages spend the time with `compute`, and exchange messages of the right size with `post_bytes`.
"""

from collections.abc import Awaitable, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any, Protocol

from annotated_types import Ge, Gt, Le, Lt

from testbed.api.datatypes import Gradient, Layer, Vector
from testbed.api.options import Options, RunSettings


class Stages(Protocol):
    """The part of `Node` that separates the time and traffic of a step from its arithmetic."""

    @property
    def layers(self) -> Sequence[Layer]:
        """Layers of the named payload model, or else of the trained model, in the order of the forward pass.

        A model without usable cuts is a single layer. A payload in bytes scales only `Layer.parameter_bytes`.
        """

    async def compute(self, fraction: float, *, batch_size: float | None = None) -> None:
        """Spend part of a step, which is slowed, serialised and recorded like `gradient` but computes nothing.

        Nodes other than workers have a slowdown of 1 and never straggle.

        Args:
            fraction: Fraction of the forward and backward pass of the whole model.
            batch_size: Number of samples; defaults to `batch_size`.

        Raises:
            ValueError: If an argument is negative or not finite.
        """

    async def untimed_gradient(self, model: Vector, worker: str, *, raw: bool = False) -> Gradient:
        """Compute the gradient of a worker's next mini-batch, on any node and in no modelled time.

        Each node keeps its own position in a worker's data, so only one node should read it.

        Args:
            model: Parameters at which to evaluate the gradient.
            worker: Worker whose data is read.
            raw: Whether to skip the workload's clipping and L2 penalty.

        Returns:
            The mean gradient and mean loss.

        Raises:
            ComputeError: If the model has the wrong shape, or there is no such worker.
            DivergenceError: If the loss is not finite.
        """

    def post_bytes(
        self, peer: str, tag: str, size: float, *, version: int = 0, meta: dict[str, Any] | None = None
    ) -> Awaitable[None]:
        """Like `post`, but send a message of a given size, whose vector is empty.

        Args:
            peer: Destination node.
            tag: Message tag.
            size: Size in bytes, before `workload.scale` is applied.
            version: Algorithm-defined counter, such as the round.
            meta: JSON-serialisable metadata.

        Returns:
            A task that finishes when `send` would return.

        Raises:
            PeerLostError: If the peer does not exist.
            ValueError: If the size is negative or not finite.
        """


@dataclass(frozen=True, kw_only=True)
class LayerOptions(Options):
    """Base class for the hyperparameters of an algorithm that cuts the model."""

    layers: Annotated[int, Ge(1), Le(1000)] | None = None
    """Number of equal layers that replace the model's own; requires `activation_bytes`."""
    activation_bytes: Annotated[int, Ge(1), Le(50_000_000)] | None = None
    """Output size of each of those layers, in bytes per sample."""
    backward_fraction: Annotated[float, Gt(0), Lt(1)] = 2 / 3
    """Fraction of a step that the backward pass takes; about 0.75 if it recomputes the activations."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if (self.layers is None) != (self.activation_bytes is None):
            raise ValueError("layers and activation_bytes describe the model together; set both or neither")

    def check(self, run: RunSettings) -> None:
        """Reject experiments whose layers are unknown."""
        super().check(run)
        self.count_layers(run)

    def count_layers(self, run: RunSettings) -> int:
        """Return the number of layers in an experiment.

        Args:
            run: Settings of the experiment.

        Raises:
            ValueError: If the layers are unknown.
        """
        return self.layers or run.count_layers()

    def get_layers(self, node: Stages) -> Sequence[Layer]:
        """Return the model's layers, or the equal layers that replace them.

        Args:
            node: Any node.
        """
        if self.layers is None or self.activation_bytes is None:
            return self._discount_frozen(node.layers)
        size = sum(layer.parameter_bytes for layer in node.layers)
        return [Layer(1 / self.layers, round(size / self.layers), self.activation_bytes)] * self.layers

    def divide_compute(self, stage: Sequence[Layer]) -> tuple[float, float]:
        """Return the fractions of a step that the forward and the backward pass of a stage take.

        Args:
            stage: Consecutive layers from `get_layers`.
        """
        frozen = sum(layer.compute for layer in stage if layer.is_frozen)
        trained = sum(layer.compute for layer in stage if not layer.is_frozen)
        return frozen + (1 - self.backward_fraction) * trained, self.backward_fraction * trained

    def _discount_frozen(self, layers: Sequence[Layer]) -> Sequence[Layer]:
        """Renormalise the compute fractions, since frozen layers have no backward pass."""
        if not layers[0].is_frozen:
            return layers
        times = [layer.compute * (1 - self.backward_fraction * layer.is_frozen) for layer in layers]
        return [replace(layer, compute=time / sum(times)) for layer, time in zip(layers, times, strict=True)]
