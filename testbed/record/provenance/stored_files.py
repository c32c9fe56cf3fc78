"""Comparison of a finished run's manifest with the user's files as they are now."""

import json
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any

from testbed.listing import join_truncated
from testbed.paths import ALGORITHMS
from testbed.record.json_file import read_json
from testbed.record.provenance.collect import Provenance, diff_provenance, find_changed_keys, format_key, get_data_key
from testbed.record.provenance.opened_files import MORE_INPUTS_FILE, OUTPUTS_KEY, RECORDED_KEY
from testbed.spec.run import RunSpec
from testbed.spec.table_reference import TableReference, is_table
from testbed.spec.user_files import PROGRAM, list_role_dirs
from testbed.system.atomic_write import write_atomically
from testbed.usercode.file_kinds import UserFileFilter, is_saved_model
from testbed.usercode.file_references import get_file_stamp
from testbed.usercode.inputs.variables import rehash_variables
from testbed.usercode.manifest import UserFile
from testbed.usercode.open_log import OpenedFiles
from testbed.usercode.search import is_library_path


class StoredFiles:
    """The files of a stored manifest.

    Args:
        environment: The run's parsed `env.json`.
        run: The current spec. Files are looked up from its directories, so a project can move.
        program_dir: The directory in which the run's programs ran, if it may differ.
    """

    def __init__(self, environment: Mapping[str, Any], run: RunSpec, program_dir: str = "") -> None:
        self._directories = list_role_dirs(run)
        self._data = run.workload.data
        self._original_program_dir = program_dir or run.algorithm.folder
        self._entries = _select_entries(environment.get("manifest"))
        self.is_recorded = bool(environment.get(RECORDED_KEY))

    def drop_guesses(self, current: Provenance) -> Provenance:
        """Remove what discovery found for a program. The words of its command may now lead to other files."""
        return {key: value for key, value in current.items() if self._entries.get(key, {}).get("role") != PROGRAM}

    def hash_files(self) -> dict[str, str]:
        """Return the current digest of each file that still exists, by key."""
        return self._hash_entries(self._entries)

    def find_edits(self, stored: Provenance, current: Provenance, more_inputs: Mapping[str, Any]) -> list[str]:
        """Return the names of what has changed.

        Args:
            stored: The run's provenance.
            current: Digests of the code and data that the spec now names.
            more_inputs: Content of the run's `MORE_INPUTS_FILE`.
        """
        present = {**self.hash_files(), **self.drop_guesses(current), **rehash_variables(stored)}
        changed = {key: present[key] for key in find_changed_keys(stored, present)}
        edits = []
        data_key = get_data_key(self._data)
        if is_table(self._data) and data_key in changed:
            edits.append(_name_table(self._data))  # the key names neither the directory nor the other files
            del changed[data_key]
        edits += diff_provenance(stored, changed)
        entries = _select_entries(more_inputs)
        digests = {key: str(entry.get("digest")) for key, entry in entries.items()}
        return edits + diff_provenance(digests, self._hash_entries(entries))

    def _hash_entries(self, entries: Mapping[str, Mapping[str, Any]]) -> dict[str, str]:
        """Hash the files that exist, except those whose entry has a stamp that is still valid."""
        digests = {}
        for key, entry in entries.items():
            path = self._locate(entry)
            if path and get_file_stamp(path) != entry.get("stamp") and self._is_compared(Path(path)):
                with suppress(OSError):
                    digests[key] = _hash_entry(entry, path)
        return digests

    def find_deleted(self, current: Provenance) -> list[str]:
        """Return the names of the files that the run is known to have read, and that no longer exist."""
        if not self.is_recorded:
            return []
        keys = self._entries.keys() - self.drop_guesses(current).keys()
        return [format_key(key) for key in sorted(keys) if self._locate(self._entries[key]) is None]

    def _is_compared(self, path: Path) -> bool:
        """Return False for libraries, whose changes are upgrades, and for results that discovery once listed."""
        if path.is_relative_to(self._directories.get(PROGRAM, ALGORITHMS)) or not is_library_path(path):
            return is_saved_model(path) or self._filter.accepts(path)
        return False

    @cached_property
    def _filter(self) -> UserFileFilter:
        return UserFileFilter(self._directories.values())

    def _locate(self, entry: Mapping[str, Any]) -> str | None:
        role = entry["role"]
        if role not in self._directories:
            return None
        relative_path = str(entry.get("relative_path"))
        exists = os.path.isfile
        if role == PROGRAM:
            relative_path = os.path.relpath(entry["path"], self._original_program_dir)
            if not self.is_recorded and not relative_path.startswith("."):  # discovery lists data directories
                exists = os.path.exists
        moved_path = os.path.normpath(os.path.join(self._directories[role], relative_path))
        return next(filter(exists, (moved_path, entry["path"])), None)


def _name_table(data: str) -> str:
    """Name the files of a table. They share one digest, which does not tell which of them has changed."""
    files = TableReference.parse(data).list_files()
    if len(files) == 1:
        return files[0]
    return f"the data ({join_truncated(files)})"


def _select_entries(manifest: object) -> dict[str, dict[str, Any]]:
    """Return the well-formed entries of a stored manifest."""
    if not isinstance(manifest, dict):
        return {}
    entries = {}
    for key, entry in manifest.items():
        match entry:
            case {"role": str(), "path": str(path)} if path:
                entries[key] = entry
    return entries


def _hash_entry(entry: Mapping[str, Any], path: str) -> str:
    return UserFile(entry["role"], path, Path(path), is_source=bool(entry.get("source"))).digest


def drop_shared_outputs(writers: Iterable[Path], readers: Iterable[Path]) -> None:
    """Remove from manifests the files that other runs of the same experiment have since rewritten.

    A file such as the best checkpoint so far is read by all runs, but written only by some.

    Args:
        writers: Directories of the runs that have just ended.
        readers: Directories of all runs of the experiment.
    """
    written = OpenedFiles()
    for run_dir in writers:
        written.outputs.update(read_json(run_dir / "env.json").get(OUTPUTS_KEY, ()))
    if not written.outputs:
        return
    for run_dir in readers:
        environment = read_json(run_dir / "env.json")
        if RECORDED_KEY not in environment:
            continue
        if keys := _find_rewritten(environment["manifest"], environment["code"], written):
            for key in keys:
                del environment["manifest"][key]
                environment["code"].pop(key, None)
            write_atomically(run_dir / "env.json", json.dumps(environment, indent=1) + "\n")
        more_inputs = read_json(run_dir / MORE_INPUTS_FILE)
        if keys := _find_rewritten(more_inputs, {}, written):
            kept = {key: entry for key, entry in more_inputs.items() if key not in keys}
            write_atomically(run_dir / MORE_INPUTS_FILE, json.dumps(kept))


def _find_rewritten(manifest: object, digests: Provenance, written: OpenedFiles) -> set[str]:
    keys = set()
    for key, entry in _select_entries(manifest).items():
        digest = digests.get(key, entry.get("digest"))
        with suppress(OSError):
            if written.is_output(entry["path"]) and _hash_entry(entry, entry["path"]) != digest:
                keys.add(key)
    return keys
