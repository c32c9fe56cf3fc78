"""The command that reproduces an experiment, stored in `invocation.json`."""

import json
from pathlib import Path

from testbed.record.json_file import read_json
from testbed.spec.loader.masked_settings import mask_command
from testbed.system.atomic_write import write_atomically

FILE = "invocation.json"


def choose_reproduction_dir(results: Path) -> str:
    """Return a results directory name for the reproduction that differs from `results`."""
    return "again-2" if results.resolve().name == "again" else "again"


def write_command(root: Path, command: str) -> None:
    """Record the shell command or Python call that reproduces an experiment, without its credentials."""
    update_invocation(root, "repeat", mask_command(command))


def update_invocation(root: Path, key: str, value: object) -> None:
    """Set one entry of the file. Nothing is written if the entry already has that value."""
    content = read_json(root / FILE)
    if content.get(key) != value:
        content[key] = value
        write_atomically(root / FILE, json.dumps(content, indent=1) + "\n")


def read_command(root: Path) -> str:
    """Return the recorded command, or an empty string if there is none."""
    return mask_command(str(read_json(root / FILE).get("repeat", "")))  # earlier versions stored credentials
