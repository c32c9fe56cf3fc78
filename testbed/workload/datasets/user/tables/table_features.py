"""Encoding of a table's columns as features and classes."""

import resource

import numpy as np
import pandas as pd

from testbed.spec.table_reference import TableReference
from testbed.system.resources import estimate_free_memory
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.labels import merge_names
from testbed.workload.datasets.user.tables.sheet import fold_category
from testbed.workload.datasets.user.tables.table_columns import MAX_CLASSES, Columns
from testbed.workload.datasets.user.tables.table_problems import FEW_CATEGORIES, format_yaml_list

_BINARY_SPELLINGS = (("0", "1"), ("no", "yes"), ("false", "true"))


def number_cells(cells: Array, subject: str, notes: list[str]) -> tuple[tuple[str, ...], Array]:
    """Return the distinct names among some strings, and the index of each string, which is -1 if it is empty."""
    codes, distinct = pd.factorize(cells)
    names, indices = merge_names(filter(None, map(str, distinct)), subject, notes, fold_category)
    return names, np.array([indices.get(str(cell), -1) for cell in distinct])[codes]


def _number_categories(cells: Array, name: str, notes: list[str]) -> tuple[tuple[str, ...], Array]:
    """Like `number_cells`, but no and yes, or false and true, are 0 and 1 if a column has several of these pairs."""
    names, indices = number_cells(cells, f'column "{name}"', notes)
    keys = [str(fold_category(name)) for name in names]
    pairs = [pair for pair in _BINARY_SPELLINGS if not set(pair).isdisjoint(keys)]
    digits = {word: str(digit) for pair in pairs for digit, word in enumerate(pair)}
    if len(pairs) < 2 or any(key.lstrip("-")[:1].isdigit() and key not in digits for key in keys):
        return names, indices
    respelt = np.array([*(digits.get(key, name) for key, name in zip(keys, names, strict=True)), ""], object)
    return number_cells(respelt[indices], "", [])


def encode_labels(table: TableReference, columns: list[Array], notes: list[str]) -> tuple[Array, tuple[str, ...]]:
    """Return class indices and class names, or float targets and no names."""
    if len(columns) > 1:
        return np.stack(columns, axis=1, dtype=np.float32), ()
    if (values := columns[0]).dtype == object:
        names, indices = _number_categories(values, table.labels[0], notes)
        if "NA" in names:
            notes.append('the label "NA" is a class; if it stands for a missing value, add "missing_values: [NA]"')
    else:
        classes, indices = np.unique(values, return_inverse=True)
        if not _are_classes(table, classes):
            return values.astype(np.float32), ()
        names = tuple(f"{value:.15g}" for value in classes)
    return indices, names


def _are_classes(table: TableReference, values: Array) -> bool:
    """Return whether the distinct numbers of a label are classes, rather than a quantity.

    Raises:
        DatasetError: If they could be either.
    """
    if table.task:
        return table.task == "classification"
    if (values != values.round()).any():
        return False
    are_codes = values[0] in (0, 1) and values[-1] - values[0] == len(values) - 1
    if are_codes or len(values) <= FEW_CATEGORIES or table.expects_classes:
        return True
    if len(values) > MAX_CLASSES:
        return False
    extent = f"{len(values)} different whole numbers, from {values[0]:.15g} to {values[-1]:.15g}"
    problem = f'{table.path}: the label "{table.labels[0]}" has {extent}; add one of these lines to workload.data:'
    raise DatasetError(f"{problem}\n  task: regression  # for a quantity\n  task: classification  # for classes")


class Features:
    """The features of all rows. Each categorical column is a single column of indices until it is encoded."""

    def __init__(self, table: TableReference, columns: Columns, notes: list[str]) -> None:
        levels = {name: _number_categories(columns.others[name], name, notes) for name in columns.categorical}
        self.columns, self._num_numeric = [*columns.numeric, *levels], len(columns.numeric)
        self.widths = np.array([1] * self._num_numeric + [len(names) for names, _ in levels.values()])
        """Number of features that each column is encoded as."""
        self._check_memory(table, num_rows=columns.numbers.shape[1])
        self.names = (*columns.numeric, *(f"{name}={item}" for name, (items, _) in levels.items() for item in items))
        self.values = np.empty((columns.numbers.shape[1], len(self.widths)), np.float32)
        self.values[:, : self._num_numeric] = columns.numbers.T
        for position, (_, indices) in enumerate(levels.values(), self._num_numeric):
            self.values[:, position] = np.where(indices < 0, np.nan, indices)
        positions = np.flatnonzero(np.isnan(self.values).any(axis=0))
        self._incomplete = {  # in double precision, for their means
            int(index): (columns.numbers[index] if index < self._num_numeric else self.values[:, index]).copy()
            for index in positions
        }
        self._means: dict[int, Array] = {}

    def _check_memory(self, table: TableReference, num_rows: int) -> None:
        """Refuse categories whose features would take over half of the free memory. Training needs the rest."""
        size = 4 * num_rows * int(self.widths.sum())
        free = estimate_free_memory()
        if (limit := resource.getrlimit(resource.RLIMIT_AS)[0]) != resource.RLIM_INFINITY:
            free = min(free, limit)
        if self.widths.max() > 1 and size > free / 2:
            name = self.columns[self.widths.argmax()]
            problem = f'column "{name}" has {self.widths.max():,} categories, so the features would need'
            problem += f" {size / 1e9:,.1f} GB, which is over half of the free memory ({free / 1e9:,.1f} GB)"
            fix = f'merge rare categories, or move it from "one_hot" to "drop: {format_yaml_list([*table.drop, name])}"'
            raise DatasetError(f"{problem}; {fix}")

    def impute(self, is_train: Array, notes: list[str]) -> None:
        """Let the mean of the training rows replace each missing value."""
        for position, column in self._incomplete.items():
            if not len(known := column[is_train & ~np.isnan(column)]):
                notes.append(f'column "{self.columns[position]}" has no value in any training row, so it is ignored')
                self.values[:, position] = 0 if position < self._num_numeric else np.nan
                continue
            if position < self._num_numeric:
                self.values[np.isnan(column), position] = known.mean()
            else:
                self._means[position] = np.bincount(known.astype(int), minlength=self.widths[position]) / len(known)

    def encode(self, mask: Array) -> Array:
        """Return the features of some rows."""
        inputs = np.zeros((np.count_nonzero(mask), len(self.names)), np.float32)
        inputs[:, : self._num_numeric] = self.values[mask, : self._num_numeric]
        start = self._num_numeric
        for position in range(self._num_numeric, len(self.widths)):
            block = inputs[:, start : start + self.widths[position]]
            start += int(self.widths[position])
            indices = self.values[mask, position]
            is_known = ~np.isnan(indices)
            block[is_known, indices[is_known].astype(int)] = 1
            block[~is_known] = self._means.get(position, 0)
        return inputs
