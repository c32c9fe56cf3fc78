"""Validation and conversion of the arrays returned by a custom dataset loader."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import numpy as np

from testbed.spec.user_code import describe_type
from testbed.workload.datasets.base import Array, Modality

REQUIRED_KEYS = ("train_inputs", "train_labels", "test_inputs", "test_labels")
GROUP_KEYS = ("train_groups", "test_groups")


MAX_MAGNITUDE = 1e30
"""Exclusive upper bound on absolute values, as a guard against float32 overflow."""


@dataclass(frozen=True)
class Metadata:
    """Metadata inferred from a dataset's arrays."""

    kind: Modality
    shape: tuple[int, ...]
    num_classes: int
    num_samples: int
    min_class_size: int = 0
    num_groups: int = 0
    mean: tuple[float, ...] = (0.0,)
    std: tuple[float, ...] = (1.0,)


def check_arrays(result: object) -> tuple[dict[str, Array], Metadata]:
    """Validate a loader's result, and return the arrays in their storage format and their metadata.

    Raises:
        ValueError: If the result is not a valid dataset.
    """
    arrays = _to_arrays(result)
    for split in ("train", "test"):
        _check_samples(split, arrays)
    inputs, test_inputs = arrays["train_inputs"], arrays["test_inputs"]
    if inputs.shape[1:] != test_inputs.shape[1:] or inputs.dtype != test_inputs.dtype:
        raise ValueError(f"train_inputs is {_describe(inputs)} but test_inputs is {_describe(test_inputs)}")
    num_groups = _encode_groups(arrays) if "train_groups" in arrays else 0
    counts = {"num_samples": len(inputs), "num_groups": num_groups}
    if inputs.dtype.kind == "f":
        return _prepare_table(arrays, counts)
    if inputs.dtype.kind in "iu" and inputs.ndim == 2 and arrays["train_labels"].ndim == 2:
        return _prepare_text(arrays, counts)
    if inputs.dtype == np.uint8 and inputs.ndim in (3, 4):
        return _prepare_images(arrays, counts)
    raise ValueError(
        f"train_inputs is {_describe(inputs)}; expected uint8 images (N x H x W or N x C x H x W), "
        "float features (N x features), or integer text with labels of the same shape"
    )


def _to_arrays(result: object) -> dict[str, Array]:
    hint = f"expected a dict with keys {', '.join(REQUIRED_KEYS)}"
    if not isinstance(result, dict):
        raise ValueError(f"returns {describe_type(result)}; {hint}")
    if missing := [key for key in REQUIRED_KEYS if key not in result]:
        raise ValueError(f"missing {', '.join(missing)}; {hint}")
    if unknown := [str(key) for key in result if key not in REQUIRED_KEYS + GROUP_KEYS]:
        raise ValueError(f"unexpected {', '.join(unknown)}; {hint}, and optionally {' and '.join(GROUP_KEYS)}")
    if "test_groups" in result and "train_groups" not in result:
        raise ValueError("test_groups requires train_groups; return both, or train_groups alone")
    arrays = {}
    for key, value in result.items():
        try:
            arrays[key] = np.asarray(value)
        except Exception as error:  # conversion runs user code, which can raise any exception
            raise ValueError(f"{key} is not an array ({error}); all samples must have the same shape") from None
        if arrays[key].dtype.kind == "O":
            arrays[key] = _infer_dtype(key, arrays[key])
        if key in GROUP_KEYS:
            arrays[key] = arrays[key].ravel()
        if arrays[key].dtype.kind not in ("iufU" if key in GROUP_KEYS else "iuf"):
            expected = "numbers or strings" if key in GROUP_KEYS else "numbers"
            raise ValueError(f"{key} has dtype {arrays[key].dtype}; expected {expected}")
    return arrays


def _infer_dtype(key: str, objects: Array) -> Array:
    """Convert an object array, such as a pandas string column, to a string or numeric array."""
    types = {type(item) for item in objects.flat}
    if types == {str} or all(issubclass(cls, (int, float, np.number)) and cls is not bool for cls in types):
        return np.array(objects.tolist())
    names = ", ".join(sorted(cls.__name__ for cls in types))
    expected = "only strings or only numbers" if key in GROUP_KEYS else "numbers"
    raise ValueError(f"{key} contains {names}; expected {expected}, with no missing values")


def _check_samples(split: str, arrays: dict[str, Array]) -> None:
    inputs, labels = arrays[f"{split}_inputs"], arrays[f"{split}_labels"]
    if inputs.ndim < 2 or inputs.size == 0:
        raise ValueError(f"{split}_inputs is {_describe(inputs)}; expected at least one sample along axis 0")
    if labels.ndim == 0:
        raise ValueError(f"{split}_labels is {_describe(labels)}; expected one label per sample")
    for key in (f"{split}_labels", f"{split}_groups"):
        if key in arrays and (count := len(arrays[key])) != len(inputs):
            raise ValueError(f"{split}_inputs has {len(inputs)} samples but {key} has {count}")
    if labels.ndim != 1 and labels.shape != inputs.shape:
        hint = "ravel()" if labels.size == len(labels) else "argmax(1) for one-hot labels"
        raise ValueError(f"{split}_labels is {_describe(labels)}; expected one label per sample, use {hint}")
    for name, array in ((f"{split}_inputs", inputs), (f"{split}_labels", labels)):
        if array.dtype.kind == "f" and not (valid := np.abs(array) < MAX_MAGNITUDE).all():
            row = int(np.argwhere(~valid)[0][0])
            raise ValueError(f"{name}[{row}] contains NaN, infinity or a value beyond 1e30; drop or impute it")


