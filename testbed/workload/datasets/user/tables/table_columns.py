"""The columns that a table's files have in common, as numbers and names."""

import os
from collections import Counter
from dataclasses import dataclass, replace
from itertools import chain

import numpy as np

from testbed.listing import format_names
from testbed.spec.parsing.diagnostics import find_closest, format_unknown, quote
from testbed.spec.table_reference import TableReference
from testbed.workload.datasets.base import Array, DatasetError
from testbed.workload.datasets.labels import fold_name, split_words
from testbed.workload.datasets.user.leakage import MIN_VALUES, is_row_number
from testbed.workload.datasets.user.tables.sheet import NO_NAME, Sheet, fold_category, read_sheet
from testbed.workload.datasets.user.tables.table_files import list_label_files
from testbed.workload.datasets.user.tables.table_problems import TableProblems, format_yaml_list

MAX_CLASSES = 100
"""Number of different whole numbers in a label above which they are a quantity, unless they count from 0 or 1."""
_IDENTIFIERS = (["id"], ["idx"], ["index"], ["level", "0"], ["row"])


@dataclass
class Columns:
    """The used cells of all files, one file after another."""

    numeric: list[str]
    numbers: Array
    """A row for each of the `numeric` features, with NaN for missing values."""
    categorical: list[str]
    others: dict[str, Array]
    """The other features, the labels, `group` and `split_by`: floats with NaN, or strings that may be empty."""

    def find_missing(self) -> dict[str, Array]:
        """Return the mask of the missing values of each column that has any."""
        masks = {
            self.numeric[row]: np.isnan(self.numbers[row]) for row in np.flatnonzero(np.isnan(self.numbers).any(1))
        }
        for name, values in self.others.items():
            masks[name] = values == "" if values.dtype == object else np.isnan(values)
        return {name: mask for name, mask in masks.items() if mask.any()}

    def select(self, mask: Array) -> Columns:
        """Return some of the rows."""
        if mask.all():
            return self
        others = {name: values[mask] for name, values in self.others.items()}
        return replace(self, numbers=self.numbers[:, mask], others=others)


def read_sheets(
    table: TableReference, files: list[str], notes: list[str], problems: TableProblems
) -> tuple[list[Sheet], list[str]]:
    """Return the files that can be read, with their labels, and the names of the label columns."""
    sheets = []
    labels = [] if table.label_files else table.labels
    may_be_text = files == [table.path] and table.path.endswith(".txt") and bool(labels)
    hint = f"if the file is a text rather than a table, use {table.path}:characters"
    label_files = list_label_files(table, files) if table.label_files else []
    for index, file in enumerate(files):
        try:
            sheet = read_sheet(file, [] if label_files else labels, notes)
            if label_files:
                labels = _add_labels(sheet, read_sheet(label_files[index], [], notes), labels, table.drop)
            sheets.append(sheet)
        except DatasetError as error:
            problems.add(f"{error}; {hint}" if may_be_text else str(error))
    if not sheets:
        problems.raise_all()
    if may_be_text and fold_name(labels[0]) not in map(fold_name, sheets[0].columns):
        problem = format_unknown(labels[0], "a column", list(sheets[0].columns)).rstrip(".")
        raise DatasetError(f"{table.path}: {problem}; {hint}")
    return sheets, labels


def _add_labels(sheet: Sheet, source: Sheet, names: list[str], dropped: list[str]) -> list[str]:
    """Add the columns of a file of labels to its file of features. Return their `names`, which the first file sets."""
    if not source.has_header and len(source) == len(sheet) + 1:
        numbered = {str(column[0]): column[1:] for column in source.columns.values()}
        if list(numbered) == list(map(str, range(len(source.columns)))):  # the header that pandas writes
            source = replace(source, columns=numbered, lines=source.lines[1:])
    if len(source) != len(sheet):
        problem = f"{source.file} has {len(source):,} rows of labels, but {sheet.file} has {len(sheet):,} rows"
        raise DatasetError(f"{problem}; give each row one label, in the same order")
    headings = {fold_name(name): name for name in sheet.columns if not name.isdecimal()}
    keys = [name for name in source.columns if fold_name(name) in headings and len(source.columns) > 1]
    for key in keys:  # such as an ID, which shows whether the rows belong together
        pairs = zip(source.read_names(key), sheet.read_names(headings[fold_name(key)]), strict=True)
        for row, (first, second) in enumerate(pairs):
            if first != second and fold_category(first) != fold_category(second):
                problem = f'{source.locate(row, key)}: "{key}" is {quote(first)}, but {quote(second)} in {sheet.file}'
                raise DatasetError(f"{problem}; sort both files alike, or remove the column from the labels")
    own = [name for name in source.columns if name not in (*keys, *source.index, *dropped)]
    for name in own if len(own) > 1 else ():
        cells = source.read_names(name)
        if all(map(str.isdecimal, cells)) and is_row_number(cells.astype(float), allow_gaps=fold_name(name) == "id"):
            raise DatasetError(f'{source.file}: column "{name}" numbers the rows, so it is no label; add it to "drop"')
    for name in set(dropped).intersection(source.columns):
        sheet.columns.setdefault(name, source.columns[name])
    if not own or (names and len(own) != len(names)):
        raise DatasetError(f"{source.file} has {len(own)} columns of labels; expected {len(names) or 'at least one'}")
    if names and set(map(fold_name, own)) == set(map(fold_name, names)):
        own.sort(key=lambda name: list(map(fold_name, names)).index(fold_name(name)))
    names = names or [f"label {name}" if name.isdecimal() else name for name in own]
    for name, heading in zip(names, own, strict=True):
        sheet.columns.pop(headings.get(fold_name(name), name), None)
        sheet.columns[name], sheet.sources[name] = source.columns[heading], source
    return names


