"""Collection of all problems in a table's cells, so that one message can give the options that resolve them."""

import re
from collections.abc import Iterable

import numpy as np

from testbed.spec.parsing.yaml_loader import format_yaml
from testbed.spec.table_reference import TableReference
from testbed.spec.user_code import LORA_HINT
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.user.tables.sheet import Sheet
from testbed.workload.datasets.user.validation import MAX_MAGNITUDE

MAX_SHOWN = 12
"""Number of problems that are described. The suggested options cover all of them."""
MAX_MARKERS = 3
"""Number of different cells among numbers that may all stand for a missing value."""
MAX_CATEGORIES = 100
"""Number of different cells above which a column is taken for identifiers or free text."""
FEW_CATEGORIES = 10
"""Number of different cells that may be categories even if they rarely repeat."""
_QUANTITY = re.compile(r"[^\w\s]{0,2}\s*\d[\d.,' ]*\s*[^\d\s]{0,6}")
"""A number with a currency, a comparison or a unit, such as "$1.5", "<0.1" or "70 kg"."""
_PROSE = re.compile(r"[^\W\d]\S* +[^\W\d]\S* +[^\W\d]|[\u0e00-\u0e7f\u3040-\u9fff]{6}")


class TableProblems:
    """The problems that have been found in a table, and the options that resolve them."""

    def __init__(self, table: TableReference) -> None:
        self.table = table
        self._lines: list[str] = []
        self._options: dict[str, list[str]] = {}
        self._needs_missing = False
        self.features: list[str] = []
        """The feature columns, once they are known."""

    def add(self, problem: str) -> None:
        """Record a problem that no option resolves."""
        if problem not in self._lines:
            self._lines.append(problem)

    def is_resolved_by(self, option: str, name: str) -> bool:
        """Return whether a column should be added to `option`."""
        return name in self._options.get(option, ())

    def check_numbers(self, names: list[str], sheets: list[Sheet], numbers: Array, is_invalid: Array) -> None:
        """Record the cells that are neither numbers nor missing, given the results of `Sheet.read_numbers`."""
        magnitudes = np.fmax(np.fmax.reduce(numbers, axis=1), -np.fmin.reduce(numbers, axis=1))
        for index in np.flatnonzero((is_invalid.any(axis=1) | (magnitudes >= MAX_MAGNITUDE))[: len(names)]):
            name, values = names[index], numbers[index]
            mask = is_invalid[index] | (np.abs(values) >= MAX_MAGNITUDE)
            cells = np.concatenate([sheet.read_names(name) for sheet in sheets])[mask]
            valid = values[np.abs(values) < MAX_MAGNITUDE]
            problem = f'{_locate(sheets, mask, name)}: "{cells[0]}" in column "{name}" is not a finite number'
            is_measured = len(np.unique(valid)) > FEW_CATEGORIES
            self.add(
                f"{problem}; {self._suggest(name, cells, is_text=len(cells) >= len(valid), is_measured=is_measured)}"
            )

    def _suggest(self, name: str, cells: Array, *, is_text: bool, is_measured: bool) -> str:
        """Return the fix for a column's invalid `cells`, given whether they prevail and whether it has many numbers."""
        distinct = list(dict.fromkeys(cells))
        is_label = name in self.table.labels
        are_words = not any(map(str.isdigit, "".join(distinct)))
        repeats = len(distinct) <= min(MAX_CATEGORIES, len(cells) / 2)
        are_quantities = all(map(_QUANTITY.fullmatch, distinct))
        if len(distinct) <= MAX_MARKERS and (is_measured or is_label or not is_text):
            self._needs_missing = not self.table.missing
            return f"correct it, or {self.extend('missing_values', distinct)} if it stands for a missing value"
        if is_label:
            return "write it as a plain number such as -1234.5"
        if is_measured or not is_text or (are_quantities and not (repeats and len(distinct) <= FEW_CATEGORIES)):
            return f"write it as a plain number such as -1234.5, or {self.extend('drop', [name])}"
        if _is_prose(distinct) and (len(distinct) > FEW_CATEGORIES or self.features == [name]):
            hint = f"to fine-tune a language model on this text, {LORA_HINT}"
            if self.features == [name] and not repeats:
                return hint
            return f"{hint}; otherwise, {self.extend('one_hot' if repeats else 'drop', [name])}"
        if repeats or (are_words and len(distinct) <= FEW_CATEGORIES):
            return f"correct it, or {self.extend('one_hot', [name])} for categories"
        if self.features == [name]:
            return f"it is the only feature; if it holds text, {LORA_HINT}"
        return f"it has {len(distinct):,} different values, so {self.extend('drop', [name])}"

    def check_missing(self, sheets: list[Sheet], masks: dict[str, Array]) -> None:
        """Record columns without any value, and missing values without a `missing` option, given each column's mask."""
        table = self.table
        starts = np.cumsum([0, *map(len, sheets[:-1])])
        incomplete = {}
        for name, mask in masks.items():
            is_empty = np.logical_and.reduceat(mask, starts)
            file = sheets[is_empty.argmax()].file
            if is_empty.any() and name in (*table.labels, table.group, table.unit_column):
                self.add(f'{file}: no row has a value in column "{name}"; fill it in, or omit the file')
            elif is_empty.all():
                self.add(f'{file}: column "{name}" has no value in any row; {self.extend("drop", [name])}')
            elif not self.is_resolved_by("drop", name):
                incomplete[name] = mask
        is_incomplete = np.any(list(incomplete.values()), axis=0)
        if table.missing or not is_incomplete.any():
            return
        name = next(name for name, mask in incomplete.items() if mask[is_incomplete.argmax()])
        problem = f'{_locate(sheets, is_incomplete, name)}: column "{name}" has no value'
        self.add(f'{problem} (incomplete rows: {is_incomplete.sum():,}); add "missing: drop" or "missing: mean"')
        self._needs_missing = True

    def extend(self, option: str, items: list[str]) -> str:
        """Suggest further items for an option, and return the instruction."""
        existing = getattr(self.table, option)
        self._options.setdefault(option, list(existing)).extend(items)
        return f'{"set" if existing else "add"} "{option}: {format_yaml_list([*existing, *items])}"'

    def raise_all(self) -> None:
        """Raise a `DatasetError` that lists all problems, if there are any."""
        if not self._lines:
            return
        options = [f"{option}: {format_yaml_list(items)}" for option, items in self._options.items()]
        if self._needs_missing:
            options.append("missing: mean")
        lines = self._lines[:MAX_SHOWN]
        if len(self._lines) > 1:
            shown = f", of which these are the first {MAX_SHOWN}" if len(self._lines) > MAX_SHOWN else ""
            lines.insert(0, f"the table has {len(self._lines):,} problems{shown}:")
        if options and (len(lines) > 1 or len(options) > 1):
            lines.append(f"Together, the options for workload.data are {{{', '.join(options)}}}")
        raise DatasetError("\n  ".join(lines))


def _locate(sheets: list[Sheet], mask: Array, name: str) -> str:
    """Return the position of a column's first marked cell, given a mask of the rows of all files."""
    starts = np.cumsum([0, *map(len, sheets)])
    index = int(starts.searchsorted(mask.argmax(), "right")) - 1
    return sheets[index].locate(int(mask.argmax() - starts[index]), name)


def _is_prose(cells: list[str]) -> bool:
    """Return whether most cells have at least three words, or a phrase in a script without spaces."""
    return 2 * sum(bool(_PROSE.search(cell[:200])) for cell in cells) > len(cells)


def format_yaml_list(items: Iterable[str]) -> str:
    """Format distinct strings as a YAML list, with quotation marks only where they are needed."""
    return format_yaml(list(dict.fromkeys(items)), flow_style=True).strip()
