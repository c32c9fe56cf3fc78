"""Labelled text in CSV or Parquet files, for loaders that tokenise it themselves, such as the `lora` template's."""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from testbed.spec.parsing.diagnostics import format_unknown
from testbed.spec.table_reference import TABLE_SUFFIXES, TableReference
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.labels import fold_name, merge_names
from testbed.workload.datasets.user.cells import NO_NAME, Sheet, fold_category, read_sheet
from testbed.workload.datasets.user.lazy_inspection import TEST_FRACTION, select_test_rows
from testbed.workload.datasets.user.table import list_table_files


@dataclass(frozen=True)
class TextDataset:
    """Map-style dataset of (text, class index) pairs, with the attributes of torchvision's datasets."""

    texts: list[str]
    targets: list[int]
    class_to_idx: dict[str, int]

    def __len__(self) -> int:
        return len(self.texts)

    def __getitem__(self, index: int) -> tuple[str, int]:
        return self.texts[index], self.targets[index]


@dataclass(frozen=True)
class LabelledText:
    """Training and test sets by site name, and the class names that all sites share."""

    train: dict[str, TextDataset]
    test: dict[str, TextDataset]
    class_names: tuple[str, ...]


def read_labelled_text(files: str | Path, text: str, label: str) -> LabelledText:
    """Read one table per site, and hold out 20% of each. Cells, classes and the split are as in `workload.data`.

    Args:
        files: Pattern of the files, each of which is named after its site.
        text: Name of the text column.
        label: Name of the label column.

    Raises:
        DatasetError: If a file, a column or a value is missing, or the labels are not classes.
    """
    columns = {}
    for site, file in _list_files(os.path.abspath(files)).items():
        sheet = read_sheet(file, [label], notes=[])
        columns[site] = (_read_column(sheet, text, frozenset([""])), _read_column(sheet, label, NO_NAME))
    all_labels = [cell for _, labels in columns.values() for cell in labels]
    names, indices = merge_names(all_labels, "the labels", [], fold_category)
    if not 2 <= len(names) <= len(all_labels) / 2:
        problem = f'the number of different labels in "{label}" is {len(names):,}, in {len(all_labels):,} rows'
        raise DatasetError(f"{files}: {problem}; expected several classes with several rows each")

    class_to_idx = {name: index for index, name in enumerate(names)}
    data = LabelledText({}, {}, names)
    for site, (texts, labels) in columns.items():
        is_test = np.zeros(len(texts), bool)
        is_test[select_test_rows(len(texts), TEST_FRACTION)] = True
        for split, rows in ((data.train, ~is_test), (data.test, is_test)):
            if rows.any():
                targets = [indices[cell] for cell in labels[rows]]
                split[site] = TextDataset(texts[rows].tolist(), targets, class_to_idx)
    return data


def _list_files(pattern: str) -> dict[str, str]:
    if not pattern.lower().endswith(TABLE_SUFFIXES):
        raise DatasetError(f"{pattern} is not a table; use a pattern such as sites/*.csv")
    files, _ = list_table_files(TableReference(pattern, labels=[]))
    if not files:
        raise DatasetError(f"no such file: {pattern}; check the path")
    return files


def _read_column(sheet: Sheet, name: str, markers: frozenset[str]) -> Array:
    """Return the cells of a column, none of which may be one of the `markers` of a missing value."""
    headings = {fold_name(heading): heading for heading in sheet.frame.columns}
    if fold_name(name) not in headings:
        raise DatasetError(f"{sheet.file}: {format_unknown(name, 'a column', headings.values()).rstrip('.')}")
    cells = sheet.read_names(headings[fold_name(name)], markers)
    missing = np.flatnonzero(cells == "")
    if len(missing):
        problem = f'{sheet.locate(missing[0])}: column "{name}" has no value (incomplete rows: {len(missing):,})'
        raise DatasetError(f"{problem}; fill it in or remove the row")
    return cells
