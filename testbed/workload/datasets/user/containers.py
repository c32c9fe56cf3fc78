"""What PyTorch's containers say about their samples: subsets, label lists and class folders."""

import copy
from collections.abc import Callable, Hashable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

import numpy as np

from testbed.workload.datasets.base import Array, DataCaveat
from testbed.workload.datasets.batches import TARGET_KEYS, split_batch
from testbed.workload.datasets.labels import merge_names
from testbed.workload.seeding import seed_global_rngs

NUM_PROBES = 16
"""Number of samples that are read to test an assumption about a dataset."""


def _is_subset(dataset: Any) -> bool:
    return hasattr(dataset, "indices") and hasattr(dataset, "dataset")


def _is_concatenation(dataset: Any) -> bool:
    return hasattr(dataset, "datasets") and hasattr(dataset, "cumulative_sizes")


def _iter_bases(dataset: Any) -> Iterator[Any]:
    """Yield the datasets inside any nesting of `Subset` and `ConcatDataset`."""
    if _is_subset(dataset) or _is_concatenation(dataset):
        for child in [dataset.dataset] if _is_subset(dataset) else dataset.datasets:
            yield from _iter_bases(child)
    else:
        yield dataset


def _map_bases(function: Callable[[Any], Any], dataset: Any) -> Any:
    """Return a copy of a nesting of `Subset` and `ConcatDataset`, with a function applied to the datasets inside."""
    if _is_subset(dataset):
        return _replace(dataset, dataset=_map_bases(function, dataset.dataset))
    if _is_concatenation(dataset):
        return _replace(dataset, datasets=[_map_bases(function, child) for child in dataset.datasets])
    return function(dataset)


def _gather(function: Callable[[Any], Array], dataset: Any) -> Array:
    """Return a value for each sample of a nesting, given a function that lists them for the datasets inside."""
    if _is_subset(dataset):
        values: Array = _gather(function, dataset.dataset)[np.asarray(dataset.indices, np.int64)]
        return values
    if _is_concatenation(dataset):
        return np.concatenate([_gather(function, child) for child in dataset.datasets])
    return function(dataset)


def _replace(dataset: Any, /, **attributes: Any) -> Any:
    if attributes:
        vars(dataset := copy.copy(dataset)).update(attributes)
    return dataset


def _list_probes(dataset: Any) -> list[int]:
    return [int(row) for row in np.linspace(0, len(dataset) - 1, min(NUM_PROBES, len(dataset)))]


def copy_transforms(dataset: Any, test: Any) -> Any:
    """Return a shallow copy of a torchvision-style dataset with the transforms of a test set of the same class."""
    test = next(_iter_bases(test))

    def convert(base: Any) -> Any:
        names = ("transform", "target_transform", "transforms") if type(base) is type(test) else ()
        return _replace(base, **{name: vars(test)[name] for name in names if name in getattr(test, "__dict__", ())})

    return _map_bases(convert, dataset)


def get_label_attribute(dataset: Any) -> Array:
    """Return the labels that torchvision datasets, `TensorDataset`, and their subsets and concatenations expose."""

    def get_labels(base: Any) -> Array:
        labels = base.tensors[-1] if hasattr(base, "tensors") else getattr(base, "targets", None)
        return np.asarray(base.labels if labels is None else labels)

    return _gather(get_labels, dataset)


def identify_samples(dataset: Any, origins: dict[Hashable, int]) -> Array:
    """Return an ID for each sample, without reading it. Samples from the same position or file have the same ID.

    `origins` holds the IDs that earlier calls assigned.
    """

    def identify(base: Any) -> Array:
        files = getattr(base, "samples", None) if hasattr(base, "class_to_idx") else None
        if (
            isinstance(files, list)
            and len(files) == len(base)
            and isinstance(files[0], tuple)
            and hasattr(base, "root")
        ):
            keys = ((str(base.root), str(file[0])) for file in files)  # an ImageFolder
            return np.array([origins.setdefault(key, len(origins)) << 40 for key in keys])
        origin: Hashable = id(base)
        if getattr(data := getattr(base, "data", None), "shape", ())[:1] == (len(base),) and hasattr(base, "transform"):
            with suppress(TypeError, KeyError):  # a torchvision dataset may be loaded twice, with different transforms
                origin = len(base), np.asarray(data[_list_probes(base)]).tobytes()  # type: ignore[index]
        return (origins.setdefault(origin, len(origins)) << 40) + np.arange(len(base))

    return _gather(identify, dataset)


# Class folders


