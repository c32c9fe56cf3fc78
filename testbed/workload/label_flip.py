"""Label flipping, the data poisoning attack that `workload.flip_labels` selects."""

from typing import Any

import numpy as np

from testbed.workload.datasets.base import DatasetInfo, Encoding
from testbed.workload.datasets.batches import replace_target


def can_flip(target: Any) -> bool:
    """Return whether the target of a batch is an array or a tensor."""
    return isinstance(target, np.ndarray) or hasattr(target, "new_tensor")


def flip_labels(inputs: Any, target: Any, info: DatasetInfo, ignore_index: int) -> tuple[Any, Any]:
    """Return a batch in which class y of C is C - 1 - y, a binary label y is 1 - y and a regression target y is -y.

    Ignored labels are kept. Inputs that contain the target, for a model that computes its own loss, are updated too.
    """
    labels = np.asarray(target)
    labels = labels if labels.dtype.kind == "f" else labels.astype(np.int64)
    first = {Encoding.SIGNED: -1, Encoding.FROM_ONE: 1}.get(info.encoding, 0)
    last = 1 if info.multi_label else max(info.num_classes - 1, 0)
    if info.class_axis and labels.ndim > 1:
        labels = np.flip(labels, info.class_axis).copy()
    elif last and info.task != "regression":
        is_class = (labels >= first) & (labels <= last) & (labels != ignore_index)
        labels = np.where(is_class, first + last - labels, labels)
    else:
        labels = -labels
    flipped = labels if isinstance(target, np.ndarray) else target.new_tensor(labels)
    return replace_target(inputs, target, flipped), flipped
