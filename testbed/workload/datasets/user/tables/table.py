"""Datasets in tables with a label column. Values are unchanged unless an option says otherwise."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace

import numpy as np
import pyarrow as pa

from testbed.spec.table_reference import TableReference
from testbed.workload.datasets.base import Array, DataCaveat, DatasetError, Metadata
from testbed.workload.datasets.user.split import Split, Splitter
from testbed.workload.datasets.user.tables.sheet import Sheet, fold_category
from testbed.workload.datasets.user.tables.table_columns import (
    Columns,
    drop_incomplete,
    read_columns,
    read_sheets,
    select_features,
)
from testbed.workload.datasets.user.tables.table_features import Features, encode_labels, number_cells
from testbed.workload.datasets.user.tables.table_files import list_table_files, pair_files
from testbed.workload.datasets.user.tables.table_problems import TableProblems
from testbed.workload.datasets.user.tables.table_split import UnusedColumns, split_table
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
    caveats: list[DataCaveat] = []
    problems = TableProblems(table)
    sheets, label_names = read_sheets(table, [*train_files.values(), *test_files.values()], notes, problems)
    table = problems.table = replace(table, labels=label_names)
    pa.default_memory_pool().release_unused()  # what splitting needed
    problems.features = select_features(table, sheets, problems)
    columns = read_columns(table, sheets, problems.features, problems)
    problems.raise_all()
    is_kept = drop_incomplete(table, sheets, columns, notes)
    files = np.repeat(np.arange(len(sheets)), list(map(len, sheets)))[is_kept]
    _release_cells(sheets, [*columns.numeric, *columns.others])

    site_names, sites = _number_sites(table, columns, [*train_files, *test_files], files, notes)
    labels, class_names = encode_labels(table, [columns.others[name] for name in table.labels], notes)
    units = None
    if table.split_by:
        _, units = number_cells(columns.others[table.split_by], f'column "{table.split_by}"', notes)
    features = Features(table, columns, notes)
    del columns
    if test_files:
        split = Split(files >= len(train_files), "the test files" if len(test_files) > 1 else "the test file", units)
        caveats += _find_shared_units(table, split)
    else:
        classes = labels if class_names else np.zeros(len(labels), np.int64)
        splitter = Splitter(sites, classes, float(table.test), features.has_value)
        split = split_table(table, splitter, features, labels, units, UnusedColumns(sheets, is_kept), caveats)
    del sheets
    is_test = split.is_test
    _check_split(table, is_test, labels, class_names, sites, None if test_files else site_names)
    caveats += _find_disjoint_classes(class_names, labels, site_names, sites)

    per_site = bool(table.group or table.sites) or len(train_files) > 1
    is_shared = isinstance(table.test, str) and len(test_files) == 1 and len(train_files) > 1 and not table.group
    trained = np.unique(sites[~is_test])
    no_site = len(trained)  # such test rows count only in the overall scores
    groups = np.where(np.isin(sites, trained), np.searchsorted(trained, sites), no_site).astype(np.int32)
    features.impute(is_test)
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
    return arrays, replace(
        metadata, per_site=per_site, feature_names=features.names, notes=tuple(notes), split_rule=split.rule,
        group_names=tuple(site_names[site] for site in trained) if per_site else (),
        class_names=tuple(table.labels) if metadata.class_axis else class_names, caveats=(*caveats, *metadata.caveats),
    )  # fmt: skip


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


def _release_cells(sheets: list[Sheet], names: list[str]) -> None:
    """Free the text of some columns, which is larger than their values."""
    for sheet in sheets:
        for name in names:
            del sheet.columns[name]
        sheet.sources.clear()
    pa.default_memory_pool().release_unused()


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
    """Refuse an empty test set, and a class or one of `site_names` that is only in the test set."""
    if not is_test.any():
        subject = f'values of "{table.split_by}"' if table.split_by else "rows"
        problem = f"too few {subject} per site to hold out {table.test:.0%}"
        raise DatasetError(f'{table.path}: {problem}; add rows or a "test" file')
    if site_names and len(lost := np.setdiff1d(sites[is_test], sites[~is_test])):
        problem = f'every "{table.split_by}" of {site_names[lost[0]]} is held out'
        raise DatasetError(f'{table.path}: {problem}; add a "test" file')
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
