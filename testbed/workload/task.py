"""The prediction task of a workload, as its labels and settings imply, and the score of a trivial model."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

import numpy as np

from testbed.spec.run import LOSSES, Workload
from testbed.spec.table_reference import TableReference, is_table
from testbed.spec.user_code import is_user_code
from testbed.workload.datasets.base import DataCaveat, DatasetInfo, Encoding, Modality
from testbed.workload.datasets.labels import find_majority, fold_name
from testbed.workload.datasets.registry import check_custom_dataset, get_dataset_info, load_dataset

MAX_LISTED = 12
"""Maximum number of features, classes or groups in a description."""
_LOSS_FAMILIES = {
    "binary_cross_entropy": "bce|binary_cross_entropy", "cross_entropy": "cross_?entropy|nll", "divergence": "kl_?div",
    "mse": "mse|mae|l1|huber",
}  # fmt: skip
"""Pattern for the names of the built-in and PyTorch losses that take the same kind of target."""
_AFFIRMATIVE = ("1", "true", "yes", "y", "positive", "pos")
"""Class names that are taken to be the intended positive class."""


class TaskError(ValueError):
    """Raised when the task is ambiguous or contradicts the labels."""

    def __init__(self, key: str, message: str) -> None:
        super().__init__(message)
        self.key = key
        """Key of the `workload` section that resolves the error."""


def get_loss_family(loss: str) -> str:
    """Return the key of `_LOSS_FAMILIES` that a loss belongs to, or an empty string."""
    name = loss.rpartition(":")[2].lower() if loss in LOSSES or loss.startswith("torch.") else ""
    return next((family for family, pattern in _LOSS_FAMILIES.items() if re.search(pattern, name)), "")


def is_class_loss(loss: str) -> bool:
    """Return whether a built-in or PyTorch loss takes classes."""
    return get_loss_family(loss).endswith("cross_entropy")


def apply_task(data: str, task: str) -> str:
    """Return the name of a table that is read for a task. It changes only if that gives another reading."""
    if not task or not is_table(data) or (table := TableReference.parse(data)).task:
        return data

    def fits(name: str) -> bool:
        return not check_custom_dataset(name) and bool(get_dataset_info(name).num_classes) == (task != "regression")

    if fits(data):
        return data
    other = str(replace(table, task=task) if task == "regression" else replace(table, expects_classes=True))
    # If both readings fail, the error of the second does not ask for a task that the experiment already has.
    return other if fits(other) or check_custom_dataset(data) else data


def resolve_task(workload: Workload) -> DatasetInfo:
    """Return the metadata of a workload's dataset, with its labels interpreted as the workload's settings require.

    Raises:
        TaskError: If the task is ambiguous or contradicts the labels.
    """
    info, task, family = get_dataset_info(workload.data), workload.task, get_loss_family(workload.loss)
    if workload.training_step:  # its targets need not be the labels that the metadata describes
        return replace(info, task=task, positive_class=_find_step_class(workload.positive_class, info))
    if task == "classification" and info.multi_label and info.num_classes > 1:
        raise TaskError("task", "the samples do not have one class each; use multi_label, or omit the key.")
    if task == "classification" and not (info.num_classes or info.binary_labels):
        raise TaskError("task", "the labels are not class indices; convert them to integers from 0.")
    if task == "multi_label" and not (info.label_shape and (info.binary_labels or info.class_axis)):
        raise TaskError("task", "multi_label needs a 0 or 1 for each label of a sample; omit the key.")
    if not task and info.encoding is Encoding.PARTIAL and family != "cross_entropy":
        if family != "binary_cross_entropy":
            problem = "the labels are one-hot, except that some are all zeros"
            hint = 'set "task: classification" to ignore those, or "task: multi_label" to score each output separately'
            raise TaskError("data", f"{problem}; {hint}.")
        task = "multi_label"
    if info.encoding is Encoding.SIGNED and workload.ignore_index == -1 and (info.has_labels or not info.lazy):
        raise TaskError(
            "ignore_index", "the labels are -1 and +1, so this would drop one of the classes; omit the key."
        )
    if not task and info.encoding is Encoding.SIGNED and not info.num_classes and family != "mse":
        task = "classification"  # a float array, which would otherwise be a regression target
    if not task and info.encoding is Encoding.SOFT and family in ("", "mse"):
        task = "regression"  # the labels may be proportions
    if info.class_axis and task in ("multi_label", "regression"):
        is_vector = task == "multi_label" and len(info.label_shape) == 1
        info = replace(info, class_axis=0, multi_label=is_vector, majority=())
    info = replace(info, task=task)
    return replace(info, positive_class=_find_positive_class(workload.positive_class, info))


def list_classes(info: DatasetInfo) -> dict[int, str]:
    """Return the name or label of each class by index. A multi-label task has the classes 0 and 1."""
    if info.class_names and not info.multi_label:
        return dict(enumerate(info.class_names))
    if info.encoding is Encoding.SIGNED:
        return {0: "-1", 1: "+1"}
    stop = 2 if info.binary_labels and not info.class_axis else info.num_classes
    return {index: str(index) for index in range(info.encoding is Encoding.FROM_ONE, stop)}


def _find_positive_class(name: str, info: DatasetInfo) -> int | None:
    classes = list_classes(info)
    if not name:
        return 2 if list(classes) == [1, 2] else None
    if not classes or info.task == "regression" or (info.multi_label and info.num_classes > 1):
        raise TaskError("positive_class", "applies only to tasks with one class per label; omit the key.")
    indices = {fold_name(label).removeprefix("+"): index for index, label in classes.items()}
    key = fold_name(name).removeprefix("+")
    for alias in (key, *{"true": ("yes", "1"), "false": ("no", "0")}.get(key, ())):
        if alias in indices:
            return indices[alias]
    raise TaskError("positive_class", f'"{name}" is not a class; choose one of {format_list([*classes.values()])}.')


def _find_step_class(name: str, info: DatasetInfo) -> int | None:
    """Return the positive class of a training step, given as the name of a class or as the value of a target."""
    if not name:
        return None
    return int(name) if name.isdecimal() and not info.class_names else _find_positive_class(name, info)


def _get_scored_class(info: DatasetInfo) -> int | None:
    """Return the class on which F1 and AUC are computed, or None if they are averaged."""
    is_binary = len(list_classes(info)) == 2 and not (info.multi_label and info.num_classes > 1)
    return 1 if info.positive_class is None and is_binary else info.positive_class


def _with_majority(workload: Workload, info: DatasetInfo) -> DatasetInfo:
    """Add the majority class to the metadata of an installed built-in dataset."""
    if is_user_code(workload.data) or not info.has_class_labels or info.check():
        return info
    data = load_dataset(workload.data)
    return replace(info, **find_majority([data.train_labels], [data.test_labels], {}))


def score_majority(workload: Workload) -> dict[str, float]:
    """Return the test scores of always predicting the most frequent class of the training set, if they are known."""
    info = _with_majority(workload, resolve_task(workload))
    is_regression = info.task == "regression" or not (info.num_classes or info.task)
    if not info.majority or is_regression or workload.ignore_index in info.majority:
        return {}
    fractions, scored = np.array(info.majority_fractions), _get_scored_class(info)
    own_f1 = 2 * fractions / (1 + fractions)  # the precision is the class's frequency, and the recall is 1
    if scored is not None or info.multi_label:
        is_predicted = np.equal(info.majority, 1 if scored is None else scored)
        f1 = dice = float(np.mean(np.where(is_predicted, own_f1, 0.0)))
    else:
        f1 = float(own_f1[0]) / len(list_classes(info))
        dice = float(own_f1[0]) / (info.num_classes - 1) if info.majority[0] else 0.0
    return {"accuracy": float(fractions.mean()), "auc": 0.5, "f1": f1, "dice": dice}


def iter_data_caveats(workload: Workload) -> Iterator[DataCaveat]:
    """Yield the properties of a workload's data that make its scores misleading."""
    info = resolve_task(workload)
    yield from info.caveats
    metrics = [name for name in workload.metric_names if name in ("f1", "dice")]
    if metrics and not workload.positive_class and len(info.class_names) == 2 and info.majority == (1,):
        other, scored = info.class_names
        if fold_name(scored) not in _AFFIRMATIVE and info.majority_fractions[0] > 0.5:
            text = f'{metrics[0]} is that of "{scored}", the majority class'
            yield text, f'choose the class to score, e.g. "positive_class: {other}"'


