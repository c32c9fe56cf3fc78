"""Features in raw units, and the scores of a regression model that ignores its features."""

import numpy as np

from testbed.spec.run import Workload
from testbed.spec.user_code import is_user_code, may_normalise
from testbed.workload.datasets.base import Array, DataCaveat, Dataset, DatasetInfo, Modality
from testbed.workload.datasets.labels import measure_constant_errors
from testbed.workload.datasets.registry import load_dataset
from testbed.workload.task import format_list, resolve_task

MAX_SCALE = 20.0
"""Root mean square of a feature above which usual learning rates fail. The curvature grows with its square."""
MIN_SCALE = 0.01
"""Root mean square that at least one feature should exceed."""
MAX_VALUES = 1_000_000
"""Approximate number of values from which the scales are estimated."""


def _sample_magnitudes(inputs: Array) -> tuple[Array, Array] | None:
    """Return the absolute values of some rows and the scale of each feature, if those are far from unit scale."""
    rows = inputs[:: 1 + inputs.size // MAX_VALUES]
    if rows.dtype.kind != "f":  # integer images have their own warning
        return None
    values = np.abs(rows.reshape(len(rows), -1), dtype=np.float64)
    scales = np.sqrt(np.square(values).mean(axis=0))
    return None if MIN_SCALE <= scales.max() <= MAX_SCALE or not scales.any() else (values, scales)


def is_normalised_by_default(workload: Workload, info: DatasetInfo, data: Dataset | None = None) -> bool:
    """Return whether the numeric columns of the user's features are normalised although `normalise` is unset."""
    if not may_normalise(workload) or info.lazy or info.kind is not Modality.TABLE or (data is None and info.check()):
        return False
    return _sample_magnitudes((data or info.load()).train_inputs) is not None


def measure_numeric_columns(inputs: Array) -> tuple[Array, Array]:
    """Return the mean and the standard deviation of each feature, but 0 and 1 for one-hot and 0/1 columns.

    Scaling those would give rare categories large values.
    """
    mean = inputs.mean(axis=0, dtype=np.float64)
    variance = np.zeros_like(mean)
    is_binary = (mean >= 0) & (mean <= 1)
    for rows in np.array_split(inputs, 1 + inputs.size // MAX_VALUES):
        variance += np.square(rows - mean).sum(axis=0) / len(inputs)
        is_imputed = np.abs(rows - mean) < 1e-6
        is_binary &= ((rows == 0) | (rows == 1) | is_imputed).all(axis=0)
    return np.where(is_binary, 0, mean).astype(np.float32), np.where(is_binary, 1, np.sqrt(variance)).astype(np.float32)


def find_unscaled_features(workload: Workload) -> DataCaveat | None:
    """Return a caveat if the model receives features that are far from unit scale."""
    if workload.normalise or (data := _load_arrays(workload)) is None:
        return None
    found = _sample_magnitudes(data.train_inputs)
    if found is None or is_normalised_by_default(workload, resolve_task(workload), data):
        return None
    values, scales = found
    detail = f"values up to {_format_value(values.max())}"
    names = resolve_task(workload).feature_names
    if names and scales.max() > MAX_SCALE:
        columns = [index for index in np.argsort(-scales) if scales[index] > MAX_SCALE]
        detail += f" in {format_list([names[index] for index in columns])}"
    return f"the features are not scaled ({detail}), which can prevent learning", 'set "normalise: true" in workload'


def score_mean(workload: Workload) -> dict[str, float]:
    """Return the test scores of always predicting the mean training target; empty unless the task is a regression."""
    if resolve_task(workload).num_classes or (data := _load_arrays(workload)) is None:
        return {}
    if data.test_labels.dtype.kind != "f" or data.test_labels.size != len(data.test_labels):
        return {}
    errors = data.test_labels.astype(np.float64) - data.train_labels.mean(dtype=np.float64)
    squared_error = float(np.square(errors).mean())
    scores = {"mae": float(np.abs(errors).mean()), "rmse": squared_error**0.5}
    if not workload.loss and not workload.training_step and not is_user_code(workload.model):
        scores["loss"] = squared_error / 2
    return scores


def score_constants(workload: Workload) -> dict[str, dict[str, float]]:
    """Return the errors of the mean and the median for any regression. A lazy dataset has only estimates."""
    info = resolve_task(workload)
    if (info.num_classes and info.task != "regression") or info.check():
        return {}
    if info.lazy:
        return info.constant_errors
    data = info.load()
    if data.class_labels is not None:  # the arrays do not hold the targets
        return {}
    train, test = (labels[:: 1 + labels.size // MAX_VALUES] for labels in (data.train_labels, data.test_labels))
    return measure_constant_errors([train], [test])


def _load_arrays(workload: Workload) -> Dataset | None:
    """Return the user's data if it is an array of features or images."""
    if not is_user_code(workload.data):
        return None
    info = resolve_task(workload)
    if info.lazy or info.kind not in (Modality.TABLE, Modality.IMAGE) or info.check():
        return None
    return load_dataset(workload.data)


def _format_value(value: float) -> str:
    return f"{value:,.0f}" if value >= 1 else f"{value:.2g}"
