"""The files of a table, and what their names say about their roles: training data, test data or labels."""

import glob
import os
import re
from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import reduce
from itertools import chain, takewhile
from operator import and_
from urllib.parse import unquote

from testbed.listing import list_names
from testbed.spec.table_reference import PARTITION, SITE_SWEEP_HINT, TABLE_SUFFIXES, TableReference
from testbed.workload.datasets.base import TEST_FRACTION, DatasetError
from testbed.workload.datasets.labels import fold_name, list_phrases, split_words

VALIDATION_WORDS = frozenset({"val", "valid", "validation", "eval", "holdout"})
_EVALUATION_WORDS = VALIDATION_WORDS | {"test", "testing"}
_TRAINING_WORDS = frozenset({"train", "training"})
_ROLE_WORDS = frozenset({"x", "y", "data", "features", "inputs", "label", "labels", "target", "targets"})


def list_table_files(table: TableReference) -> tuple[dict[str, str], dict[str, str]]:
    """Return the training files and the test files, by site name."""
    labels = _match_beside(table, table.label_files)
    test = [file for file in _match_beside(table, table.test) if file not in labels]
    if table.sites:
        root = os.path.dirname(table.path)
        train = {site: os.path.normpath(os.path.join(root, file)) for site, file in table.sites.items()}
        return train, _name_files(test)
    files = [file for file in _match_files(table.path) if file not in labels]
    if table.test == TEST_FRACTION and files:
        test = _find_test_files(files)
    train = _name_files([file for file in files if file not in test] or files)  # `read_table` rejects an overlap
    return train, _name_files(test)


def _match_beside(table: TableReference, pattern: float | str) -> list[str]:
    if not pattern or not isinstance(pattern, str):
        return []
    return _match_files(os.path.normpath(os.path.join(os.path.dirname(table.path), pattern)))


def _match_files(pattern: str) -> list[str]:
    """Expand a pattern. Its leading directories are literal if they exist, even if they contain brackets."""
    if os.path.isfile(pattern):
        return [pattern]
    root = os.path.dirname(pattern)
    while not os.path.isdir(root):
        root = os.path.dirname(root)
    os.listdir(root)  # registers the directory as a dependency even if nothing matches
    stem, dot, suffix = os.path.relpath(pattern, root).rpartition(".")
    any_case = "".join(f"[{letter.lower()}{letter.upper()}]" for letter in suffix)
    files = (os.path.join(root, name) for name in glob.glob(f"{stem}{dot}{any_case}", root_dir=root))
    return sorted(file for file in files if not os.path.basename(file).startswith("~$"))  # Excel's lock files


def find_partitions(file: str) -> dict[str, str]:
    """Return the columns that the directories directly above a file stand for, as `site=oslo` does."""
    matches = takewhile(bool, map(PARTITION.fullmatch, reversed(file.split("/")[:-1])))
    pairs = reversed([match.groups() for match in matches if match])
    return {unquote(name): "" if value == "__HIVE_DEFAULT_PARTITION__" else unquote(value) for name, value in pairs}


def _name_files(files: list[str]) -> dict[str, str]:
    """Name each file after its stem or, if stems repeat as in `oslo/train.csv`, after its directory."""
    names = [os.path.basename(file) for file in files]
    stems = [name[: -len(next(filter(name.lower().endswith, TABLE_SUFFIXES)))] for name in names]
    directories = [os.path.basename(os.path.dirname(file)) for file in files]
    is_partitioned = len({str(find_partitions(file)) for file in files}) > 1  # the stems are then arbitrary
    for candidates in [directories] if is_partitioned else [stems, directories]:
        if len(set(candidates)) == len(files):
            return dict(zip(candidates, files, strict=True))
    return {file: file for file in files}


def _find_test_files(files: list[str]) -> list[str]:
    """Return the files that are named like another, but as test data. A test file comes before a validation file."""
    joined = [file for file in files if _replace_last(file, "test", "train") in set(files) - {file}]  # oslotest.csv
    held_out = sorted({*find_evaluation_files(files, ()), *joined}, key=lambda file: (_is_validation(file), file))
    owners = pair_files([file for file in files if file not in held_out], held_out)
    return sorted(held_out[owners.index(owner)] for owner in set(owners) - {-1})


def _replace_last(text: str, old: str, new: str) -> str:
    return new.join(text.rsplit(old, 1))


def _is_validation(file: str) -> bool:
    return _omit_validation(file) != _omit_split(" ".join(split_words(file)))


def pair_files(train: Sequence[str], test: Sequence[str]) -> list[int]:
    """Return the index of each test file's training file, or -1 if it has none."""
    pairings = (_pair_by(get_key, train, test) for get_key in (_omit_split, _omit_validation))
    return min(pairings, key=lambda owners: owners.count(-1))


