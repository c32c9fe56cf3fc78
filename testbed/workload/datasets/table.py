"""Datasets in CSV or Parquet files with a label column. Values are unchanged unless an option says otherwise."""

from __future__ import annotations

import glob
import gzip
import os
from dataclasses import replace

import numpy as np
import pandas as pd

from testbed.spec.parsing.diagnostics import format_unknown
from testbed.spec.table_reference import TABLE_SUFFIXES, TableReference
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.lazy import select_test_rows
from testbed.workload.datasets.validation import MAX_MAGNITUDE, Metadata, check_arrays

MAX_CLASSES = 100
"""Maximum number of distinct integer labels, other than 0 to N - 1, that are read as classes."""
MAX_LISTED = 8
"""Maximum number of names in a message."""


def list_table_files(table: TableReference) -> tuple[dict[str, str], dict[str, str]]:
    """Return the training files and the test files, by site name."""
    root = os.path.dirname(table.path)
    test = _match_files(os.path.normpath(os.path.join(root, table.test))) if isinstance(table.test, str) else []
    if table.sites:
        train = {site: os.path.normpath(os.path.join(root, file)) for site, file in table.sites.items()}
    else:
        train = _name_files([file for file in _match_files(table.path) if file not in test])
    return train, _name_files(test)


def _match_files(pattern: str) -> list[str]:
    """Expand a pattern. Its leading directories are literal if they exist, even if they contain brackets."""
    if os.path.isfile(pattern):
        return [pattern]
    root = os.path.dirname(pattern)
    while not os.path.isdir(root):
        root = os.path.dirname(root)
    os.listdir(root)  # registers the directory as a dependency even if nothing matches
    return sorted(os.path.join(root, name) for name in glob.glob(os.path.relpath(pattern, root), root_dir=root))


def _name_files(files: list[str]) -> dict[str, str]:
    """Name each file after its stem or, if stems repeat as in `oslo/train.csv`, after its directory."""
    names = [os.path.basename(file) for file in files]
    stems = [name[: -len(next(filter(name.lower().endswith, TABLE_SUFFIXES)))] for name in names]
    for candidates in (stems, [os.path.basename(os.path.dirname(file)) for file in files]):
        if len(set(candidates)) == len(files):
            return dict(zip(candidates, files, strict=True))
    return {file: file for file in files}


def read_table(table: TableReference) -> tuple[dict[str, Array], Metadata]:
    """Read a tabular dataset into arrays.

    Raises:
        DatasetError: If a file is missing or invalid.
    """
    train_files, test_files = list_table_files(table)
    if not train_files or (isinstance(table.test, str) and not test_files):
        raise DatasetError(f"no such file: {table.test if train_files else table.path}; check the path")
    if shared := set(train_files.values()) & set(test_files.values()):
        raise DatasetError(f"{min(shared)} is both a training file and a test file; use separate files")
    frames = {file: _read_file(file) for file in (*train_files.values(), *test_files.values())}
    features = _select_features(table, frames)
    columns = [*features, *table.labels, *([table.group] if table.group else [])]
    notes: list[str] = []
    frames = {file: _clean(table, file, frame[columns], features, notes) for file, frame in frames.items()}
    frame = pd.concat(frames.values(), ignore_index=True)
    sites = np.repeat([*train_files, *test_files], [len(rows) for rows in frames.values()])
    groups = frame[table.group].astype(str).to_numpy(str) if table.group else sites
    is_test = np.arange(len(frame)) >= sum(len(frames[file]) for file in train_files.values())
    if not isinstance(table.test, str):
        for rows in pd.Series(groups).groupby(groups).indices.values():
            is_test[np.asarray(rows)[select_test_rows(len(rows), table.test)]] = True
        if not is_test.any():
            raise DatasetError(f'{table.path}: too few rows to hold out {table.test:.0%}; add rows or a "test" file')
    inputs = _encode_features(table, frame[features], is_test)
    labels, class_names = _encode_labels(table, frame[table.labels], is_test)
    per_site = bool(table.group or table.sites) or len(train_files) > 1
    result: dict[str, Array] = {}
    for split, mask in (("train", ~is_test), ("test", is_test)):
        result |= {f"{split}_inputs": inputs.to_numpy(np.float32)[mask], f"{split}_labels": labels[mask]}
        if per_site and np.isin(groups[mask], groups[~is_test]).all():
            result[f"{split}_groups"] = groups[mask]
    try:
        arrays, metadata = check_arrays(result)
    except ValueError as error:
        raise DatasetError(f"{table.path}: {error}") from None
    notes += [
        f'the feature "{name}" looks like a row number; to exclude it, add "drop: [{name}]"'
        for name in features
        if not table.features and all(_is_row_number(rows[name]) for rows in frames.values())
    ]
    return arrays, replace(
        metadata, per_site=per_site, feature_names=tuple(inputs.columns), class_names=class_names, notes=tuple(notes)
    )


def _is_row_number(column: pd.Series[float]) -> bool:
    return len(column) > 10 and column.dtype.kind in "iu" and bool((column.diff().iloc[1:] == 1).all())


