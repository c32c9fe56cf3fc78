"""The names in the directories that user code listed. Results, caches, logs and hidden files do not count."""

import hashlib
import os
import re
import sys
import tempfile
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from testbed.paths import ALGORITHMS
from testbed.usercode.ast_digest import DIGEST_LENGTH
from testbed.usercode.file_kinds import UserFileFilter, holds_results
from testbed.usercode.file_references import list_literals
from testbed.usercode.open_log import OpenedFiles

MIN_SERIES = 8
"""Number of opened files of one type from which the others of that type count too."""
_BY_PRODUCT = re.compile(
    r"\..*|.*~|__pycache__|(.*[._-])?(caches?|logs?)|.*\.(pyc|log\.\d+)|nohup\.out|slurm-.*\.out"
    r"|events\.out\.tfevents\..*|wandb|mlruns|Thumbs\.db"
)


@dataclass(frozen=True)
class Listing:
    """The digest of the names in a directory."""

    path: str
    digest: str = ""
    only: tuple[str, ...] = ()
    """The suffixes that count; empty for all."""
    written: tuple[str, ...] = ()
    """The suffixes of what the code itself puts there, which do not count."""

    def hash_names(self, names: Iterable[str]) -> str:
        """Return the digest of those names that count."""
        counted = []
        for name in names:
            suffix = _get_suffix(name)
            if suffix not in self.written and suffix in (self.only or [suffix]) and not is_by_product(self.path, name):
                counted.append(name)
        return hashlib.sha256(ascii(sorted(counted)).encode()).hexdigest()[:DIGEST_LENGTH]

    def has_changed(self) -> bool:
        """Return whether the directory has other names now, unless the data is gone. Results may outlive it."""
        try:
            names = os.listdir(self.path)
        except OSError:
            return False
        return set(self.only).issubset(map(_get_suffix, names)) and self.hash_names(names) != self.digest


def is_by_product(directory: str, name: str) -> bool:
    """Return whether an entry of a directory is hidden, a cache, a log or results."""
    return bool(_BY_PRODUCT.fullmatch(name)) or (not _get_suffix(name) and holds_results(Path(directory, name)))


def _get_suffix(name: str) -> str:
    return os.path.splitext(name)[1]


def list_named_files(sources: Iterable[Path]) -> set[str]:
    """Return the names of files and directories that some sources spell out."""
    names: set[str] = set()
    for source in sources:
        with suppress(OSError):
            for literal in list_literals(source.name, source.read_bytes()):
                names.update(literal.split("/"))
    return names


def describe_listings(
    opened: OpenedFiles, user_files: UserFileFilter, code_dirs: Collection[Path], named: Collection[str]
) -> list[Listing]:
    """Return the listings of the user's directories among those that some code listed.

    Python lists every directory from which it imports. In those, a type of file counts only if the code opened all
    files of that type or a series of them, and not just those that it `named`.
    """
    reads: dict[str, list[str]] = defaultdict(list)
    for directory, name in map(os.path.split, opened.inputs):
        reads[directory].append(name)
    writes: dict[str, set[str]] = defaultdict(set)
    for output in map(Path, opened.outputs):
        for path in (output, *output.parents[:-1]):
            writes[str(path.parent)].add(path.suffix)
    import_dirs = _list_import_dirs(opened, code_dirs)

    listings = []
    for directory, names in sorted(opened.listings.items()):
        if not _is_input(Path(directory), user_files, code_dirs):
            continue
        if directory in opened.listed_after_git and _is_unused_in_repository(Path(directory), reads, named):
            continue
        real_path = os.path.realpath(directory)
        listing = Listing(directory, written=tuple(sorted(writes[real_path])))
        counts = Counter(map(_get_suffix, names))
        if counts[".py"] or real_path in import_dirs:
            read_counts = Counter(map(_get_suffix, reads[directory]))
            unnamed = {_get_suffix(name) for name in reads[directory] if name not in named} - {".py", ".sh", ""}
            series = [suffix for suffix in sorted(unnamed) if read_counts[suffix] >= min(counts[suffix], MIN_SERIES)]
            listing = replace(listing, only=tuple(series))
            if not listing.only:
                continue
        listings.append(replace(listing, digest=listing.hash_names(names)))
    return listings


def _is_unused_in_repository(directory: Path, read_dirs: Iterable[str], named: Collection[str]) -> bool:
    """Return whether a directory is in a Git repository, and the code neither names it nor read a file below it."""
    root = next((path for path in (directory, *directory.parents) if os.path.exists(path / ".git")), None)
    if root is None or any(part in named for part in directory.relative_to(root).parts):
        return False
    return not any(f"{path}/".startswith(f"{directory}/") for path in read_dirs)


def _list_import_dirs(opened: OpenedFiles, code_dirs: Iterable[Path]) -> set[str]:
    """Return the directories from which Python may have imported, and their parents, which may be namespaces."""
    directories = {os.path.dirname(path) for path in opened.inputs if path.endswith(".py")}
    directories.update(map(str, code_dirs), sys.path, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    paths = {Path(os.path.realpath(directory)) for directory in directories}
    return {str(parent) for path in paths for parent in (path, *path.parents)}


def _is_input(directory: Path, user_files: UserFileFilter, code_dirs: Collection[Path]) -> bool:
    if str(directory) in ("/tmp", "/var/tmp", "/dev/shm", tempfile.gettempdir(), str(ALGORITHMS)):
        return False
    own = [path for path in (directory, *directory.parents) if not any(code.is_relative_to(path) for code in code_dirs)]
    return user_files.accepts(directory) and not any(is_by_product(str(path.parent), path.name) for path in own)
