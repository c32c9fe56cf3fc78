"""Data sets: `Source` describes one before it is loaded, `Data` holds its arrays."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, TypeAlias

import numpy as np
import numpy.typing as npt

from testbed.errors import UserError

Array: TypeAlias = npt.NDArray[Any]


class Kind(StrEnum):
    """The kind of a data set's inputs, which decides what a model predicts from them."""

    IMAGE = "images"
    """bytes, channels x height x width; the label is a class."""
    TEXT = "text"
    """character numbers; the labels are the characters that follow each of them."""
    TABLE = "numbers"
    """float32 features; the label is a class, or a number for regression."""


class DataMissing(UserError):
    """A data set is not installed or unusable; the message says how to get it."""


@dataclass(frozen=True)
class Data:
    """A data set, its arrays in memory or mapped from a file. The first axis counts samples."""

    train_inputs: Array
    """Images may lack the axis of a single channel."""
    train_labels: Array
    test_inputs: Array
    test_labels: Array
    train_groups: npt.NDArray[np.int32] | None = None
    """The group that each training sample comes from, such as a speaker, numbered from 0. None if unknown."""
    test_groups: npt.NDArray[np.int32] | None = None
    scale: float = 1.0
    """the largest value of an image's bytes."""
    mean: tuple[float, ...] = (0.0,)
    """of all scaled training bytes, for each channel; removed from every image."""
    deviation: tuple[float, ...] = (1.0,)
    """of all scaled training bytes, for each channel; divides every image."""
    true_labels: Array | None = None
    """The training samples' labels without noise, like those of the test set; None if unknown."""


def labels_of(data: Data) -> Array:
    """The class of each training sample; all zero if samples have no single class."""
    labels = data.train_labels
    if labels.ndim == 1 and labels.dtype.kind in "iu":
        return labels
    return np.zeros(len(labels), np.uint8)


@dataclass(frozen=True)
class Source:
    """Properties of a data set known before it is loaded: all that a model and a partition depend on."""

    kind: Kind
    shape: tuple[int, ...]
    """of one input."""
    classes: int
    """number of them; 0 for regression."""
    samples: int
    """number of them for training."""
    read: Callable[[], Data]
    missing: Callable[[], str] = lambda: ""
    """What is not installed and how to get it; empty if nothing is missing."""
    rarest: int = 0
    """Training samples of the smallest class; 0 if samples have no single class."""
    groups: int = 0
    """number of them that training samples come from; 0 if unknown."""
    about: str = ""
    """One line: the content and its origin."""
