"""Inference of the prediction task from the labels of a custom dataset."""

from __future__ import annotations

from typing import Any

import numpy as np

from testbed.spec.run import IGNORE_INDEX
from testbed.workload.datasets.base import Array

VOID_LABELS = (IGNORE_INDEX, -1, 255)
"""Conventional labels of samples, tokens or pixels that belong to no class."""


def describe_labels(values: Array, shape: tuple[int, ...], *, per_token: bool = False) -> dict[str, Any]:
    """Return the `Metadata` fields that follow from the labels.

    Args:
        values: The label values that occur, in any shape.
        shape: Shape of one sample's label.
        per_token: Whether a vector of labels belongs to the tokens of a sequence.
    """
    distinct = np.unique(values)
    is_float = distinct.dtype.kind == "f"
    void = [int(value) for value in distinct if value in VOID_LABELS] if not is_float else []
    if 255 in void and (len(shape) < 2 or 254 in distinct):  # only masks use 255 in this way
        void.remove(255)
    classes = distinct[~np.isin(distinct, void)]
    binary = bool(len(classes) and np.isin(classes, (0, 1)).all())
    fields = {"label_shape": shape, "binary_labels": binary, "void_labels": tuple(void)}
    if binary and len(shape) == 1 and not per_token:
        return {**fields, "num_classes": shape[0], "multi_label": True}
    if binary:
        return {**fields, "num_classes": 2}
    if is_float or not len(classes) or classes[0] < 0:
        return {**fields, "num_classes": 0, "void_labels": ()}
    return {**fields, "num_classes": int(classes[-1]) + 1}