def format_list(items: Sequence[str], separator: str = ", ") -> str:
    """Join the first `MAX_LISTED` items, and count the others."""
    rest = f"{separator}and {len(items) - MAX_LISTED:,} more" if len(items) > MAX_LISTED else ""
    return separator.join(items[:MAX_LISTED]) + rest


def describe_task(info: DatasetInfo, *, is_regression: bool) -> str:
    """Describe the kind of task, its classes and their encoding."""
    if is_regression:
        is_ambiguous = info.encoding is Encoding.SOFT
        return "regression" + (
            ' (if the labels are class probabilities, set "task: classification")' if is_ambiguous else ""
        )
    if (info.multi_label or info.task == "multi_label") and info.num_classes > 1:
        return f"multi-label classification with {info.num_classes:,} labels, each 0 or 1 and scored separately"
    classes = list_classes(info)
    is_token = info.kind is Modality.TEXT or (
        len(info.label_shape) == 1 and info.label_shape != (1,) and not info.class_axis
    )
    unit = " of each token" if is_token else " of each pixel" if len(info.label_shape) > 1 else ""
    text = f"classification{unit} into {len(classes):,} classes"
    if not all(map(str.isdigit, info.class_names)) or info.class_names[:1] > ("0",):
        text += f" (in index order: {format_list(info.class_names)})"
    return f"{text}; labels: {info.encoding or ('0 or 1' if info.binary_labels else 'class indices')}"


def describe_metric(info: DatasetInfo, name: str) -> str:
    """Return the name of a metric, with the classes that it covers."""
    if name not in ("auc", "f1", "dice"):
        return name
    scored = _get_scored_class(info)
    return f"{name} (macro average)" if scored is None else f'{name} of class "{list_classes(info)[scored]}"'


def describe_majority(workload: Workload, metric: str) -> str:
    """Describe the score of always predicting the majority class, or return an empty string if it is unknown."""
    if not (scores := score_majority(workload)):
        return ""
    info = _with_majority(workload, resolve_task(workload))
    subject = (
        "each label's majority"
        if len(info.majority) > 1
        else f'the majority class "{list_classes(info)[info.majority[0]]}"'
    )
    is_estimate = info.lazy and not info.has_labels
    text = f"always predicting {subject} scores {'about ' if is_estimate else ''}{scores['accuracy']:.1%} accuracy"
    return text + (f" and {metric} {scores[metric]:.3g}" if metric in scores and metric != "accuracy" else "")
