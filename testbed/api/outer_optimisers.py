"""Outer optimisers for DiLoCo and its variants.

The pseudo-gradient D is the model before a round of local steps minus the model after it.
"""

import numpy as np

from testbed.api.datatypes import Vector


def outer_step(
    model: Vector, velocity: Vector, change: Vector, lr: float, momentum: float, *, nesterov: bool = True
) -> tuple[Vector, Vector]:
    """Take an outer SGD step with momentum: v = m v + D;  x = x - eta (D + m v).

    Args:
        model: Global model x.
        velocity: Momentum buffer v.
        change: Pseudo-gradient D, the model before the round minus the model after it.
        lr: Outer learning rate eta.
        momentum: Momentum factor m.
        nesterov: Whether to use Nesterov momentum. If false, the update is x = x - eta v.

    Returns:
        The new model and momentum buffer. The arguments are not modified.
    """
    eta, m = np.float32(lr), np.float32(momentum)
    velocity = m * velocity + change
    return model - eta * (change + m * velocity if nesterov else velocity), velocity


class DelayedNesterov:
    """Delayed Nesterov optimiser for asynchronous pseudo-gradients (Liu et al. 2024).

        x = x - eta D / n;  after every n-th D:  v = m v + mean of the last n;  x = x - eta m v

    Applying n pseudo-gradients computed from the same model equals one `outer_step` with their mean.

    Args:
        lr: Outer learning rate eta.
        momentum: Momentum factor m.
        every: Number n of pseudo-gradients per momentum update.
    """

    def __init__(self, lr: float, momentum: float, every: int) -> None:
        self._lr, self._momentum, self._period = np.float32(lr), np.float32(momentum), every
        self._velocity = self._sum = np.zeros(1, np.float32)
        self._count = 0

    def step(self, model: Vector, change: Vector) -> None:
        """Apply one pseudo-gradient.

        Args:
            model: Global model, updated in place.
            change: Pseudo-gradient, the model before the round minus the model after it.
        """
        update = change / np.float32(self._period)
        self._sum, self._count = self._sum + update, self._count + 1
        model -= self._lr * update
        if self._count == self._period:
            self._velocity = self._momentum * self._velocity + self._sum
            model -= self._lr * self._momentum * self._velocity
            self._sum, self._count = np.zeros(1, np.float32), 0
