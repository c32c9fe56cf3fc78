"""Detection of edits to the experiment file that produced a results directory.

The file is compared as plain YAML. Validating it would import the user's code, which loading results must not do.
"""

import os
from functools import lru_cache
from pathlib import Path

from testbed.errors import UserError
from testbed.record.json_file import read_json
from testbed.record.provenance.invocation import FILE, update_invocation
from testbed.spec.loader.source_file import SourceFile, hash_sections
from testbed.spec.parsing.yaml_loader import read_yaml
from testbed.usercode.credentials import are_different, hash_value


def write_source(root: Path, source: SourceFile | None) -> None:
    """Record the file that an experiment's results agree with, or that they have none."""
    entry = None
    if source is not None:
        root = root.resolve()
        entry = {"path": locate_source(root, source), "directory": root.name, "sections": salt_sections(root, source)}
    update_invocation(root, "file", entry)


def locate_source(root: Path, source: SourceFile) -> str:
    """Return a file's path relative to an experiment's directory, so that the project can move."""
    return os.path.relpath(source.path, root.resolve())


def read_source_path(root: Path) -> str:
    """Return the recorded file's path as `locate_source` gave it; empty if there is none."""
    try:
        return str(read_json(root / FILE)["file"]["path"])
    except KeyError, TypeError:  # not recorded, or corrupt
        return ""


def salt_sections(root: Path, source: SourceFile) -> dict[str, str]:
    """Return the digests of a file's sections, in the form that can be stored in `root`."""
    sections = dict(source.sections)
    if "programs" in sections:  # these sections may hold credentials
        for key in sections.keys() & {"programs", "matrix"}:
            sections[key] = hash_value(sections[key], f"{root.resolve()} {key}")
    return sections


def read_sections(root: Path) -> dict[str, str]:
    """Return the digests of the recorded file's sections; empty if there is none."""
    try:
        return {key: str(digest) for key, digest in read_json(root / FILE)["file"]["sections"].items()}
    except AttributeError, KeyError, TypeError:  # not recorded, or corrupt
        return {}


def has_source(root: Path) -> bool:
    """Return whether an experiment's file is recorded."""
    return bool(read_json(root / FILE).get("file"))


def had_matrix(root: Path) -> bool:
    """Return whether the recorded file, which is the last one that ran in this directory, had a matrix."""
    return "matrix" in read_sections(root)


@lru_cache(maxsize=256)
def _hash_file(path: Path, mtime_ns: int, size: int) -> dict[str, str]:
    """Hash a file once per version, since the dashboard asks for every configuration on every refresh."""
    return hash_sections(read_yaml(path))


def describe_edited_file(root: Path) -> str:
    """Return a warning if the file of an experiment or configuration has changed, otherwise an empty string."""
    root = root.resolve()
    if "=" in root.name:  # a configuration belongs to its sweep
        root = root.parent
    try:
        entry = read_json(root / FILE)["file"]
        path = root / entry["path"]
        stored = dict(entry["sections"])
        if entry["directory"] != root.name or not path.is_file():  # archived, or shared without the file
            return ""
        status = path.stat()
    except KeyError, TypeError, ValueError, OSError:  # not recorded, or corrupt
        return ""
    try:
        current = _hash_file(path, status.st_mtime_ns, status.st_size)
    except UserError:
        return f"{path.name} has changed since it produced these results, and is not valid YAML; correct it"
    # Received results can name any file, so nothing in it is quoted.
    changes = [str(key) for key in stored if are_different(str(stored[key]), current.get(key, ""))]
    if current.keys() - stored.keys():
        changes.append("new keys")
    if not changes:
        return ""
    return f"{path.name} has changed since it produced these results ({', '.join(changes)}); run it again"