def select_features(table: TableReference, sheets: list[Sheet], problems: TableProblems) -> list[str]:
    """Spell the columns of all files alike, and return the feature columns in the order that most files have."""
    roles = filter(None, [table.group, table.unit_column, table.time_column])
    required = [*table.labels, *roles, *table.features, *table.one_hot]
    spellings = {fold_name(name): name for name in (*table.drop, *required)}
    reserved = {*table.labels, table.group, table.unit_column, *table.drop}
    reserved |= {table.time_column}.difference(table.features, table.one_hot)
    layouts = []
    for sheet in sheets:
        keys = {name: fold_name(name) for name in sheet.columns}
        counts = Counter(keys.values())
        names = {name: spellings.setdefault(key, name) if counts[key] == 1 else name for name, key in keys.items()}
        sheet.columns = {names[name]: column for name, column in sheet.columns.items()}
        ignored = reserved | {names.get(name) for name in sheet.index}.difference(required)
        layouts.append(tuple(name for name in table.features or sheet.columns if name not in ignored))
    features = list(dict.fromkeys(chain(Counter(layouts).most_common(1)[0][0], *layouts)))
    all_columns = {name for sheet in sheets for name in sheet.columns}
    unknown = [name for name in (*required, *table.drop) if name not in all_columns]
    for name in unknown:
        problems.add(f"{sheets[0].file}: {format_unknown(name, 'a column', list(sheets[0].columns)).rstrip('.')}")
    _check_layouts(table, sheets, [name for name in (*required, *features) if name in all_columns], problems)
    if not features:
        problems.add(f"{sheets[0].file} has no feature columns; expected at least one besides the label")
    intended = {find_closest(name, features) for name in unknown}  # these are probably not features
    return [name for name in features if name not in intended]


def _check_layouts(table: TableReference, sheets: list[Sheet], names: list[str], problems: TableProblems) -> None:
    """Record the columns that only some files have."""
    only_labels = [sheet for sheet in sheets if sheet.columns.keys() - sheet.index == set(table.labels)]
    if only_labels and any(table.labels[0] not in sheet.columns for sheet in sheets):
        problem = f"{only_labels[0].file} has only labels, and other files have only features"
        raise DatasetError(f'{problem}; set "label" to a pattern of the files of labels, such as ./sites/*_y.csv')
    essential = {*table.labels, table.group, table.unit_column, table.time_column}
    used = dict.fromkeys(names)
    for sheet in sheets:
        lacking = [name for name in used if name not in sheet.columns]
        for name in essential.intersection(lacking):
            problems.add(f"{sheet.file}: {format_unknown(name, 'a column', list(sheet.columns)).rstrip('.')}")
        if features := [name for name in lacking if name not in essential]:
            owner = next(other.file for other in sheets if features[0] in other.columns)
            owner = os.path.relpath(owner, os.path.dirname(sheet.file))
            problem = f"{sheet.file} lacks {format_names(map(quote, features))}, which {owner} has"
            omit = 'remove it from "features"' if table.features else problems.extend("drop", features)
            problems.add(f"{problem}; give every file the same features, or {omit}")


