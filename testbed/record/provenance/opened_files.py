"""Conversion of the files that a run opened into its manifest.

A run begins with the files that discovery found. When it ends, those that it never opened are removed, and the others
that it read are added. If the system could not report every open, the discovered files stay.
"""

import hashlib
import json
import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from testbed.paths import ALGORITHMS
from testbed.record.provenance.input_files import drop_outputs
from testbed.record.provenance.listed_dirs import locate_path, write_listings
from testbed.record.provenance.masked_source import read_masked_source
from testbed.record.provenance.user_code import list_source_copies, name_source_copy
from testbed.spec.run import RunSpec
from testbed.spec.user_files import CHECKPOINT, DATA, PROGRAM, list_role_dirs
from testbed.system.atomic_write import write_atomically
from testbed.usercode.ast_digest import DIGEST_LENGTH
from testbed.usercode.file_kinds import UserFileFilter, is_saved_model, is_source_code
from testbed.usercode.file_references import get_file_stamp
from testbed.usercode.inputs.listings import describe_listings, list_named_files
from testbed.usercode.manifest import Manifest, UserFile
from testbed.usercode.open_log import OpenedFiles, parse_events
from testbed.usercode.open_monitor import get_content_stamp
from testbed.usercode.search import is_library_path

OPEN_LOG = ".opened.jsonl"
"""The monitor's log in the directory of an unfinished run."""
PENDING_KEY = "discovery"
"""Entry of an unfinished run's `env.json` with the result of `describe_discovery`."""
RECORDED_KEY = "opens_recorded"
"""Entry of `env.json` that says whether every open was reported. Runs that recorded none lack it."""
OUTPUTS_KEY = "outputs"
"""Entry of `env.json` with the paths that the run wrote among the user's files."""
MORE_INPUTS_FILE = "inputs.json"
"""The manifest's entries beyond `MAX_LISTED_INPUTS`, such as a program's images, with their digests and stamps."""
MAX_LISTED_INPUTS = 200


def describe_discovery(run: RunSpec, manifest: Manifest, run_dir: Path) -> dict[str, Any]:
    """Return what `complete_manifest` needs to know about the start of a run; empty if it has no user code."""
    directories = list_role_dirs(run)
    if not directories:
        return {}
    data_sources = [file.path for file in manifest.select(DATA).sources]  # a dataset is compared by its content
    return {
        "directories": {role: str(path) for role, path in directories.items()},
        "excluded": [str(path) for path in (find_experiment_dir(run, run_dir.absolute()), *data_sources)],
        "required": [str(file.path) for file in manifest.files if _is_required(file, manifest, run)],
        "stamps": {str(file.path): get_content_stamp(str(file.path)) for file in manifest.files},
        "copies": {name: str(path) for name, path in list_source_copies(manifest).items()},
    }


def find_experiment_dir(run: RunSpec, run_dir: Path) -> Path:
    """Return the directory with all configurations and trials of a run's experiment, or the run's if it has none."""
    names = Path(run.experiment).parts
    if run_dir.parent.parent.parts[-len(names) :] != names:
        return run_dir
    return run_dir.parents[len(names)]


def _is_required(file: UserFile, manifest: Manifest, run: RunSpec) -> bool:
    """Return whether a discovered file belongs to the manifest even if the log lacks it."""
    if file.role in (PROGRAM, DATA):
        return False
    if file.role == CHECKPOINT or file.path in manifest.roles[file.role].entry_points:
        return True
    if file.role in run.workload.functions:  # a compute process imports a module once for all its runs
        return file.is_source or file.is_observed
    return file.is_source and is_library_path(file.path)


def complete_manifest(environment: Mapping[str, Any], run_dir: Path) -> dict[str, Any]:
    """Return the final `env.json` of a run that has ended, and update its copies of sources."""
    final = dict(environment)
    discovery = final.pop(PENDING_KEY, None)
    if "input_stamps" in final:
        final = drop_outputs(final)
    if discovery is None or not (run_dir / OPEN_LOG).exists():
        return final
    opened = OpenedFiles.from_events(parse_events((run_dir / OPEN_LOG).read_bytes()))
    return final | _ManifestBuilder(final, discovery, opened, run_dir).build()


