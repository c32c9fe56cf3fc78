"""Dataset types: `DatasetInfo` holds the metadata and `Dataset` the arrays."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, TypeAlias

import numpy as np
import numpy.typing as npt

from testbed.errors import UserError

Array: TypeAlias = npt.NDArray[Any]


class Modality(StrEnum):
    """Input modality of a dataset, which determines the prediction task."""

    IMAGE = "images"
    """uint8 images of shape (channels, height, width), with class labels."""
    TEXT = "text"
    """Sequences of character IDs, labelled with the next character at each position."""
    TABLE = "numbers"
    """float32 features, with class labels or regression targets."""


class DatasetError(UserError):
    """Raised when a dataset is not installed or cannot be used."""


@dataclass(frozen=True)
class Dataset:
    """In-memory or memory-mapped arrays of a dataset. The first axis indexes samples."""

    train_inputs: Array
    """Training inputs. Single-channel images may omit the channel axis."""
    train_labels: Array
    test_inputs: Array
    test_labels: Array
    train_groups: npt.NDArray[np.int32] | None = None
    """Zero-based group ID (e.g. the speaker) of each training sample, or None if unknown."""
    test_groups: npt.NDArray[np.int32] | None = None
    scale: float = 1.0
    """Maximum pixel value."""
    mean: tuple[float, ...] = (0.0,)
    """Per-channel mean of the scaled training images, for normalisation."""
    std: tuple[float, ...] = (1.0,)
    """Per-channel standard deviation of the scaled training images, for normalisation."""
    true_labels: Array | None = None
    """Noise-free training labels, comparable to the test labels, or None if unknown."""


def get_class_labels(data: Dataset) -> Array:
    """Return the class of each training sample, or zeros for text and regression datasets."""
    labels = data.train_labels
    if labels.ndim == 1 and labels.dtype.kind in "iu":
        return labels
    return np.zeros(len(labels), np.uint8)


@dataclass(frozen=True)
class DatasetInfo:
    """Metadata needed to build a model and validate a partition without loading the dataset."""

    kind: Modality
    shape: tuple[int, ...]
    """Shape of one input."""
    classes: int
    """Number of classes. The name is kept for backward compatibility; prefer `num_classes`."""
    num_samples: int
    """Number of training samples."""
    load: Callable[[], Dataset]
    check: Callable[[], str] = lambda: ""
    """Callback returning an error message if the dataset is not installed, otherwise an empty string."""
    min_class_size: int = 0
    """Number of training samples in the smallest class, or 0 for text and regression datasets."""
    num_groups: int = 0
    """Number of groups in the training set, or 0 if unknown."""
    description: str = ""
    """One-line description and citation."""

    @property
    def num_classes(self) -> int:
        """Number of classes, or 0 for regression."""
        return self.classes
