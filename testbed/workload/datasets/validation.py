"""Validation of the user's own data sets, given as a dict of arrays."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import numpy as np

from testbed.spec.user_code import type_name
from testbed.workload.datasets.base import Array, Kind

PARTS = ("train_inputs", "train_labels", "test_inputs", "test_labels")
GROUPS = ("train_groups", "test_groups")


FINITE = 1e30
"""Limit for values, as the squares of larger ones overflow float32."""


@dataclass(frozen=True)
class Facts:
    """Properties of a data set for `testbed.workload.datasets.base.Source` and `Data`, derived from its arrays."""

    kind: Kind
    shape: tuple[int, ...]
    classes: int
    samples: int
    rarest: int = 0
    groups: int = 0
    mean: tuple[float, ...] = (0.0,)
    deviation: tuple[float, ...] = (1.0,)


def check_arrays(given: object) -> tuple[dict[str, Array], Facts]:
    """Return the arrays as they are stored, and their properties. ValueError with the fault and the remedy."""
    arrays = _arrays(given)
    for part in ("train", "test"):
        _check_samples(part, arrays)
    inputs, tested = arrays["train_inputs"], arrays["test_inputs"]
    if inputs.shape[1:] != tested.shape[1:] or inputs.dtype != tested.dtype:
        raise ValueError(f"train_inputs is {_shape(inputs)} and test_inputs {_shape(tested)}; make them match")
    groups = _numbered(arrays) if "train_groups" in arrays else 0
    facts = {"samples": len(inputs), "groups": groups}
    if inputs.dtype.kind == "f":
        return _table(arrays, facts)
    if inputs.dtype.kind in "iu" and inputs.ndim == 2 and arrays["train_labels"].ndim == 2:
        return _text(arrays, facts)
    if inputs.dtype == np.uint8 and inputs.ndim in (3, 4):
        return _images(arrays, facts)
    raise ValueError(
        f"train_inputs is {_shape(inputs)}; give images as uint8, samples x height x width or samples x channels x "
        "height x width, features as floats, samples x features, or text as whole numbers and labels of the same shape"
    )


def _arrays(given: object) -> dict[str, Array]:
    wanted = f"return a dict of {', '.join(PARTS)}"
    if not isinstance(given, dict):
        raise ValueError(f"returns {type_name(given)}, not a dict; {wanted}")
    if absent := [part for part in PARTS if part not in given]:
        raise ValueError(f"returns no {' and no '.join(absent)}; {wanted}")
    if unknown := [str(key) for key in given if key not in PARTS + GROUPS]:
        raise ValueError(f"returns unknown {', '.join(unknown)}; {wanted}, and optionally {' and '.join(GROUPS)}")
    if "test_groups" in given and "train_groups" not in given:
        raise ValueError("returns test_groups without train_groups; return both, or train_groups alone")
    arrays = {}
    for part, value in given.items():
        try:
            arrays[part] = np.asarray(value)
        except Exception as error:  # conversion runs the object's own code, which may raise anything
            raise ValueError(f"{part} is not an array ({error}); give samples of equal size") from None
        if arrays[part].dtype.kind == "O":
            arrays[part] = _with_type(part, arrays[part])
        if part in GROUPS:
            arrays[part] = arrays[part].ravel()
        if arrays[part].dtype.kind not in ("iufU" if part in GROUPS else "iuf"):
            raise ValueError(f"{part} holds {arrays[part].dtype}; give numbers{' or names' if part in GROUPS else ''}")
    return arrays


def _with_type(part: str, objects: Array) -> Array:
    """Convert an array of Python objects, as which pandas stores names, to one of strings or numbers."""
    kinds = {type(one) for one in objects.flat}
    if kinds == {str} or all(issubclass(kind, (int, float, np.number)) and kind is not bool for kind in kinds):
        return np.array(objects.tolist())
    names = ", ".join(sorted(kind.__name__ for kind in kinds))
    raise ValueError(f"{part} holds {names}; give {'names, or numbers,' if part in GROUPS else 'numbers'} without gaps")


def _check_samples(part: str, arrays: dict[str, Array]) -> None:
    inputs, labels = arrays[f"{part}_inputs"], arrays[f"{part}_labels"]
    if inputs.ndim < 2 or inputs.size == 0:
        raise ValueError(f"{part}_inputs is {_shape(inputs)}; give one sample or more, the first axis counting them")
    if labels.ndim == 0:
        raise ValueError(f"{part}_labels is {_shape(labels)}; give one label for each sample")
    for other in (f"{part}_labels", f"{part}_groups"):
        if other in arrays and (count := len(arrays[other])) != len(inputs):
            raise ValueError(f"{part}_inputs has {len(inputs)} samples and {other} {count}; give one for each")
    if labels.ndim != 1 and labels.shape != inputs.shape:
        how = "ravel()" if labels.size == len(labels) else "argmax(1), if they are one-hot"
        raise ValueError(f"{part}_labels is {_shape(labels)}; give one label for each sample: {how}")
    for name, array in ((f"{part}_inputs", inputs), (f"{part}_labels", labels)):
        if array.dtype.kind == "f" and not (fine := np.abs(array) < FINITE).all():
            row = int(np.argwhere(~fine)[0][0])
            raise ValueError(
                f"{name}[{row}] holds NaN, infinity or a value beyond 1e30; leave out that sample, or fill in the value"
            )


def _numbered(arrays: dict[str, Array]) -> int:
    """Replace the names of groups by numbers from 0, and return how many there are."""
    for part in GROUPS:
        if part in arrays and arrays[part].dtype.kind == "f" and (gaps := np.isnan(arrays[part])).any():
            raise ValueError(f"{part}[{gaps.argmax()}] is NaN; give that sample a group, or leave it out")
    names, arrays["train_groups"] = np.unique(arrays["train_groups"], return_inverse=True)
    if "test_groups" in arrays:
        tested = arrays["test_groups"]
        if (unknown := ~np.isin(tested, names)).any():
            raise ValueError(
                f"test_groups has {tested[unknown][0]}, which is not in train_groups; leave out such samples"
            )
        arrays["test_groups"] = np.searchsorted(names, tested)
    for part in GROUPS:
        if part in arrays:
            arrays[part] = arrays[part].astype(np.int32)
    return len(names)


def _table(arrays: dict[str, Array], facts: dict[str, Any]) -> tuple[dict[str, Array], Facts]:
    inputs = arrays["train_inputs"]
    if inputs.ndim != 2:
        raise ValueError(
            f"train_inputs is {_shape(inputs)}; give features as samples x features, or images as uint8 from 0 to 255"
        )
    for part in ("train_inputs", "test_inputs"):
        arrays[part] = arrays[part].astype(np.float32)
    if arrays["train_labels"].dtype.kind == "f":
        for part in ("train_labels", "test_labels"):
            if arrays[part].ndim != 1:
                raise ValueError(f"{part} is {_shape(arrays[part])}; give one number for each sample")
            arrays[part] = arrays[part].astype(np.float32)
        return arrays, Facts(Kind.TABLE, inputs.shape[1:], 0, **facts)
    classes, rarest = _classes(arrays)
    return arrays, Facts(Kind.TABLE, inputs.shape[1:], classes, rarest=rarest, **facts)


def _images(arrays: dict[str, Array], facts: dict[str, Any]) -> tuple[dict[str, Array], Facts]:
    images = arrays["train_inputs"]
    if images.ndim == 4 and images.shape[3] <= 4 < images.shape[1]:
        raise ValueError(f"train_inputs is {_shape(images)}; put channels in front: images.transpose(0, 3, 1, 2)")
    classes, rarest = _classes(arrays)
    shape = images.shape[1:] if images.ndim == 4 else (1, *images.shape[1:])
    mean, deviation = _pixel_statistics(images.reshape(-1, shape[0], shape[1] * shape[2]))
    return arrays, Facts(Kind.IMAGE, shape, classes, rarest=rarest, mean=mean, deviation=deviation, **facts)


def _text(arrays: dict[str, Array], facts: dict[str, Any]) -> tuple[dict[str, Array], Facts]:
    for part in PARTS:
        if arrays[part].ndim != 2 or arrays[part].dtype.kind == "f":
            raise ValueError(f"{part} is {_shape(arrays[part])}; give the characters' numbers, samples x length")
        if (least := int(arrays[part].min())) < 0:
            raise ValueError(f"{part} holds {least}; number the characters from 0")
    classes = 1 + max(int(arrays[part].max()) for part in PARTS)
    for part in PARTS:
        arrays[part] = arrays[part].astype(np.min_scalar_type(classes - 1))
    return arrays, Facts(Kind.TEXT, arrays["train_inputs"].shape[1:], classes, **facts)


def _classes(arrays: dict[str, Array]) -> tuple[int, int]:
    """Number of classes, and of samples in the smallest one. Labels are converted to the smallest integer type."""
    labels, tested = arrays["train_labels"], arrays["test_labels"]
    remedy = "number the classes from 0, or give floats for regression on features"
    for part, array in (("train_labels", labels), ("test_labels", tested)):
        if array.ndim != 1 or array.dtype.kind == "f":
            raise ValueError(f"{part} is {_shape(array)}; give the number of its class for each sample")
        if array.min() < 0:
            raise ValueError(f"{part} holds {array.min()}; {remedy}")
    known = np.unique(labels)
    if (gap := np.flatnonzero(known != np.arange(len(known)))).size:
        raise ValueError(f"train_labels holds {known[-1]}, but no {gap[0]}; {remedy}")
    if tested.max() >= len(known):
        raise ValueError(f"test_labels holds {tested.max()}, which is not in train_labels; leave out such samples")
    for part in ("train_labels", "test_labels"):
        arrays[part] = arrays[part].astype(np.min_scalar_type(len(known) - 1))
    return len(known), int(np.bincount(labels).min())


def _pixel_statistics(channels: Array) -> tuple[tuple[float, ...], tuple[float, ...]]:
    """Mean and standard deviation of the bytes of each channel, as shares of 255; from images x channels x bytes.

    A channel that never changes has deviation 1, so that it can be divided by.
    """
    counts = np.zeros((channels.shape[1], 256))
    for first in range(0, len(channels), 1000):  # in slices, as bincount converts bytes to 8-byte integers
        for channel, count in enumerate(counts):
            count += np.bincount(channels[first : first + 1000, channel].ravel(), minlength=256)
    shares, values = counts / counts.sum(axis=1, keepdims=True), np.arange(256) / 255
    means = shares @ values
    deviations = np.sqrt((shares * (values - means[:, None]) ** 2).sum(axis=1))
    return tuple(map(float, means)), tuple(float(deviation) or 1.0 for deviation in deviations)


def _shape(array: Array) -> str:
    """Shape and type as text, like "60000 x 28 x 28 of uint8"."""
    return f"{' x '.join(map(str, array.shape)) or 'one number'} of {array.dtype}"
