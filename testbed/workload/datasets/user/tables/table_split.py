"""The choice of a table's test rows, if it has no test files."""

from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from testbed.spec.table_reference import TableReference
from testbed.workload.datasets.base import Array, DataCaveat
from testbed.workload.datasets.user.likeness import Likeness, find_copies, hash_rows, is_arranged, is_series
from testbed.workload.datasets.user.split import Split, Splitter
from testbed.workload.datasets.user.tables.sheet import NO_NAME, Sheet, list_chunks
from testbed.workload.datasets.user.tables.table_features import Features, number_cells

MAX_CANDIDATES = 100
"""Number of unused columns, from both ends of a table, that may be chosen for `split_by`."""


class UnusedColumns:
    """The unused columns, one of which may name the patient or another unit of similar rows."""

    def __init__(self, sheets: list[Sheet], is_kept: Array) -> None:
        self._sheets, self._is_kept = sheets, is_kept

    def find_units(self, likeness: Likeness) -> dict[str, Array]:
        """Return each row's unit, for each column whose equal values mark similar rows."""
        names = list(dict.fromkeys(name for sheet in self._sheets for name in sheet.columns))
        del names[MAX_CANDIDATES // 2 : -MAX_CANDIDATES // 2]
        found = {}
        for name in names:
            cells = pa.chunked_array(
                [chunk for sheet in self._sheets for chunk in list_chunks(self._get_text(sheet, name))]
            )
            codes = np.asarray(cells.combine_chunks().dictionary_encode().indices)
            is_empty = pc.equal(cells, "").to_numpy()
            if likeness.has_similar_rows(self._separate(np.where(is_empty, -1, codes))):
                parts = [
                    sheet.read_names(name, NO_NAME) if name in sheet.columns else np.full(len(sheet), "", object)
                    for sheet in self._sheets
                ]
                found[name] = self._separate(number_cells(np.concatenate(parts), "", [])[1])
        return found

    @staticmethod
    def _get_text(sheet: Sheet, name: str) -> Any:
        column = sheet.columns.get(name, pa.nulls(len(sheet)))
        return column.cast(pa.string()).fill_null("")

    def _separate(self, codes: Array) -> Array:
        """Number the units of the kept rows from 0. A row without a value is a unit of its own."""
        codes = codes[self._is_kept]
        keys = np.where(codes < 0, codes.max() + 1 + np.arange(len(codes)), codes)
        units: Array = (np.cumsum(np.bincount(keys) > 0) - 1)[keys]
        return units


def split_table(
    table: TableReference, splitter: Splitter, features: Features, labels: Array, units: Array | None,
    unused: UnusedColumns, caveats: list[DataCaveat],
) -> Split:  # fmt: skip
    """Choose the test rows."""
    if table.split_by is False:
        return splitter.split_rows()
    values = features.values
    copies = find_copies(hash_rows(values), values)
    if table.split_by and units is not None:
        return splitter.split_by(table.split_by, units, copies)
    targets = labels if labels.ndim == 1 else labels[:, 0]
    likeness = Likeness(values, features.widths, splitter.sites, targets, has_classes=labels.dtype.kind != "f")
    columns = unused.find_units(likeness)

    def read(rows: Array) -> tuple[Array, Array]:
        return values[rows], splitter.classes[rows]

    is_sorted = is_arranged(values, targets if labels.dtype.kind == "f" else None, splitter.sites)
    has_windows = is_series(read, splitter.sites, values.shape[1], is_sorted=is_sorted)
    split = splitter.choose(columns, copies, is_series=has_windows)
    split = split or splitter.split_rows()
    for name, column in list(columns.items())[:1]:
        if np.isin(column[split.is_test], column[~split.is_test]).mean() > 0.1:
            text = f'rows with the same "{name}" are alike and occur in both the training and the test set'
            action = 'holding them out together would leave a class or a site out of one set, so give a "test" file'
            caveats.append((f"{text}, which inflates the scores", action))
    return split