def _read_file(file: str) -> pd.DataFrame:
    try:
        if file.lower().endswith((".parquet", ".pq")):
            with open(file, "rb") as stream:  # Arrow would bypass the tracking of dependencies
                frame = pd.read_parquet(stream)
        else:
            with (gzip.open if file.lower().endswith(".gz") else open)(file, "rb") as stream:
                header = stream.readline().decode("utf-8-sig")
            frame = pd.read_csv(
                file, sep=max(",;\t|", key=header.count), encoding="utf-8-sig", skipinitialspace=True, low_memory=False
            )
            if not isinstance(frame.index, pd.RangeIndex):
                raise ValueError("the rows have more fields than the header")
    except UnicodeDecodeError:
        raise DatasetError(f"{file} is not UTF-8 text; save it as UTF-8") from None
    except (OSError, ValueError, EOFError) as error:
        reason = " ".join(str(error).split()).rstrip(".")
        raise DatasetError(f"cannot read {file}: {reason}; expected a table with a header row") from None
    if frame.empty:
        raise DatasetError(f"{file} has no rows; add data or remove the file")
    return frame.rename(columns=lambda name: str(name).strip()).reset_index(drop=True)


def _select_features(table: TableReference, frames: dict[str, pd.DataFrame]) -> list[str]:
    """Return the feature columns in the order of the first file, and check that every file has them."""
    (first_file, first), *_ = frames.items()
    reserved = {*table.labels, table.group, *table.drop}
    features = [name for name in table.features or first.columns if name not in reserved]
    all_columns = {name for frame in frames.values() for name in frame.columns}
    for file, frame in frames.items():
        required = [*table.labels, *filter(None, [table.group]), *features, *table.one_hot]
        for name in [*required, *(name for name in table.drop if name not in all_columns)]:
            if name not in frame.columns:
                raise DatasetError(f"{file}: {format_unknown(name, 'a column', list(frame.columns)).rstrip('.')}")
        if not table.features and (extra := [name for name in frame.columns if name not in {*reserved, *features}]):
            raise DatasetError(f'{file}: column "{extra[0]}" is not in {first_file}; add "drop: [{extra[0]}]"')
    if not features:
        raise DatasetError(f"{first_file} has no feature columns; expected at least one besides the label")
    return features


def _clean(
    table: TableReference, file: str, frame: pd.DataFrame, features: list[str], notes: list[str]
) -> pd.DataFrame:
    """Check that a file's features are numbers and that no value is missing, applying the `missing` option."""
    frame = frame.copy()
    invalid = {}
    for name in (name for name in features if name not in table.one_hot):
        numbers = pd.to_numeric(frame[name].astype(object), errors="coerce").astype(float)
        if (is_invalid := (numbers.isna() & frame[name].notna()) | (numbers.abs() >= MAX_MAGNITUDE)).any():
            invalid[name] = int(is_invalid.to_numpy().argmax())
        elif frame[name].dtype.kind not in "iu":
            frame[name] = numbers
    for name, row in invalid.items():
        problem = f'{file}, row {row + 1}: "{frame[name].iloc[row]}" in column "{name}" is not a finite number'
        names = ", ".join(invalid)
        raise DatasetError(f'{problem}; correct it, or add "one_hot: [{names}]" for categories or "drop: [{names}]"')
    imputed = [name for name in features if name not in table.one_hot] if table.missing == "mean" else []
    missing = frame.drop(columns=imputed).isna()
    if not (incomplete := missing.any(axis="columns")).any():
        return frame
    if not table.missing:
        row = int(incomplete.to_numpy().argmax())
        problem = f'{file}, row {row + 1}: column "{missing.iloc[row].idxmax()}" has no value'
        raise DatasetError(f'{problem} (incomplete rows: {incomplete.sum():,}); add "missing: drop" or "missing: mean"')
    if incomplete.all():
        raise DatasetError(f'{file}: no row is complete; add "drop: [{missing.sum().idxmax()}]"')
    notes.append(f"{incomplete.sum():,} of {len(frame):,} rows of {os.path.basename(file)} are incomplete and dropped")
    return frame[~incomplete]


def _encode_features(table: TableReference, frame: pd.DataFrame, is_test: Array) -> pd.DataFrame:
    categories = [name for name in frame.columns if name in table.one_hot]
    encoded = pd.get_dummies(frame.astype(dict.fromkeys(categories, object)), columns=categories, prefix_sep="=")
    encoded = encoded.astype(float)
    return encoded.fillna(encoded[~is_test].mean())


def _encode_labels(table: TableReference, frame: pd.DataFrame, is_test: Array) -> tuple[Array, tuple[str, ...]]:
    """Return class indices and class names, or float targets and no names."""
    is_numeric = all(pd.api.types.is_numeric_dtype(dtype) for dtype in frame.dtypes)
    if not is_numeric and (len(frame.columns) > 1 or table.task == "regression"):
        raise DatasetError(f"{table.path}: the labels {_format_names(table.labels)} are not all numbers; convert them")
    if len(frame.columns) > 1:
        return frame.to_numpy(np.float32), ()
    values = frame.iloc[:, 0].to_numpy(np.float64 if is_numeric else str)
    classes, indices = np.unique(values, return_inverse=True)
    if is_numeric and table.task != "classification":
        are_indices = np.array_equal(classes, np.arange(len(classes)))
        are_classes = are_indices or (len(classes) <= MAX_CLASSES and (classes == classes.round()).all())
        if table.task == "regression" or not are_classes:
            return values.astype(np.float32), ()
    names = tuple(f"{value:.15g}" if is_numeric else str(value) for value in classes)
    if len(classes) < 2:
        raise DatasetError(f'{table.path}: every label in "{table.labels[0]}" is {names[0]}; expected several classes')
    if len(unseen := np.setdiff1d(indices[is_test], indices[~is_test])):
        hint = 'if the labels are quantities, add "task: regression"' if is_numeric else "remove or merge rare classes"
        raise DatasetError(f'{table.path}: class "{names[unseen[0]]}" occurs only in the test set; {hint}')
    return indices, names


def _format_names(names: list[str]) -> str:
    return ", ".join(names[:MAX_LISTED]) + (", ..." if len(names) > MAX_LISTED else "")