def read_columns(table: TableReference, sheets: list[Sheet], features: list[str], problems: TableProblems) -> Columns:
    """Convert the used columns, and record their invalid and missing cells."""
    names = dict.fromkeys(filter(None, [*features, *table.labels, table.group, table.unit_column]))
    used = [name for name in names if all(name in sheet.columns for sheet in sheets)]  # the others have been reported
    not_numeric = {*table.one_hot, *table.labels, table.group, table.unit_column}
    numeric = [name for name in used if name not in not_numeric]
    parsed = numeric + [name for name in used if name in table.labels]
    offsets = np.cumsum([0, *map(len, sheets)])
    numbers, is_invalid = np.empty((len(parsed), offsets[-1])), np.zeros((len(parsed), offsets[-1]), bool)
    for sheet, start, stop in zip(sheets, offsets, offsets[1:], strict=False):
        sheet.missing_values, sheet.numeric = set(map(fold_name, table.missing_values)), parsed
        sheet.read_numbers(parsed, numbers[:, start:stop], is_invalid[:, start:stop])

    def read_names(name: str) -> Array:
        markers = ("",) if name in table.one_hot and not table.missing else NO_NAME
        return np.concatenate([sheet.read_names(name, markers) for sheet in sheets])

    others = dict(zip(parsed[len(numeric) :], numbers[len(numeric) :].copy(), strict=True))
    may_have_names = len(table.labels) == len(others) == 1 and table.task != "regression"
    if may_have_names and _are_names(parsed[-1], sheets, numbers[-1], is_invalid[-1]):
        del others[parsed.pop()]
    problems.check_numbers(parsed, sheets, numbers, is_invalid)
    others |= {name: read_names(name) for name in used if name in not_numeric and name not in others}
    columns = Columns(numeric, numbers[: len(numeric)], [name for name in features if name in table.one_hot], others)
    invalid = {name: mask for name, mask in zip(parsed, is_invalid, strict=False) if mask.any()}
    missing = {}
    for name, mask in columns.find_missing().items():
        if problems.is_resolved_by("one_hot", name):
            mask = np.concatenate([sheet.read_names(name, ("",)) == "" for sheet in sheets])
        missing[name] = mask & ~invalid[name] if name in invalid else mask  # invalid cells have been reported
    problems.check_missing(sheets, missing)
    if not table.features:
        _check_row_numbers(columns, offsets, problems)
    return columns


def _are_names(name: str, sheets: list[Sheet], numbers: Array, is_invalid: Array) -> bool:
    """Return whether a label column holds class names, as opposed to numbers or quantities with a few invalid cells."""
    values = np.unique(numbers[~np.isnan(numbers)])
    are_few, are_whole = len(values) <= MAX_CLASSES, bool((values == values.round()).all())
    if are_few and are_whole:  # (1) and 2- are grades rather than negative numbers
        return bool(is_invalid.any()) or any(sheet.has_marked_negatives(name) for sheet in sheets)
    return bool(is_invalid.mean() > (0.1 if are_few else 0.5))


def _check_row_numbers(columns: Columns, offsets: Array, problems: TableProblems) -> None:
    """Record the features that number the rows of the largest file or of all files, or that are named as IDs."""
    largest = int(np.diff(offsets).argmax())
    rows = slice(offsets[largest], offsets[largest + 1])
    head = np.sort(columns.numbers[:, rows][:, :MIN_VALUES], axis=1)
    is_possible = (np.isnan(head) | (head == head.round())).all(axis=1) & np.diff(head, axis=1).all(axis=1)
    for index in np.flatnonzero(is_possible):
        name, column = columns.numeric[index], columns.numbers[index]
        words = split_words(name)
        is_named = words in _IDENTIFIERS or words[-1:] == ["id"]
        if is_row_number(column[rows], allow_gaps=is_named) or (len(offsets) > 2 and is_row_number(column)):
            fix = f'{problems.extend("drop", [name])}, or list it in "features" if it is a measurement'
            problems.add(f'column "{name}" numbers the rows, which can reveal the label; {fix}')


def find_complete(
    table: TableReference, sheets: list[Sheet], columns: Columns, notes: list[str]
) -> tuple[Array, Array]:
    """Return the mask of the rows that have a label, a site and a unit, and that of the rows that `missing` keeps."""
    features = {*columns.numeric, *columns.categorical}
    imputed = features if table.missing == "mean" else set()
    missing = {name: mask for name, mask in columns.find_missing().items() if name not in imputed}
    is_labelled, is_kept = np.ones((2, columns.numbers.shape[1]), bool)
    for name, mask in missing.items():
        is_kept &= ~mask
        if name not in features:
            is_labelled &= ~mask
    start = 0
    for sheet in sheets:
        rows = slice(start, start + len(sheet))
        start = rows.stop
        if not is_kept[rows].any():
            listed = format_yaml_list([*table.drop, max(missing, key=lambda name: missing[name][rows].sum())])
            raise DatasetError(f'{sheet.file}: no row is complete; use "missing: mean", or add "drop: {listed}"')
        if count := np.count_nonzero(~is_kept[rows]):
            name = os.path.basename(sheet.file)
            notes.append(f"{count:,} of {len(sheet):,} rows of {name} are incomplete and dropped")
    return is_labelled, is_kept
