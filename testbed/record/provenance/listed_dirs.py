"""Storage and comparison of the directories that a run listed."""

import json
import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from testbed.record.json_file import read_json
from testbed.spec.serialisation import deserialise, serialise
from testbed.system.atomic_write import write_atomically
from testbed.usercode.inputs.listings import Listing

LISTINGS_FILE = "listings.json"


def locate_path(path: Path | str, directories: Mapping[str, Path]) -> tuple[str, str]:
    """Return the role whose directory is nearest to a path, and the path relative to that."""
    names = {role: os.path.relpath(path, directory) for role, directory in directories.items()}
    role = min(names, key=lambda role: names[role].count("../"))
    return role, names[role]


def write_listings(run_dir: Path, listings: Iterable[Listing], directories: Mapping[str, Path]) -> None:
    """Store a run's listings under their roles and relative paths, so that the project can move."""
    entries = {":".join(locate_path(listing.path, directories)): serialise(listing) for listing in listings}
    if entries:
        write_atomically(run_dir / LISTINGS_FILE, json.dumps(entries))


def find_changed_listings(run_dir: Path, directories: Mapping[str, Path]) -> list[str]:
    """Name the directories that have other entries than when a run listed them."""
    changes = []
    for key, entry in read_json(run_dir / LISTINGS_FILE).items():
        role, _, name = key.partition(":")
        with suppress(KeyError, TypeError, ValueError, AttributeError):  # a corrupt entry
            listing: Listing = deserialise(Listing, entry)
            moved_path = os.path.normpath(directories[role] / name)
            if os.path.isdir(moved_path):
                listing = replace(listing, path=moved_path)
            if listing.has_changed():
                changes.append(f"the list of files in {name}/")
    return changes
