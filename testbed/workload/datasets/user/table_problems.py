"""Collection of all problems in a table's cells, so that one message can give the options that resolve them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from contextlib import suppress

import numpy as np
import pandas as pd
import yaml

from testbed.spec.table_reference import TableReference
from testbed.spec.user_code import LORA_HINT
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.user.cells import Sheet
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
        self._table = table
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

    def check_numbers(self, name: str, sheets: list[Sheet], columns: list[tuple[Array, Array]]) -> None:
        """Record the cells that are neither numbers nor missing, given a column's `Sheet.read_numbers` in each file."""
        masks = [is_invalid | (np.abs(numbers) >= MAX_MAGNITUDE) for numbers, is_invalid in columns]
        affected = [(sheet, mask) for sheet, mask in zip(sheets, masks, strict=True) if mask.any()]
        if not affected:
            return
        cells = pd.concat([sheet.frame[name][mask].astype("str") for sheet, mask in affected])
        num_numbers = sum(int((np.abs(numbers) < MAX_MAGNITUDE).sum()) for numbers, _ in columns)
        sheet, mask = affected[0]
        problem = f'{sheet.locate(int(mask.argmax()))}: "{cells.iloc[0]}" in column "{name}" is not a finite number'
        values = np.concatenate([numbers for numbers, _ in columns])
        is_measured = len(np.unique(values[np.isfinite(values)])) > FEW_CATEGORIES
        self.add(f"{problem}; {self._suggest(name, cells, is_text=len(cells) >= num_numbers, is_measured=is_measured)}")

    def _suggest(self, name: str, cells: pd.Series[str], *, is_text: bool, is_measured: bool) -> str:
        """Return the fix for a column's invalid `cells`, given whether they prevail and whether it has many numbers."""
        distinct = list(cells.unique())
        is_label = name in self._table.labels
        are_words = not any(map(str.isdigit, "".join(distinct)))
        repeats = len(distinct) <= min(MAX_CATEGORIES, len(cells) / 2)
        are_quantities = all(map(_QUANTITY.fullmatch, distinct))
        if len(distinct) <= MAX_MARKERS and (is_measured or is_label or not is_text):
            self._needs_missing = not self._table.missing
            return f"correct it, or {self._extend('missing_values', distinct)} if it stands for a missing value"
        if is_label:
            return "write it as a plain number such as -1234.5"
        if is_measured or not is_text or (are_quantities and not (repeats and len(distinct) <= FEW_CATEGORIES)):
            return f"write it as a plain number such as -1234.5, or {self._extend('drop', [name])}"
        if _is_prose(distinct) and (len(distinct) > FEW_CATEGORIES or self.features == [name]):
            hint = f"to fine-tune a language model on this text, {LORA_HINT}"
            if self.features == [name] and not repeats:
                return hint
            return f"{hint}; otherwise, {self._extend('one_hot' if repeats else 'drop', [name])}"
        if repeats or (are_words and len(distinct) <= FEW_CATEGORIES):
            return f"correct it, or {self._extend('one_hot', [name])} for categories"
        if self.features == [name]:
            return f"it is the only feature; if it holds text, {LORA_HINT}"
        return f"it has {len(distinct):,} different values, so {self._extend('drop', [name])}"

    def check_missing(self, sheets: list[Sheet], masks: list[pd.DataFrame]) -> None:
        """Record features without any value, and missing values without a `missing` option, given each file's mask."""
        table = self._table
        for name in masks[0].columns:
            is_feature = name not in (*table.labels, table.group, table.split_by)
            empty = [sheet.file for sheet, mask in zip(sheets, masks, strict=True) if mask[name].all()]
            if empty and not is_feature:
                self.add(f'{empty[0]}: no row has a value in column "{name}"; fill it in, or omit the file')
                masks = [mask.drop(columns=name) for mask in masks]
            elif len(empty) == len(sheets):
                self.add(f'{empty[0]}: column "{name}" has no value in any row; {self._extend("drop", [name])}')
        masks = [mask.drop(columns=self._options.get("drop", []), errors="ignore") for mask in masks]
        counts = [int(mask.any(axis="columns").sum()) for mask in masks]
        if table.missing or not any(counts):
            return
        index = int(np.flatnonzero(counts)[0])
        row = int(masks[index].any(axis="columns").to_numpy().argmax())
        problem = f'{sheets[index].locate(row)}: column "{masks[index].iloc[row].idxmax()}" has no value'
        self.add(f'{problem} (incomplete rows: {sum(counts):,}); add "missing: drop" or "missing: mean"')
        self._needs_missing = True

    def _extend(self, option: str, items: list[str]) -> str:
        """Suggest further items for an option, and return the instruction."""
        existing = getattr(self._table, option)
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


def _is_prose(cells: list[str]) -> bool:
    """Return whether most cells have at least three words, or a phrase in a script without spaces."""
    return 2 * sum(bool(_PROSE.search(cell[:200])) for cell in cells) > len(cells)


def format_yaml_list(items: Iterable[str]) -> str:
    """Format distinct strings as a YAML list, with quotation marks only where they are needed."""
    return f"[{', '.join(map(_quote, dict.fromkeys(items)))}]"


def _quote(text: str) -> str:
    with suppress(yaml.YAMLError, ValueError):
        if yaml.safe_load(f"[{text}]") == [text] and not text[0].isdigit():
            return text
    return json.dumps(text, ensure_ascii=False) if "'" in text else f"'{text}'"
