"""Inspection of a map-style PyTorch dataset: its splits, labels, groups and leaks, from as few samples as possible."""

from __future__ import annotations

import hashlib
from collections.abc import Hashable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

import numpy as np

from testbed.usercode.errors import UserCodeError, format_call_error
from testbed.workload.datasets.base import Array, DataCaveat, Encoding, Modality
from testbed.workload.datasets.batches import map_leaves, open_objects, to_array
from testbed.workload.datasets.labels import decode_labels, fold_name, infer_labels, merge_names
from testbed.workload.datasets.user.checksums import compute_checksums
from testbed.workload.datasets.user.containers import (
    get_label_attribute,
    identify_samples,
)
from testbed.workload.datasets.user.lazy import (
    LazySource,
    open_source,
    read_batch,
)
from testbed.workload.datasets.user.leakage import count_copies, describe_overlap, find_row_numbers
from testbed.workload.datasets.user.validation import Metadata, encode_groups
from testbed.workload.seeding import seed_global_rngs

NUM_INSPECTED = 256
"""Number of training samples, and of test samples, from which the metadata and the digest are computed."""
MAX_COMPARED, MAX_COMPARED_BYTES = 4096, 50_000_000
"""Bounds on the samples of each split whose content is compared, to find test samples in the training set."""
SCAN_BATCH_SIZE = 16
TEST_FRACTION = 0.2
"""Fraction of each dataset that is held out if the loader returns no test set."""


def inspect_lazy(name: str, *, scan_labels: bool = False) -> tuple[dict[str, Array], Metadata, str]:
    """Return the index arrays and the metadata of a lazy dataset, and a digest of the inspected samples.

    Args:
        name: Reference to the loader.
        scan_labels: Whether to read all samples if their classes are not otherwise known.

    Raises:
        ValueError: If the loader's result is not a valid dataset.
    """
    source = open_source(name)
    arrays = _split_indices(source)
    group_names = _assign_groups(source, arrays)
    _number_string_labels(name, source)
    digest = hashlib.sha256()
    targets = {split: _inspect(name, source, arrays[f"{split}_inputs"], digest) for split in ("train", "test")}
    first, second = (next(_iter_batches(name, source, arrays["train_inputs"][:2])) for _ in range(2))
    if _fingerprint(first) != _fingerprint(second):
        source.notes.append(
            "samples depend on a private RNG or other state, so runs do not repeat; use the global RNGs"
        )
    kind, shape = _describe_inputs(*first)
    per_token = kind is Modality.TEXT or (kind is Modality.STRUCTURED and _has_tokens_like(*first))
    known = {split: [array for array in values if np.ndim(array)] for split, (_, values) in targets.items()}
    fields: dict[str, Any] = {"num_classes": 0}
    if any(known[split] and sum(map(len, known[split])) != len(rows) for split, (rows, _) in targets.items()):
        # The labels belong to nodes or tokens, so each batch is described as one sequence.
        known = {split: [array[np.newaxis] for array in values] for split, values in known.items()}
        per_token = True
    if any(known.values()):
        fields = infer_labels(*known.values(), per_token=per_token)
    if _has_sample_classes(fields) and all(known.values()):
        labels = {split: _find_labels(name, source, arrays, split, *targets[split], scan_labels) for split in targets}
        found = {split: array for split, array in labels.items() if array is not None}
        fields = infer_labels(*([found[split]] if split in found else known[split] for split in targets))
        if "train" in found and _has_sample_classes(fields):
            arrays |= {f"{split}_labels": _decode(array, fields) for split, array in found.items()}
            fields["min_class_size"] = int(np.unique(arrays["train_labels"], return_counts=True)[1].min())
    min_classes = fields["num_classes"] if fields.get("encoding") is Encoding.FROM_ONE else 0
    if "test_labels" not in arrays and fields["num_classes"] and not fields.get("multi_label"):
        listed = source.class_names or getattr(source.parts[0].dataset, "classes", None) or ()
        fields["num_classes"] = max(fields["num_classes"], len(listed))
    if (num_classes := source.options.get("num_classes")) is not None:
        if not isinstance(num_classes, (int, np.integer)) or num_classes < 0:
            raise ValueError(f"num_classes is {num_classes!r}; expected an integer, or 0 for regression")
        fields["num_classes"] = int(num_classes and max(num_classes, min_classes))
    if len(source.class_names) == fields["num_classes"]:
        fields["class_names"] = source.class_names
    has_labels = "train_labels" in arrays and "test_labels" in arrays
    for split in targets:
        arrays.setdefault(f"{split}_labels", np.zeros(len(arrays[f"{split}_inputs"]), np.uint8))
    fields |= _inspect_validation(name, source, arrays, group_names, fields if has_labels else None)
    if _fingerprint(open_objects(first)) != _fingerprint(first):
        fields["objects_digest"] = _hash_objects(
            name, source, arrays, {key: rows for key, (rows, _) in targets.items()}
        )
    with seed_global_rngs(0):
        source.caveats += _find_leaks(name, source, arrays)
    fields["checksums"] = compute_checksums(partial(read_batch, name, source), int(source.offsets[-1]))
    metadata = Metadata(
        kind, shape, num_samples=len(arrays["train_inputs"]), num_groups=len(group_names), group_names=group_names,
        per_site=bool(source.parts[0].site), lazy_size=int(source.offsets[-1]), has_labels=has_labels,
        notes=tuple(dict.fromkeys(source.notes)), caveats=tuple(source.caveats),
        label_indices=dict(source.label_indices), **fields,
    )  # fmt: skip
    return arrays, metadata, digest.hexdigest()