class _ManifestBuilder:
    """Combines the discovered files of one run with those that it opened."""

    def __init__(
        self, environment: Mapping[str, Any], discovery: Mapping[str, Any], opened: OpenedFiles, run_dir: Path
    ) -> None:
        self._entries: dict[str, dict[str, Any]] = dict(environment["manifest"])
        self._code: dict[str, str] = dict(environment["code"])
        self._discovery = discovery
        self._opened = opened
        self._run_dir = run_dir
        self._directories = {role: Path(path) for role, path in discovery["directories"].items()}
        self._real_directories = {path.resolve(): path for path in self._directories.values()}
        self._filter = UserFileFilter(self._directories.values(), map(Path, discovery["excluded"]))
        self._stamps = {os.path.realpath(path): stamp for path, stamp in reversed(opened.inputs.items())}

    def build(self) -> dict[str, Any]:
        """Return the entries of `env.json` that change."""
        discovered = {entry["path"] for entry in self._entries.values()}
        self._review_discovered_files()
        self._add_opened_files()
        self._update_copies(discovered)
        entries = self._entries.values()
        named = list_named_files(Path(entry["path"]) for entry in entries if entry["source"])
        if PROGRAM in self._directories:  # its arguments
            named.update(map(os.path.basename, discovered))
        listings = describe_listings(self._opened, self._filter, self._directories.values(), named)
        write_listings(self._run_dir, listings, self._directories)
        return {
            "manifest": self._entries,
            "code": self._code,
            RECORDED_KEY: self._opened.is_complete,
            OUTPUTS_KEY: sorted(path for path in self._opened.outputs if self._filter.accepts(Path(path))),
        }

    def _review_discovered_files(self) -> None:
        for key, entry in list(self._entries.items()):
            path = entry["path"]
            if not self._is_used(entry):
                del self._entries[key]
                self._code.pop(key, None)
            elif self._was_edited_before_use(path):
                with suppress(OSError):
                    self._code[key] = self._hash(UserFile(entry["role"], key, Path(path), entry["source"]))

    def _is_used(self, entry: Mapping[str, Any]) -> bool:
        path = Path(entry["path"])
        if self._opened.is_output(str(path)):
            return False
        if str(path) in self._discovery["required"] or not self._opened.is_complete:
            return True
        is_misjudged = not self._is_input(path) or entry["source"] != is_source_code(path)
        if entry["role"] == PROGRAM and is_misjudged:  # discovery takes every small argument for a script
            return False
        return os.path.realpath(path) in self._stamps or (entry["source"] and not os.path.exists(path))

    def _was_edited_before_use(self, path: str) -> bool:
        return self._stamps.get(os.path.realpath(path)) not in (None, self._discovery["stamps"].get(path))

    def _is_input(self, path: Path) -> bool:
        if is_saved_model(path):
            return not any(map(path.is_relative_to, self._discovery["excluded"]))
        if path.suffix == ".py" and path.is_relative_to(ALGORITHMS):  # built-in algorithms have revisions
            return PROGRAM in self._directories
        return self._filter.accepts(path)

    def _list_opened_paths(self) -> list[Path]:
        """Return the inputs, with the least nested first."""
        paths = {Path(path) for path in self._opened.inputs if self._is_input(Path(path))}
        # A guest resolves links by itself. Their paths count too, because they may later point elsewhere.
        for link in filter(self._is_input, map(Path, sorted(self._opened.links))):
            target = Path(os.path.realpath(link))
            if target in paths:
                paths.add(link)
            elif os.path.isdir(target) and not any(path.is_relative_to(target) for path in self._real_directories):
                paths |= {link / path.relative_to(target) for path in paths if path.is_relative_to(target)}
        return sorted(set(map(self._spell_as_project, paths)), key=lambda path: (len(path.parts), path))

    def _spell_as_project(self, path: Path) -> Path:
        """Undo the resolution of a symbolic link that leads to the user's directory."""
        for real_directory, directory in self._real_directories.items():
            if path.is_relative_to(real_directory):
                return directory / path.relative_to(real_directory)
        return path

    def _add_opened_files(self) -> None:
        known = {Path(entry["path"]) for entry in self._entries.values()}
        more_inputs = {}
        for path in self._list_opened_paths():
            if path in known:
                continue
            file = self._describe(path)
            try:
                digest = self._hash(file)
            except OSError:  # the run could not read it either
                continue
            prefix = f"{file.role} {'file' if file.is_source else 'input'}:"
            key = prefix + file.name
            if key in self._entries:
                key = prefix + str(path)
            entry = {"role": file.role, "path": str(path), "source": file.is_source, "relative_path": file.name}
            if file.is_source or len(self._entries) < MAX_LISTED_INPUTS:
                self._entries[key] = entry
                self._code[key] = digest
            else:
                stamp = get_file_stamp(path) if self._is_as_opened(path) else None
                more_inputs[key] = {**entry, "digest": digest, "stamp": stamp}
        if more_inputs:
            write_atomically(self._run_dir / MORE_INPUTS_FILE, json.dumps(more_inputs))

    def _describe(self, path: Path) -> UserFile:
        """Attribute a file to the role whose directory is nearest."""
        role, name = locate_path(path, self._directories)
        return UserFile(role, name, path, is_source_code(path))

    def _is_as_opened(self, path: Path) -> bool:
        return get_content_stamp(str(path)) == self._stamps.get(os.path.realpath(path))

    def _hash(self, file: UserFile) -> str:
        """Return a file's digest. If it has changed since the run opened it, return one that no content has."""
        digest = file.digest
        if self._is_as_opened(file.path):
            return digest
        stamp = self._stamps.get(os.path.realpath(file.path), "")
        return hashlib.sha256(stamp.encode()).hexdigest()[:DIGEST_LENGTH]

    def _update_copies(self, discovered: set[str]) -> None:
        sources = {entry["path"]: entry for entry in self._entries.values() if entry["source"]}
        copies = {}
        for name, path in self._discovery["copies"].items():
            if path in discovered and path not in sources and path not in self._discovery["excluded"]:
                (self._run_dir / name).unlink(missing_ok=True)
            elif self._was_edited_before_use(path):
                copies[name] = Path(path)
        for path in sorted(sources.keys() - self._discovery["copies"].values()):
            role = sources[path]["role"]
            name = name_source_copy(role, os.path.relpath(path, self._directories[role]))
            if is_source_code(Path(path)) and not is_library_path(path) and not (self._run_dir / name).exists():
                copies[name] = Path(path)
        for name, file in copies.items():
            if self._is_as_opened(file):
                write_atomically(self._run_dir / name, read_masked_source(file))


