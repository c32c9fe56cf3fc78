"""Regression targets in their own units, which a built-in model learns in standardised form."""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from testbed.api import Tensor
from testbed.spec.run import Workload
from testbed.spec.user_code import is_user_code
from testbed.workload.datasets.base import Array, Dataset, DatasetInfo

MAX_SCALE = 5.0
"""Root mean square of a target above which usual learning rates fail. It is lower than that of the features, because
the weights of both layers of an MLP grow to reach the target."""
MIN_SPREAD = 0.05
"""Standard deviation of a target below which the outputs of an untrained model drown it."""


@dataclass(frozen=True)
class TargetScale:
    """The mean and the standard deviation of each target in the training data of all workers."""

    mean: Array
    std: Array

    def standardise(self, targets: Array) -> Array:
        """Return a batch of targets as the model learns them."""
        return np.asarray((targets - self.mean) / self.std, np.float32)

    def convert_models(self, models: Array, tensors: Sequence[Tensor]) -> Array:
        """Return copies of one or more models that predict in the targets' units. Their last layer must be linear."""
        weight, bias = tensors[-2:]
        converted = np.array(models)
        converted[..., weight.start : weight.stop] *= np.repeat(self.std, weight.shape[1])
        converted[..., bias.start :] = converted[..., bias.start :] * self.std.ravel() + self.mean.ravel()
        return converted


def find_target_scale(workload: Workload, info: DatasetInfo, data: Dataset) -> TargetScale | None:
    """Return the scale of the user's targets if they are standardised. The user's own code may expect their units."""
    has_own_training = is_user_code(workload.model) or workload.checkpoint or workload.training_step
    if has_own_training or workload.loss not in ("", "mse", "mae") or workload.normalise is False:
        return None
    has_classes = info.num_classes or info.encoding or info.binary_labels
    if has_classes or info.lazy or not is_user_code(workload.data):
        return None
    mean = np.asarray(data.train_labels.mean(axis=0, dtype=np.float64))
    std = np.asarray(data.train_labels.std(axis=0, dtype=np.float64))
    if (np.hypot(mean, std) <= MAX_SCALE).all() and (std >= MIN_SPREAD).all():
        return None
    return TargetScale(mean, np.where(std > 0, std, 1.0))