def _hash_objects(name: str, source: LazySource, arrays: dict[str, Array], rows: Mapping[str, Array]) -> str:
    """Hash the given rows of each split, including the attributes of objects, which the main digest omits."""
    digest = hashlib.sha256()
    for split, selected in rows.items():
        for batch in _iter_batches(name, source, arrays[f"{split}_inputs"][selected]):
            digest.update(_fingerprint(open_objects(batch)))
    return digest.hexdigest()


def _has_sample_classes(fields: Mapping[str, Any]) -> bool:
    return bool(fields["num_classes"]) and len(fields["label_shape"]) == (fields.get("encoding") is Encoding.ONE_HOT)


def _decode(labels: Array, fields: Mapping[str, Any]) -> Array:
    return decode_labels(labels, fields.get("encoding", ""), fields.get("class_axis", 0)).astype(np.int32)


def _number_string_labels(name: str, source: LazySource) -> None:
    """If the labels are strings that name classes, read them all and give the source their indices."""

    def read_labels(split: LazySource, indices: Array) -> list[Any]:
        targets = (target for _, target in _iter_batches(name, split, indices))
        return [label for target in targets for label in (target if isinstance(target, (list, tuple)) else [None])]

    size = int(source.offsets[-1])
    if not all(isinstance(label, str) for label in read_labels(source, np.arange(1))):
        return
    labels = read_labels(source, np.arange(0, size, -(-size // NUM_INSPECTED)))
    if len(set(labels)) == len(labels):  # free text, such as captions for a custom loss
        return
    splits = filter(None, (source, source.validation))
    labels = [label for split in splits for label in read_labels(split, np.arange(split.offsets[-1]))]
    source.class_names, source.label_indices = merge_names(map(str, labels), "the labels", source.notes)


def _find_leaks(name: str, source: LazySource, arrays: dict[str, Array]) -> list[DataCaveat]:
    """Find test samples in the training set, by the origin of all samples and the content of some, and row numbers."""
    origins: dict[Hashable, int] = {}
    ids = np.concatenate([identify_samples(part.dataset, origins) for part in source.parts])
    train, test = arrays["train_inputs"], arrays["test_inputs"]
    num_shared = int(np.isin(ids[test], ids[train]).sum()) if len(ids) == source.offsets[-1] else 0
    if caveats := describe_overlap(num_shared, len(test)):
        return caveats
    digests: list[list[bytes]] = [[], []]
    inputs: list[list[Any]] = [[], []]
    for indices, split_digests, split_inputs in zip((train, test), digests, inputs, strict=True):
        num_bytes = 0
        for count in range(min(len(indices), MAX_COMPARED)):
            if num_bytes > MAX_COMPARED_BYTES:
                break
            row = count if len(indices) <= MAX_COMPARED else count // 2 if count % 2 else -1 - count // 2  # both ends
            try:
                (sample,) = source.read_samples(indices[[row]])
            except (Exception, SystemExit) as error:
                raise UserCodeError(format_call_error(name, "reading a sample", error)) from error
            sample = open_objects(sample)
            leaves: list[Any] = []
            map_leaves(leaves.append, sample)
            values = [array for array in map(to_array, leaves) if array is not None]
            num_bytes += sum(array.nbytes for array in values) or MAX_COMPARED_BYTES // NUM_INSPECTED
            split_digests.append(_fingerprint(sample))
            split_inputs.append(values[0] if values else np.zeros(1))
    is_regular = len({array.shape for split in inputs for array in split}) == 1
    stacked = [np.stack(split) for split in inputs] if is_regular else []
    num_copies = count_copies(digests[0], digests[1], stacked[0] if stacked else None)
    is_partial = sum(map(len, digests)) < len(train) + len(test)
    caveats = describe_overlap(num_copies, len(digests[1]), partial=is_partial)
    return caveats + (find_row_numbers(*stacked) if stacked else [])


def _inspect(name: str, source: LazySource, indices: Array, digest: Any) -> tuple[Array, list[Any]]:
    """Add some of the samples `indices` to a digest, and return their positions and their targets by batch."""
    rows = np.sort(np.random.default_rng(0).choice(len(indices), min(len(indices), NUM_INSPECTED), replace=False))
    values = []
    for batch in _iter_batches(name, source, indices[rows]):
        digest.update(_fingerprint(batch))
        values.append(to_array(batch[1]))
    return rows, values


def _inspect_validation(
    name: str, source: LazySource, arrays: dict[str, Array], group_names: Sequence[str], fields: dict[str, Any] | None
) -> dict[str, Any]:
    """Add the labels and groups of the validation split to `arrays`, and return the metadata of validation.

    `fields` describes the labels, or is None if they are not stored.
    """
    split, fingerprints = source.evaluation, set()
    indices, digest = np.arange(split.offsets[-1]), hashlib.sha256(split.offsets.tobytes())
    for seed in (0, 1):
        with seed_global_rngs(seed):
            fingerprints.add(_fingerprint(read_batch(name, split, indices[:SCAN_BATCH_SIZE])))
    if source.validation is None:
        return {"random_validation": len(fingerprints) > 1}
    inspected = _inspect(name, split, indices, digest)
    arrays["validation_labels"] = np.zeros(len(indices), np.uint8)
    if fields and (labels := _find_labels(name, split, {"val_inputs": indices}, "val", *inspected, True)) is not None:
        arrays["validation_labels"] = _decode(labels, fields)
    if split.parts[0].site:
        ids = np.array([group_names.index(part.site) for part in split.parts], np.int32)
        arrays["validation_groups"] = ids[split.find_parts(indices)]
    return {"random_validation": len(fingerprints) > 1, "validation_digest": digest.hexdigest()}


def _split_indices(source: LazySource) -> dict[str, Array]:
    """Return the indices of the training and test samples, holding out a test set if there is none."""
    offsets = source.offsets
    indices = np.arange(offsets[-1], dtype=np.min_scalar_type(-offsets[-1] - 1))
    is_test = indices >= offsets[sum(part.split == "train" for part in source.parts)]
    if not is_test.any():
        for start, part in zip(offsets, source.parts, strict=False):
            is_test[start + select_test_rows(len(part.dataset), TEST_FRACTION)] = True
        source.notes.append(f"there is no test set, so {TEST_FRACTION:.0%} of the samples are held out")
    if not is_test.any():
        raise ValueError('too few samples to hold out a test set; return {"train": ..., "test": ...}')
    return {"train_inputs": indices[~is_test], "test_inputs": indices[is_test]}


def select_test_rows(num_rows: int, fraction: float) -> Array:
    """Return the rows to hold out, which are the same for every seed and leave at least one training row."""
    return np.random.default_rng(0).permutation(num_rows)[: min(num_rows - 1, round(fraction * num_rows))]


def _select_option(source: LazySource, arrays: dict[str, Array], split: str, kind: str) -> Array | None:
    """Return the per-sample `labels` or `groups` that the loader supplied for a split, if any."""
    origin = split if source.parts[-1].split == "test" else "train"
    if (value := source.options.get(f"{origin}_{kind}")) is None:
        return None
    array = np.array(np.asarray(value).tolist())
    sizes = [len(part.dataset) for part in source.parts if part.split == origin]
    if array.shape != (sum(sizes),):
        raise ValueError(
            f"{origin}_{kind} has shape {array.shape}; expected one value for each of {sum(sizes)} samples"
        )
    selected: Array = array[arrays[f"{split}_inputs"] - (source.offsets[-1] - sum(sizes) if origin == "test" else 0)]
    return selected


def _assign_groups(source: LazySource, arrays: dict[str, Array]) -> tuple[str, ...]:
    """Add the group ID of each sample to `arrays`, and return the group names."""
    sites = sorted(part.site for part in source.parts if part.site and part.split == "train")
    if not sites:
        groups = {f"{split}_groups": _select_option(source, arrays, split, "groups") for split in ("train", "test")}
        arrays |= {
            key: array for key, array in groups.items() if array is not None and "train_groups" in source.options
        }
        return encode_groups(arrays, source.notes) if "train_groups" in arrays else ()
    if "train_groups" in source.options:
        raise ValueError("train_groups conflicts with a dataset per site; return only one of them")
    spellings = {fold_name(site): site for site in sites}
    for part in source.parts:
        part.site = part.site if part.site in sites else spellings.get(fold_name(part.site), part.site)
    if unknown := [part.site for part in source.parts if part.site and part.site not in sites]:
        raise ValueError(f'test["{unknown[0]}"] has no training set; expected one of {", ".join(sites)}')
    ids = np.array([sites.index(part.site) if part.site else -1 for part in source.parts], np.int32)
    for split in ("train", "test") if ids[-1] >= 0 else ("train",):
        arrays[f"{split}_groups"] = ids[source.find_parts(arrays[f"{split}_inputs"])]
    return tuple(sites)


def _find_labels(
    name: str, source: LazySource, arrays: dict[str, Array], split: str, rows: Array, values: list[Any], scan: bool
) -> Array | None:
    """Return the class of every sample of a split, or None if that requires reading them all and `scan` is false.

    `values` holds the labels of the samples `rows`, by batch.
    """
    indices, inspected = arrays[f"{split}_inputs"], np.concatenate(values)
    if len(rows) == len(indices):
        return inspected
    if (labels := _select_option(source, arrays, split, "labels")) is not None:
        if source.label_indices:
            labels = np.array([source.label_indices.get(str(label), -1) for label in labels])
        if not np.array_equal(labels[rows], inspected.argmax(1) if inspected.ndim > 1 else inspected):
            raise ValueError(f"{split}_labels differs from the labels of the samples; list them in dataset order")
        return np.eye(inspected.shape[1], dtype=np.uint8)[labels] if inspected.ndim > 1 else labels
    with suppress(AttributeError, TypeError, ValueError, IndexError):
        labels = np.concatenate([get_label_attribute(dataset) for dataset in source.datasets])
        labels = labels.reshape(source.offsets[-1], *inspected.shape[1:])[indices]
        if np.array_equal(labels[rows], inspected):  # a target transform may change them
            return labels
    if not scan:
        return None
    return np.concatenate([np.asarray(target) for _, target in _iter_batches(name, source, indices)])


def _iter_batches(name: str, source: LazySource, indices: Array) -> Iterator[tuple[Any, Any]]:
    for start in range(0, len(indices), SCAN_BATCH_SIZE):
        with seed_global_rngs(start):
            batch = read_batch(name, source, indices[start : start + SCAN_BATCH_SIZE])
        yield batch


def _fingerprint(batch: Any) -> bytes:
    digest = hashlib.sha256()

    def update(leaf: Any) -> None:
        if (array := to_array(leaf)) is not None:
            digest.update(array.tobytes())
        elif isinstance(leaf, (str, int, float)):
            digest.update(repr(leaf).encode())

    map_leaves(update, batch)
    return digest.digest()


def _describe_inputs(inputs: Any, target: Any) -> tuple[Modality, tuple[int, ...]]:
    if (array := to_array(inputs)) is None:
        return Modality.STRUCTURED, ()
    if array.dtype.kind == "f" or array.ndim >= 4:
        return Modality.IMAGE if array.ndim == 4 else Modality.TABLE, array.shape[1:]
    return Modality.TEXT if _has_tokens_like(inputs, target) else Modality.TOKENS, array.shape[1:]


def _has_tokens_like(inputs: Any, target: Any) -> bool:
    """Return whether the inputs include integers, other than the target itself, with the shape of the target."""
    leaves: list[Any] = []
    map_leaves(leaves.append, inputs)
    arrays = [to_array(leaf) for leaf in leaves if leaf is not target or leaf is inputs]
    shape = tuple(getattr(target, "shape", ()))
    return len(shape) > 1 and any(a is not None and a.dtype.kind in "iu" and a.shape == shape for a in arrays)