def _pair_by(get_key: Callable[[str], object], train: Sequence[str], test: Sequence[str]) -> list[int]:
    keys = [get_key(file) for file in train]
    indices = {key: index for index, key in enumerate(keys)}
    counts = Counter(keys)
    return [indices[key] if counts[key] == 1 else -1 for key in map(get_key, test)]


def list_label_files(table: TableReference, files: Sequence[str]) -> list[str]:
    """Return the file of labels for each file of features.

    Their paths differ only in words such as X and y, or in words that all files of one kind have.

    Raises:
        DatasetError: If a file has no partner.
    """
    labels = _match_beside(table, table.label_files)
    words = {file: split_words(file) for file in (*files, *labels)}
    in_files, in_labels = (reduce(and_, (Counter(words[file]) for file in kind or files)) for kind in (files, labels))

    def omit_roles(file: str) -> object:
        return tuple(word for word in words[file] if word not in _ROLE_WORDS)

    def omit_common(file: str) -> object:
        own = in_labels - in_files if file in labels else in_files - in_labels
        return tuple(sorted((Counter(words[file]) - own).elements()))

    pairings = (_pair_by(get_key, labels, files) for get_key in (omit_roles, omit_common))
    owners = min(pairings, key=lambda owners: owners.count(-1))
    for file, owner in zip(files, owners, strict=True):
        if owner < 0 or owners.count(owner) > 1:
            problem = f'{file} has no file of its own among those that "label" matches ({table.label_files})'
            raise DatasetError(f"{problem}; name both alike, as in oslo_X.csv and oslo_y.csv")
    return [labels[owner] for owner in owners]


def _omit_split(file: str) -> tuple[str, ...]:
    """Return a key that is equal for the files of one site, such as `oslo_train.csv` and `oslo_test.csv`."""
    rest = re.sub(r"(train|test)(ing)?", " ", file.casefold())
    return tuple(re.findall(r"[^\W_]+", rest))


def _omit_validation(file: str) -> tuple[str, ...]:
    """Like `_omit_split`, also for `oslo_val.csv`. Only whole words count, since `valencia` names a site."""
    words = _omit_split(" ".join(split_words(file)))
    return tuple(word for word in words if word not in VALIDATION_WORDS)


def check_file_names(table: TableReference, sites: Mapping[str, Sequence[str]], *, stays_at_site: bool) -> str:
    """Return an error if the name of a training file says that it is held out, or belongs to a site without workers.

    Args:
        table: The table. If it lists a file for each site, their names do not matter.
        sites: The workers of each site.
        stays_at_site: Whether the files are placed by their names.
    """
    files = {} if table.sites else list_table_files(table)[0]
    if not files:
        return ""
    places = {*sites, *chain.from_iterable(sites.values())}
    root = os.path.commonpath([os.path.dirname(file) for file in files.values()])
    if held_out := find_evaluation_files(list(files.values()), places):
        names = list_names([os.path.relpath(file, root) for file in held_out])
        problem = f"{names} would be trained on, although named like test or validation data"
        mapping = 'list the training files as in "files: {oslo: ./a.csv}"'
        return f'{problem}; choose the training files with a pattern and give the test files as "test", or {mapping}.'
    trained = [file for name, file in files.items() if fold_name(name) not in map(fold_name, table.idle)]
    for file in trained if stays_at_site and len(files) > 1 and not table.group else ():
        name = os.path.relpath(file, root)
        phrases = list_phrases(name)
        named = [place for place in places if "".join(split_words(place)) in phrases]
        if named and not any(sites.get(place, True) for place in named):
            problem = f"{name} names the site {min(named)}, which has no worker"
            return f"{problem}; add a worker there, or rename the file. {SITE_SWEEP_HINT}."
    return ""


def find_evaluation_files(files: Sequence[str], places: Collection[str]) -> list[str]:
    """Return the files that are named like test or validation data, below their common directory; none if all are.

    The names of `places`, which are sites and workers, are no evidence.
    """
    root = os.path.commonpath([os.path.dirname(file) for file in files])
    phrases = sorted((" ".join(split_words(place)) for place in places), key=len, reverse=True)
    found = []
    for file in files:
        text = f" {' '.join(split_words(os.path.relpath(file, root)))} "
        place = next((phrase for phrase in phrases if f" {phrase} " in text), "")
        words = set(text.replace(f" {place} ", " ", 1).split())
        if words & _EVALUATION_WORDS and not words & _TRAINING_WORDS:
            found.append(file)
    return found if len(found) < len(files) else []
