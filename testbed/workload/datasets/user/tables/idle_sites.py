"""Sites that have a worker in only some configurations of a sweep. Elsewhere, only their test rows count."""

from collections.abc import Collection
from dataclasses import replace

import numpy as np

from testbed.workload.datasets.base import Array, Metadata
from testbed.workload.datasets.labels import find_majority
from testbed.workload.datasets.user.validation import PAIRED_GROUPS


def omit_idle_sites(
    arrays: dict[str, Array], metadata: Metadata, idle: Collection[str]
) -> tuple[dict[str, Array], Metadata]:
    """Remove the training rows of some sites. Their test rows count only in the overall scores."""
    names = tuple(name for name in metadata.group_names if name not in idle)
    numbers = {name: number for number, name in enumerate(names)}
    groups = np.array([*(numbers.get(name, len(names)) for name in metadata.group_names), len(names)], np.int32)
    is_active = groups[arrays["train_groups"]] < len(names)
    arrays = {key: array[is_active] if key.startswith("train_") else array for key, array in arrays.items()}
    arrays["train_groups"] = groups[arrays["train_groups"]]
    if (test_groups := arrays.get(PAIRED_GROUPS, arrays.pop("test_groups", None))) is not None:
        arrays[PAIRED_GROUPS] = groups[test_groups]
    labels = arrays["train_labels"]
    metadata = replace(metadata, num_samples=len(labels), num_groups=len(names), group_names=names)
    if metadata.min_class_size:
        metadata = replace(metadata, min_class_size=int(np.unique(labels, return_counts=True)[1].min()))
    if metadata.majority:
        metadata = replace(metadata, **find_majority([labels], [arrays["test_labels"]], vars(metadata)))
    return arrays, metadata
