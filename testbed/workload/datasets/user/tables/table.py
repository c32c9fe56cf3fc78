"""Datasets in tables with a label column. Values are unchanged unless an option says otherwise."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

import numpy as np
import pandas as pd
import pyarrow as pa

from testbed.spec.table_reference import TableReference
from testbed.workload.datasets.base import Array, DataCaveat, DatasetError, Metadata
from testbed.workload.datasets.user.split import Split
from testbed.workload.datasets.user.tables.all_columns import Column, has_long_numbers, read_unparsed
from testbed.workload.datasets.user.tables.idle_sites import omit_idle_sites
from testbed.workload.datasets.user.tables.sheet import Sheet, fold_category
from testbed.workload.datasets.user.tables.split_rule import TableForm
from testbed.workload.datasets.user.tables.table_columns import (
    Columns,
    find_complete,
    read_columns,
    read_sheets,
    select_features,
)
from testbed.workload.datasets.user.tables.table_features import Features, encode_labels, number_cells
from testbed.workload.datasets.user.tables.table_files import list_table_files, pair_files
from testbed.workload.datasets.user.tables.table_problems import TableProblems
from testbed.workload.datasets.user.tables.table_split import TableSplitter
from testbed.workload.datasets.user.validation import PAIRED_GROUPS, check_arrays


@contextmanager
def _use_system_allocator() -> Iterator[None]:
    """Let Arrow return memory that it has freed. Its own allocator keeps some 20 MB, which doubles a small read."""
    previous = pa.default_memory_pool()
    pa.set_memory_pool(pa.system_memory_pool())
    try:
        yield
    finally:
        pa.set_memory_pool(previous)


@_use_system_allocator()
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
    notes: list[str] = []
    problems = TableProblems(table)
    sheets, label_names = read_sheets(table, [*train_files.values(), *test_files.values()], notes, problems)
    table = problems.table = replace(table, labels=label_names)
    pa.default_memory_pool().release_unused()  # what splitting needed
    headings = [list(sheet.columns) for sheet in sheets]  # `select_features` respells them
    problems.features = select_features(table, sheets, problems)
    columns = read_columns(table, sheets, problems.features, problems)
    problems.raise_all()
    is_labelled, is_kept = find_complete(table, sheets, columns, notes)
    files = np.repeat(np.arange(len(sheets)), list(map(len, sheets)))[is_labelled]
    all_columns = [] if test_files else _take_columns(table, sheets, headings, columns, is_labelled)
    del sheets
    pa.default_memory_pool().release_unused()

    # The test rows are chosen before `missing: drop` applies, because the incomplete rows depend on the features.
    columns, is_kept = columns.select(is_labelled), is_kept[is_labelled]
    site_names, sites = _number_sites(table, columns, [*train_files, *test_files], files, notes)
    labels, class_names = encode_labels(table, [columns.others[name] for name in table.labels], notes)
    _check_coding(table, class_names, labels, site_names, sites)
    units = None
    if table.unit_column:
        _, units = number_cells(columns.others[table.unit_column], f'column "{table.unit_column}"', notes)
    if test_files:
        split = Split(files >= len(train_files), "the test files" if len(test_files) > 1 else "the test file", units)
        features = Features(table, columns.select(is_kept), notes)
    else:
        classes = labels if class_names else np.zeros(len(labels), np.int64)
        splitter = TableSplitter(table, TableForm(all_columns, files, sites, classes), labels)
        split = splitter.split()
        is_kept = _drop_untrained(is_kept, split.is_test, classes, notes)
        features = Features(table, columns.select(is_kept), notes)
        splitter.check_features(split, features, is_kept)
        del splitter
    del columns, all_columns
    is_test, labels, sites, files = (values[is_kept] for values in (split.is_test, labels, sites, files))
    split = replace(split, is_test=is_test, units=None if split.units is None else split.units[is_kept])
    if class_names:  # a class may have no complete row
        present, labels = np.unique(labels, return_inverse=True)
        class_names = tuple(class_names[index] for index in present)
    _check_split(table, is_test, labels, class_names, sites, None if test_files else site_names)
    caveats = _find_shared_units(table, split) if test_files else []
    caveats += _find_disjoint_classes(class_names, labels, site_names, sites)

    per_site = bool(table.group or table.sites) or len(train_files) > 1
    is_shared = isinstance(table.test, str) and len(test_files) == 1 and len(train_files) > 1 and not table.group
    trained = np.unique(sites[~is_test])
    no_site = len(trained)  # such test rows count only in the overall scores
    groups = np.where(np.isin(sites, trained), np.searchsorted(trained, sites), no_site).astype(np.int32)
    features.impute(~is_test & ~np.isin(site_names, table.idle)[sites], notes)
    result: dict[str, Array] = {}
    for key, mask in (("train", ~is_test), ("test", is_test)):
        result |= {f"{key}_inputs": features.encode(mask), f"{key}_labels": labels[mask]}
        if per_site and no_site not in groups[mask] and not (key == "test" and is_shared):
            result[f"{key}_groups"] = groups[mask]
    arrays, metadata = _check_arrays(table, result, is_own_split=not test_files)
    if split.units is not None:
        arrays["train_units"] = split.units[~is_test].astype(np.int32)
    if per_site and test_files and not is_shared:
        owners = [] if table.group else pair_files(list(train_files.values()), list(test_files.values()))
        for file, owner in enumerate(owners, len(train_files)):
            if owner >= 0:
                groups[files == file] = groups[files.searchsorted(owner)]
        if groups[is_test].min() < no_site and not np.array_equal(groups[is_test], arrays.get("test_groups", ())):
            arrays[PAIRED_GROUPS] = groups[is_test]
    metadata = replace(
        metadata, per_site=per_site, feature_names=features.names, notes=tuple(notes), split_rule=split.rule,
        group_names=tuple(site_names[site] for site in trained) if per_site else (),
        class_names=tuple(table.labels) if metadata.class_axis else class_names, caveats=(*caveats, *metadata.caveats),
        has_structured_split=split.is_structured,
    )  # fmt: skip
    return omit_idle_sites(arrays, metadata, table.idle) if table.idle else (arrays, metadata)


def _check_arrays(
    table: TableReference, result: dict[str, Array], *, is_own_split: bool
) -> tuple[dict[str, Array], Metadata]:
    """Return `check_arrays`, which looks for copies only if the user has chosen the split."""
    try:
        may_leak = not is_own_split or table.split_by is False
        arrays, metadata = check_arrays(result, check_features=False, check_overlap=may_leak)
    except ValueError as error:
        raise DatasetError(f"{table.path}: {error}") from None
    if is_own_split:
        metadata = replace(metadata, caveats=tuple((text, 'remove "split_by: false"') for text, _ in metadata.caveats))
    return arrays, metadata


def _find_shared_units(table: TableReference, split: Split) -> list[DataCaveat]:
    if split.units is None or not len(
        shared := np.intersect1d(split.units[split.is_test], split.units[~split.is_test])
    ):
        return []
    text = f'{len(shared):,} values of "{table.split_by}" are in both the training and the test files'
    return [(f"{text}, which inflates the scores", "remove them from one set")]


def _take_columns(
    table: TableReference, sheets: list[Sheet], headings: list[list[str]], columns: Columns, rows: Array
) -> list[Column]:
    """Return some rows of all columns other than the labels and the `group`, and free the text of the features."""
    parsed = zip(columns.numeric, columns.numbers, has_long_numbers(columns.numbers), strict=True)
    found = {name: (values, None) for name, values, is_long in parsed if not is_long}
    spellings: dict[str, str] = {}
    for sheet, own in zip(sheets, headings, strict=True):
        for name, heading in zip(sheet.columns, own, strict=True):
            spellings.setdefault(name, heading)
        for name in found:
            del sheet.columns[name]
    omitted = {*table.labels, table.group} - {table.unit_column, table.time_column}
    names = [name for name in spellings if name not in omitted]
    found |= read_unparsed(sheets, [name for name in names if name not in found])
    selection = slice(None) if rows.all() else rows
    return [Column(name, spellings[name], found[name][0][selection], found[name][1]) for name in names]


def _drop_untrained(is_kept: Array, is_test: Array, classes: Array, notes: list[str]) -> Array:
    """Return the mask of the complete rows, without the test rows of a class that has no complete training row."""
    is_trained: Array = np.isin(classes, classes[is_kept & ~is_test])
    if count := np.count_nonzero(is_kept & ~is_trained):
        notes.append(f"{count:,} test rows are dropped too, because all training rows of their class are incomplete")
    return is_kept & is_trained


def _check_coding(
    table: TableReference, names: Sequence[str], labels: Array, site_names: list[str], sites: Array
) -> None:
    """Ask for `task` if some sites seem to count the classes from 0, and the others from 1."""
    if table.task or not names or not all(name.removeprefix("-").isdecimal() for name in names):
        return
    codes = pd.Series(np.array(names, float)[labels]).groupby(sites).unique()
    owners = {tuple(np.sort(values)): site_names[site] for site, values in zip(codes.index, codes, strict=True)}
    low, high = min(owners), max(owners)
    if len(owners) == 2 and len(low) > 1 and np.array_equal(np.add(low, 1), high):
        ranges = ", but ".join(f"{values[0]:g} to {values[-1]:g} at {owners[values]}" for values in (low, high))
        fix = 'number the classes alike, or add "task: classification" to workload.data if the sites\' classes differ'
        raise DatasetError(f'{table.path}: the labels in "{table.labels[0]}" are {ranges}; {fix}')


def _number_sites(
    table: TableReference, columns: Columns, file_names: list[str], files: Array, notes: list[str]
) -> tuple[list[str], Array]:
    """Return the names of the sites, sorted as text, and the site of each row."""
    cells = columns.others[table.group] if table.group else np.array(file_names, object)[files]
    names, indices = number_cells(cells, "the site names", notes)
    ordered, ranks = np.unique(names, return_inverse=True)
    return ordered.tolist(), ranks[indices]


def _check_split(
    table: TableReference, is_test: Array, labels: Array, class_names: Sequence[str], sites: Array,
    site_names: list[str] | None,
) -> None:  # fmt: skip
    """Refuse a single class, an empty test set, and a class or one of `site_names` that is only in the test set."""
    if len(class_names) == 1:
        problem = f'every label in "{table.labels[0]}" is {class_names[0]}'
        raise DatasetError(f"{table.path}: {problem}; expected several classes")
    if not is_test.any():
        name = table.unit_column or table.time_column
        subject = f'values of "{name}"' if name else "complete rows" if table.missing else "rows"
        problem = f"too few {subject} per site to hold out {table.test:.0%}"
        raise DatasetError(f'{table.path}: {problem}; add rows or a "test" file')
    if site_names and len(lost := np.setdiff1d(sites[is_test], sites[~is_test])):
        problem = f"every complete row of {site_names[lost[0]]} is held out"
        raise DatasetError(f'{table.path}: {problem}; use "missing: mean", or add a "test" file')
    if class_names and len(unseen := np.setdiff1d(labels[is_test], labels[~is_test])):
        are_numbers = not any(isinstance(fold_category(name), str) for name in class_names)
        hint = 'if the labels are quantities, add "task: regression"' if are_numbers else "remove or merge rare classes"
        raise DatasetError(f'{table.path}: class "{class_names[unseen[0]]}" occurs only in the test set; {hint}')


def _find_disjoint_classes(
    names: Sequence[str], labels: Array, site_names: list[str], sites: Array
) -> list[DataCaveat]:
    """Find a site that seems to name the two classes differently, such as y and n instead of yes and no."""
    if len(names) not in (4, 6) or all(name.isdigit() for name in names):
        return []
    pairs = {tuple(np.unique(labels[sites == site])): name for site, name in enumerate(site_names)}
    if len(pairs) * 2 != len(names) or any(len(pair) != 2 for pair in pairs):
        return []
    listed = "; ".join(f"{site}: {names[first]}, {names[second]}" for (first, second), site in pairs.items())
    text = f"the sites have different labels ({listed}), which count as {len(names)} classes"
    return [(text, "spell equal classes alike")]
