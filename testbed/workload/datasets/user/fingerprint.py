"""What a call of a loader was seen to depend on: its code, its variables, and the size and time of its files.

This identifies a dataset whose content cannot: one that is too slow to hash, or that differs between two calls.
"""

import hashlib
import os
import tempfile
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from uuid import uuid4

from testbed.paths import get_home_dir
from testbed.usercode.file_kinds import UserFileFilter
from testbed.usercode.file_references import get_file_stamp
from testbed.usercode.inputs.listings import MIN_SERIES, Listing, describe_listings, is_by_product, list_named_files
from testbed.usercode.inputs.variables import KEY_PREFIX, hash_variables, rehash_variables
from testbed.usercode.manifest import Manifest
from testbed.usercode.open_log import OpenedFiles, OpenEvent, OpenRecorder, set_label
from testbed.usercode.open_monitor import PAUSED, attach


@dataclass(frozen=True)
class Fingerprint:
    """The inputs of one call."""

    digest: str
    code: dict[str, str]
    """Digest of each source file, by name."""
    variables: dict[str, str]
    files: dict[str, str]
    """Stamp of each file after the call."""
    listings: tuple[Listing, ...]
    written: tuple[str, ...]
    """The files that the call wrote."""

    def iter_changes(self, name: str, ignored: Collection[str] | None = None) -> Iterator[str]:
        """Yield the names of what has changed since. By default, the files that the call wrote are `ignored`."""
        yield from (file for file, digest in _hash_code(name).items() if digest != self.code.get(file))
        for key, digest in rehash_variables(self.variables).items():
            if digest != self.variables[key]:
                yield f"the variable {key.removeprefix(KEY_PREFIX)}"
        skipped = set(self.written if ignored is None else ignored)
        yield from (path for path, stamp in self.files.items() if path not in skipped and get_file_stamp(path) != stamp)
        yield from (listing.path for listing in self.listings if listing.has_changed())

    def is_current(self, name: str, ignored: Collection[str] | None = None) -> bool:
        """Return whether nothing has changed since."""
        return not any(self.iter_changes(name, ignored))

    def extend(self, later: Fingerprint) -> Fingerprint:
        """Add what a later call with the same inputs used. It may have got further, or found a cache."""
        listings = {listing.path: listing for listing in (*later.listings, *self.listings)}
        return replace(
            self, variables=self.variables | later.variables, files=self.files | later.files,
            listings=tuple(listings.values()), written=later.written,
        )  # fmt: skip


def _hash_code(name: str) -> dict[str, str]:
    return {file.name: file.digest for file in Manifest.from_references({"data": name}).sources}


@cache
def _attach_recorder() -> OpenRecorder:
    recorder = OpenRecorder(tempfile.TemporaryFile("a+b"))  # noqa: SIM115 - the recorder owns it
    attach(recorder.socket.detach())
    return recorder


@contextmanager
def record_opens() -> Iterator[list[OpenEvent]]:
    """Record what the block opens, also from native code. The process stays attached to the monitor."""
    recorder = _attach_recorder()
    events: list[OpenEvent] = []
    set_label(uuid4().hex)  # the monitor logs a file once per label
    try:
        yield events
    finally:
        set_label(PAUSED)
        events += recorder.take_events()


def take_fingerprint(name: str, events: list[OpenEvent], variables: Iterable[str], is_lazy: bool) -> Fingerprint:
    """Describe the call of a loader that has just returned."""
    opened = OpenedFiles.from_events(events)
    sources = [file.path for file in Manifest.from_references({"data": name}).sources]
    code_dirs = {path.parent for path in sources}
    user_files = UserFileFilter([*code_dirs, get_home_dir() / ".cache"])  # where libraries keep datasets
    inputs = {path for path in opened.inputs if not path.endswith((".py", ".pyc")) and user_files.accepts(Path(path))}
    if is_lazy:
        inputs |= _find_unread_samples(inputs)
    written = sorted(path for path in opened.outputs if os.path.isfile(path) and user_files.accepts(Path(path)))
    files = {path: get_file_stamp(path) for path in (*sorted(inputs), *written)}
    listings = describe_listings(opened, user_files, code_dirs, list_named_files(sources))
    code, digests = _hash_code(name), hash_variables(variables)

    # A moved project keeps its names, sizes and modification times.
    versions = sorted((os.path.basename(path), files[path].rpartition("-")[0]) for path in inputs.difference(written))
    # PyTorch looks for libraries in directories that do not exist, but only in the call that imports it.
    listing_digests = [listing.digest for listing in listings if os.path.isdir(listing.path)]
    parts = code, digests, versions, listing_digests
    return Fingerprint(
        hashlib.sha256(ascii(parts).encode()).hexdigest(), code, digests, files, tuple(listings), tuple(written)
    )


def _find_unread_samples(paths: Iterable[str]) -> set[str]:
    """Return the files of a type below each directory in which many entries led to an opened file of that type."""
    entries: dict[tuple[str, str], set[str]] = defaultdict(set)
    for path in paths:
        suffix = os.path.splitext(path)[1]
        directory, entry = os.path.split(path)
        while entry and entry not in entries[directory, suffix]:
            entries[directory, suffix].add(entry)
            directory, entry = os.path.split(directory)
    roots = {key for key, names in entries.items() if len(names) >= MIN_SERIES}
    found: set[str] = set()
    for root, suffix in roots:
        if any((str(parent), suffix) in roots for parent in Path(root).parents):
            continue
        for directory, subdirectories, names in os.walk(root):
            subdirectories[:] = [name for name in subdirectories if not is_by_product(directory, name)]
            samples = (name for name in names if os.path.splitext(name)[1] == suffix and not name.startswith("."))
            found.update(os.path.join(directory, name) for name in samples)
    return found