def adopt_manifest(remote: Mapping[str, Any], local: Mapping[str, Any]) -> dict[str, Any]:
    """Return the `env.json` of a run on a cluster's worker, with the client's paths in its manifest.

    Args:
        remote: The worker's final `env.json`.
        local: The one that the client wrote when it sent the run.
    """
    if "manifest" not in remote or "manifest" not in local:
        return dict(remote)
    if "input_stamps" in local:
        local = drop_outputs(local)  # the machines may share a file system
    discovery = local.get(PENDING_KEY, {})
    entries = {}
    for key, entry in local["manifest"].items():
        is_required = entry["source"] and entry["path"] in discovery.get("required", ())
        if is_required or key in remote["manifest"] or not remote.get(RECORDED_KEY):
            entries[key] = entry
    for key, entry in remote["manifest"].items():
        directory = discovery.get("directories", {}).get(entry["role"])
        if key not in entries and directory and RECORDED_KEY in remote:
            paths = (os.path.normpath(os.path.join(directory, entry["relative_path"])), entry["path"])
            # A file that only the worker has cannot be compared.
            if path := next(filter(os.path.isfile, paths), None):
                entries[key] = {**entry, "path": path, "relative_path": os.path.relpath(path, directory)}
    # An input that was not sent may differ on the worker, and the run must then count as stale.
    digests = {key: digest for key, digest in {**local["code"], **remote["code"]}.items() if key in entries}
    versions = {key: value for key, value in remote["code"].items() if key not in remote["manifest"]}
    return {**remote, "code": digests | versions, "manifest": entries}
