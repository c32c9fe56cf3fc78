"""Labelled text in tables, for loaders that tokenise it themselves, such as the `lora` template's."""

import logging
import os
from collections.abc import Collection
from dataclasses import dataclass
from decimal import Decimal
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np

from testbed.spec.table_reference import TABLE_SUFFIXES, TableReference
from testbed.workload.datasets.base import TEST_FRACTION, DatasetError
from testbed.workload.datasets.labels import fold_name
from testbed.workload.datasets.user.likeness import find_copies
from testbed.workload.datasets.user.split import Splitter
from testbed.workload.datasets.user.tables.sheet import fold_category
from testbed.workload.datasets.user.tables.table_files import list_table_files
from testbed.workload.datasets.user.tables.text_columns import read_text_columns

log = logging.getLogger(__name__)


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
    """Each site's training set, a map-style dataset of (text, class index) pairs."""
    test: dict[str, TextDataset]
    """Each site's test set, unless it has too few rows for one."""
    class_names: tuple[str, ...]
    """The labels in sorted order, which is that of the class indices."""


def read_labelled_text(files: str | Path, text: str, label: str) -> LabelledText:
    """Read one table of texts and labels per site, and hold out 20% of each for testing.

    Texts and labels are returned exactly as they are written, so `1.1` and `1.10` are two classes. Copies of a text
    are held out together.

    Args:
        files: Pattern of the files, each of which is named after its site.
        text: Name of the text column.
        label: Name of the label column.

    Raises:
        UserError: If a file, a column or a label is missing, or the labels are not classes.
    """
    notes: list[str] = []
    paths = _list_files(os.path.abspath(files))
    tables = {site: read_text_columns(file, text, label, notes) for site, file in paths.items()}
    all_rows = [row for rows in tables.values() for row in rows]
    names = _sort_labels({row.label for row in all_rows})
    if not 2 <= len(names) <= len(all_rows) / 2:
        problem = f'the number of different labels in "{label}" is {len(names):,}, in {len(all_rows):,} rows'
        raise DatasetError(f"{files}: {problem}; expected several classes with several rows each")
    if pair := _find_similar_labels(names):
        notes.append(f'{files}: the labels "{pair[0]}" and "{pair[1]}" are two classes; spell equal classes alike')
    if empty := [row for row in all_rows if not row.text.strip()]:
        notes.append(f"{empty[0].location} has an empty text (such rows: {len(empty):,}); fill it in or remove the row")
    for note in notes:
        _warn_once(note)

    class_to_idx = {name: index for index, name in enumerate(names)}
    data = LabelledText({}, {}, names)
    site_names = list(tables)
    sites = np.repeat(np.arange(len(tables)), list(map(len, tables.values())))
    splitter = Splitter(sites, np.array([class_to_idx[row.label] for row in all_rows]), TEST_FRACTION)
    copies = find_copies(np.array([hash(row.text) for row in all_rows]))
    split = splitter.choose(copies) or splitter.draw_rows()
    for row, site, is_test in zip(all_rows, sites, split.is_test, strict=True):
        dataset = (data.test if is_test else data.train).setdefault(site_names[site], TextDataset([], [], class_to_idx))
        dataset.texts.append(row.text)
        dataset.targets.append(class_to_idx[row.label])
    return data


@cache
def _warn_once(message: str) -> None:
    log.warning("%s", message)


def _sort_labels(labels: Collection[str]) -> tuple[str, ...]:
    """Sort labels by value if all are numbers, and otherwise by their characters."""
    values: dict[str, Any] = {name: fold_category(name) for name in sorted(labels)}
    if all(isinstance(value, Decimal) for value in values.values()):
        return tuple(sorted(values, key=values.__getitem__))
    return tuple(values)


def _find_similar_labels(names: Collection[str]) -> tuple[str, str] | None:
    """Return two labels that may mean one class, such as Sale and sale, or 1 and 1.0."""
    spellings: dict[str, str] = {}
    for name in names:
        first = spellings.setdefault(fold_name(name).removesuffix(".0"), name)
        if first != name:
            return first, name
    return None


def _list_files(pattern: str) -> dict[str, str]:
    if not pattern.lower().endswith(TABLE_SUFFIXES):
        raise DatasetError(f"{pattern} is not a table; use a pattern such as sites/*.csv")
    files, _ = list_table_files(TableReference(pattern, labels=[], test=""))
    if not files:
        raise DatasetError(f"no such file: {pattern}; check the path")
    return files
