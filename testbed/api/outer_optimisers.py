"""How a shared model follows what rounds of local steps have changed: the outer optimisers of DiLoCo and its kin.

A change D is the model that a worker began a round with, minus the one that it ended with. So it is used like a
gradient.
"""

from __future__ import annotations

import numpy as np

from testbed.api.datatypes import Vector


def outer_step(
    model: Vector, velocity: Vector, change: Vector, lr: float, momentum: float, *, nesterov: bool = True
) -> tuple[Vector, Vector]:
    """Return model and velocity after a step of SGD with momentum; without `nesterov` it follows the velocity alone.

    v = m v + D;  x = x - e (D + m v), where the change D is the model before a round minus the one after it.
    """
    e, m = np.float32(lr), np.float32(momentum)
    velocity = m * velocity + change
    return model - e * (change + m * velocity if nesterov else velocity), velocity


class DelayedNesterov:
    """Steps along changes that arrive one by one, in which only every n-th renews the momentum (Liu et al. 2024).

    x = x - e D / n;  after every n-th D:  v = m v + the mean of the last n;  x = x - e m v

    So n changes that began with the same model move it as far as one `outer_step` along their mean.
    """

    def __init__(self, lr: float, momentum: float, every: int) -> None:
        """`lr` is e, `momentum` m, `every` n."""
        self._lr, self._momentum, self._every = np.float32(lr), np.float32(momentum), every
        self._velocity = self._sum = np.zeros(1, np.float32)
        self._count = 0

    def step(self, model: Vector, change: Vector) -> None:
        """Update `model` in place; the change is the model before a round minus the one after it."""
        share = change / np.float32(self._every)
        self._sum, self._count = self._sum + share, self._count + 1
        model -= self._lr * share
        if self._count == self._every:
            self._velocity = self._momentum * self._velocity + self._sum
            model -= self._lr * self._momentum * self._velocity
            self._sum, self._count = np.zeros(1, np.float32), 0