def _encode_groups(arrays: dict[str, Array]) -> int:
    """Replace group names with zero-based IDs in place and return the number of groups."""
    for key in GROUP_KEYS:
        if key in arrays and arrays[key].dtype.kind == "f" and (missing := np.isnan(arrays[key])).any():
            raise ValueError(f"{key}[{missing.argmax()}] is NaN; assign the sample to a group or drop it")
    names, arrays["train_groups"] = np.unique(arrays["train_groups"], return_inverse=True)
    if "test_groups" in arrays:
        test_groups = arrays["test_groups"]
        if (unknown := ~np.isin(test_groups, names)).any():
            raise ValueError(f"test group {test_groups[unknown][0]} is not in train_groups; drop its samples")
        arrays["test_groups"] = np.searchsorted(names, test_groups)
    arrays.update({key: arrays[key].astype(np.int32) for key in GROUP_KEYS if key in arrays})
    return len(names)


def _prepare_table(arrays: dict[str, Array], counts: dict[str, Any]) -> tuple[dict[str, Array], Metadata]:
    inputs = arrays["train_inputs"]
    if inputs.ndim != 2:
        raise ValueError(f"train_inputs is {_describe(inputs)}; expected N x features, or uint8 images (0 to 255)")
    for key in ("train_inputs", "test_inputs"):
        arrays[key] = arrays[key].astype(np.float32)
    if arrays["train_labels"].dtype.kind == "f":
        for key in ("train_labels", "test_labels"):
            if arrays[key].ndim != 1:
                raise ValueError(f"{key} is {_describe(arrays[key])}; expected one target per sample")
            arrays[key] = arrays[key].astype(np.float32)
        return arrays, Metadata(Modality.TABLE, inputs.shape[1:], 0, **counts)
    num_classes, min_count = _prepare_labels(arrays)
    return arrays, Metadata(Modality.TABLE, inputs.shape[1:], num_classes, min_class_size=min_count, **counts)


def _prepare_images(arrays: dict[str, Array], counts: dict[str, Any]) -> tuple[dict[str, Array], Metadata]:
    images = arrays["train_inputs"]
    if images.ndim == 4 and images.shape[3] <= 4 < images.shape[1]:
        raise ValueError(f"train_inputs is {_describe(images)}; put channels first: transpose(0, 3, 1, 2)")
    num_classes, min_count = _prepare_labels(arrays)
    shape = images.shape[1:] if images.ndim == 4 else (1, *images.shape[1:])
    mean, std = _compute_pixel_stats(images.reshape(-1, shape[0], shape[1] * shape[2]))
    return arrays, Metadata(Modality.IMAGE, shape, num_classes, min_class_size=min_count, mean=mean, std=std, **counts)


def _prepare_text(arrays: dict[str, Array], counts: dict[str, Any]) -> tuple[dict[str, Array], Metadata]:
    for key in REQUIRED_KEYS:
        if arrays[key].ndim != 2 or arrays[key].dtype.kind == "f":
            raise ValueError(f"{key} is {_describe(arrays[key])}; expected integer character IDs (N x length)")
        if (min_id := int(arrays[key].min())) < 0:
            raise ValueError(f"{key} contains {min_id}; character IDs must be non-negative")
    num_classes = 1 + max(int(arrays[key].max()) for key in REQUIRED_KEYS)
    for key in REQUIRED_KEYS:
        arrays[key] = arrays[key].astype(np.min_scalar_type(num_classes - 1))
    return arrays, Metadata(Modality.TEXT, arrays["train_inputs"].shape[1:], num_classes, **counts)


def _prepare_labels(arrays: dict[str, Array]) -> tuple[int, int]:
    """Downcast the labels in place, and return the number of classes and the size of the smallest class."""
    labels, test_labels = arrays["train_labels"], arrays["test_labels"]
    hint = "use consecutive class indices from 0, or floats for tabular regression"
    for key, array in (("train_labels", labels), ("test_labels", test_labels)):
        if array.ndim != 1 or array.dtype.kind == "f":
            raise ValueError(f"{key} is {_describe(array)}; expected one class index per sample")
        if array.min() < 0:
            raise ValueError(f"{key} contains {array.min()}; {hint}")
    classes = np.unique(labels)
    if (gap := np.flatnonzero(classes != np.arange(len(classes)))).size:
        raise ValueError(f"train_labels contains {classes[-1]} but not {gap[0]}; {hint}")
    if test_labels.max() >= len(classes):
        raise ValueError(f"test label {test_labels.max()} is not in train_labels; drop its samples")
    for key in ("train_labels", "test_labels"):
        arrays[key] = arrays[key].astype(np.min_scalar_type(len(classes) - 1))
    return len(classes), int(np.bincount(labels).min())


def _compute_pixel_stats(channels: Array) -> tuple[tuple[float, ...], tuple[float, ...]]:
    """Return the per-channel mean and standard deviation of (N, C, H * W) uint8 pixels, scaled to [0, 1].

    Constant channels get a standard deviation of 1 to avoid division by zero.
    """
    counts = np.zeros((channels.shape[1], 256))
    for start in range(0, len(channels), 1000):  # in chunks, because bincount upcasts to int64
        for channel, count in enumerate(counts):
            count += np.bincount(channels[start : start + 1000, channel].ravel(), minlength=256)
    probs, values = counts / counts.sum(axis=1, keepdims=True), np.arange(256) / 255
    means = probs @ values
    stds = np.sqrt((probs * (values - means[:, None]) ** 2).sum(axis=1))
    return tuple(map(float, means)), tuple(float(std) or 1.0 for std in stds)


def _describe(array: Array) -> str:
    """Format an array's shape and dtype, e.g. "60000 x 28 x 28 (uint8)"."""
    return f"{' x '.join(map(str, array.shape)) or 'a scalar'} ({array.dtype})"