class _Renumbered:
    """Dataset whose labels are replaced according to a mapping."""

    def __init__(self, dataset: Any, mapping: Mapping[int, int]) -> None:
        self._dataset, self._mapping = dataset, mapping

    def __len__(self) -> int:
        return len(self._dataset)

    def __getitem__(self, index: int) -> Any:
        sample = self._dataset[index]
        if isinstance(sample, Mapping):
            key = next(key for key in TARGET_KEYS if key in sample)
            return {**sample, key: self._convert(sample[key])}
        return (*sample[:-1], self._convert(sample[-1]))

    def _convert(self, label: Any) -> Any:
        if int(label) not in self._mapping:
            raise ValueError(f"the label {int(label)} is not in the dataset's class_to_idx")
        return label * 0 + self._mapping[int(label)]  # keeps the type

    @property
    def targets(self) -> list[int]:
        return [self._mapping.get(label, -1) for label in get_label_attribute(self._dataset).tolist()]


def _get_classes(dataset: Any) -> dict[str, int]:
    """Return the index of each class name of a dataset, or of the dataset that it wraps."""
    if isinstance(mapping := getattr(dataset, "class_to_idx", None), Mapping):
        return {str(name): int(index) for name, index in mapping.items()}
    names = getattr(dataset, "classes", None)
    if isinstance(names, (list, tuple)) and all(isinstance(name, str) for name in names):
        return {name: index for index, name in enumerate(names)}
    return {} if (inner := _get_wrapped(dataset)) is None else _get_classes(inner)


def _get_wrapped(dataset: Any) -> Any:
    """Return the dataset inside a wrapper, such as one that applies a transform, or None."""
    candidates = (getattr(dataset, name, None) for name in ("dataset", "subset", "ds", "base", "base_dataset"))
    return next((inner for inner in candidates if hasattr(inner, "__getitem__") and inner is not dataset), None)


def _keeps_class_indices(dataset: Any) -> bool:
    """Return whether a dataset's labels are the indices in its list of classes, rather than converted ones."""

    def read(source: Any) -> list[int]:
        return [int(split_batch(source[row])[1]) for row in _list_probes(dataset)]

    inner = _get_wrapped(dataset)
    with suppress(Exception), seed_global_rngs(0):  # user code; its errors are reported when batches are read
        if not set(labels := read(dataset)) <= set(_get_classes(dataset).values()):
            return False
        if inner is not None and _get_classes(inner):
            return labels == read(inner) and all(map(_keeps_class_indices, _iter_bases(inner)))
        is_transformed = getattr(dataset, "target_transform", None) is not None
        return not is_transformed or labels == get_label_attribute(dataset)[_list_probes(dataset)].tolist()
    return False


def match_classes(
    datasets: Sequence[Any], notes: list[str], caveats: list[DataCaveat]
) -> tuple[Callable[[Any], Any], tuple[str, ...]]:
    """Number the classes of all datasets alike, since each class folder numbers only the classes that it has.

    Returns:
        A function that renumbers the labels of a dataset, and the class names in index order if they are known.
    """
    bases = [base for dataset in datasets for base in _iter_bases(dataset) if _get_classes(base)]
    mappings = [_get_classes(base) for base in bases]
    names, indices = merge_names((name for mapping in mappings for name in mapping), "the class names", notes)
    pairs = {(indices[name], index) for mapping in mappings for name, index in mapping.items()}
    is_transformed = any(getattr(base, "target_transform", None) for base in bases)
    if len(pairs) == len(names) == len({index for _, index in pairs}):
        by_index = {index: names[name] for name, index in pairs}
        is_complete = sorted(by_index) == list(range(len(names))) and not is_transformed
        return lambda dataset: dataset, tuple(by_index[index] for index in sorted(by_index)) if is_complete else ()
    listed = " and ".join(list(dict.fromkeys(f"[{', '.join(list(mapping)[:12])}]" for mapping in mappings))[:3])
    if not all(map(_keeps_class_indices, bases)):
        text = f"the datasets list different classes and convert their labels, so these cannot be matched: {listed}"
        caveats.append((text, "give them the same class_to_idx"))
        return lambda dataset: dataset, ()
    notes.append(f"the datasets number their classes differently, so these are matched by name: {listed}")
    for mapping in mappings:  # a dataset with all classes keeps its indices
        if sorted(mapping.values()) == sorted(indices[name] for name in mapping) == list(range(len(names))):
            order = {indices[name]: index for name, index in mapping.items()}
            names, indices = tuple(sorted(mapping, key=mapping.__getitem__)), {n: order[i] for n, i in indices.items()}
            break

    def renumber(base: Any) -> Any:
        mapping = {index: indices[name] for name, index in _get_classes(base).items()}
        return _Renumbered(base, mapping) if any(old != new for old, new in mapping.items()) else base

    return lambda dataset: _map_bases(renumber, dataset), names
