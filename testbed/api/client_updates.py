"""Transformations of a worker's update before it is sent: local differential privacy, momentum and attacks.

An update is a gradient, or the change of the model in a round of local steps.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from importlib.util import find_spec
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from testbed.api.datatypes import Vector
from testbed.api.node import Node
from testbed.api.options import Options, Requirement, RunSettings

LOCAL_NOISE, SERVER_NOISE = "dp_noise", "dp_server_noise"
"""Names of the notes from which epsilon is computed: one per noisy use of an update of `peer`, with the multiplier."""
NO_ACCOUNTANT = "epsilon will not be reported without an accountant; run pip install opacus"


def clip_and_add_noise(update: Vector, max_norm: float, noise_multiplier: float, rng: np.random.Generator) -> Vector:
    """Apply the Gaussian mechanism: u min(1, S / |u|) + N(0, (z S)^2 I).

    Args:
        update: Vector u; not modified.
        max_norm: Clipping threshold S for the L2 norm.
        noise_multiplier: Ratio z of the standard deviation of the noise to S.
        rng: Source of the noise, usually `node.rng`.

    Returns:
        The clipped and perturbed vector.
    """
    norm = float(np.sqrt(np.square(update, dtype=np.float64).sum()))
    clipped = update * np.float32(max_norm / max(norm, max_norm))
    if noise_multiplier:
        clipped += np.float32(noise_multiplier * max_norm) * rng.standard_normal(len(update), np.float32)
    return clipped


@dataclass(frozen=True, kw_only=True)
class PrivacyOptions(Options):
    """Hyperparameters of differential privacy."""

    dp_clip: Annotated[float, Gt(0), Le(1_000_000)] | None = None
    """S: L2 norm to which each worker clips its update, for differential privacy."""
    dp_noise: Annotated[float, Ge(0), Le(1_000_000)] = 0.0
    """z: noise multiplier; each worker adds Gaussian noise with standard deviation z S to its clipped update."""
    dp_delta: Annotated[float, Gt(0), Lt(1)] = 1e-5
    """delta at which the cumulative epsilon is reported."""

    def _iter_requirements(self) -> Iterator[Requirement]:
        yield from super()._iter_requirements()
        yield self.dp_clip, 'a threshold such as "dp_clip: 1"', ["dp_noise", "dp_delta"]

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        """Warn if there is noise but no accountant."""
        yield from super().iter_warnings(run)
        if (self.dp_noise or getattr(self, SERVER_NOISE, 0)) and find_spec("opacus") is None:
            yield NO_ACCOUNTANT


@dataclass(frozen=True, kw_only=True)
class WorkerMomentumOptions(Options):
    """Hyperparameters of worker momentum (El Mhamdi, Guerraoui, Rouault 2020, arXiv:2003.00010)."""

    worker_momentum: Annotated[float, Ge(0), Lt(1)] = 0.0
    """mu: each worker sends m = mu m + u instead of its update u, which gives robust rules a less noisy input."""


@dataclass(frozen=True, kw_only=True)
class AttackOptions(Options):
    """Hyperparameters of Byzantine workers."""

    faulty: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Number of Byzantine workers, which are the last in rank order."""
    attack: Literal["sign_flip", "noise", "label_flip"] = "sign_flip"
    """What faulty workers send: the negated update, or Gaussian noise. For `label_flip`, set `workload.flip_labels`."""
    attack_scale: Annotated[float, Gt(0), Le(1_000_000)] = 1.0
    """Factor of the negated update, or standard deviation of the noise."""

    def __post_init__(self) -> None:
        if self.attack == "label_flip":
            hint = f'replace attack and faulty by "flip_labels: {self.faulty or 1}" in the workload section'
            raise ValueError(f"label flipping changes the data, not the update; {hint}")
        super().__post_init__()

    def _iter_requirements(self) -> Iterator[Requirement]:
        yield from super()._iter_requirements()
        yield self.faulty, 'faulty workers, such as "faulty: 1"', ["attack", "attack_scale"]

    def check(self, run: RunSettings) -> None:
        """Reject experiments without an honest worker."""
        super().check(run)
        if self.faulty >= run.num_workers:
            raise ValueError(f"faulty must be less than the number of workers, {run.num_workers}; lower it")

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        """Warn if two attacks apply to the same workers."""
        yield from super().iter_warnings(run)
        if self.faulty and run.flip_labels:
            yield "faulty and workload.flip_labels both select the last workers, so these apply both attacks"


class UpdateTransform:
    """A worker's update pipeline: clipping and noise, then momentum, then the attack if the worker is faulty.

    Args:
        node: The worker.
        hyper: Hyperparameters. `PrivacyOptions`, `WorkerMomentumOptions` and `AttackOptions` apply if it has them.
    """

    def __init__(self, node: Node, hyper: object) -> None:
        self._node, self._rng = node, node.rng
        self._privacy, self._attack = PrivacyOptions.of(hyper), AttackOptions.of(hyper)
        self._momentum, self._velocity = WorkerMomentumOptions.of(hyper).worker_momentum, np.zeros(1, np.float32)
        self._is_faulty = node.rank >= len(node.workers) - self._attack.faulty

    def apply(self, vector: Vector, origin: Vector | None = None) -> Vector:
        """Transform the next update.

        Args:
            vector: A gradient or, with `origin`, a locally trained model.
            origin: Model at the start of the round. The update is `vector - origin`.

        Returns:
            The gradient or model to send, which is `vector` itself if no option applies.
        """
        if not (self._privacy.dp_clip or self._momentum or self._is_faulty):
            return vector
        if not np.isfinite(vector).all():  # it would stay in the momentum forever
            return vector
        update = vector if origin is None else vector - origin
        if self._privacy.dp_clip:
            update = clip_and_add_noise(update, self._privacy.dp_clip, self._privacy.dp_noise, self._rng)
        if self._privacy.dp_noise:
            self._node.log(LOCAL_NOISE, self._privacy.dp_noise, self._node.name)
        if self._momentum:
            self._velocity = np.float32(self._momentum) * self._velocity + update
            update = self._velocity.copy()
        if self._is_faulty:
            is_noise = self._attack.attack == "noise"
            direction = self._rng.standard_normal(len(update), np.float32) if is_noise else -update
            update = np.float32(self._attack.attack_scale) * direction
        return update if origin is None else origin + update
