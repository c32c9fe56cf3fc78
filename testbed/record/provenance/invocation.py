"""The command that repeats an experiment, recorded as `invocation.json` in its folder."""

from __future__ import annotations

import json
from pathlib import Path

from testbed.atomic_write import write_whole
from testbed.record.json_file import read_json

FILE = "invocation.json"


def choose_other_results(results: Path) -> str:
    """Return a results folder for the repetition that differs from the original one."""
    return "again-2" if results.resolve().name == "again" else "again"


def write_command(folder: Path, command: str) -> None:
    """Record the shell command or Python call that repeats the experiment in a folder."""
    write_whole(folder / FILE, json.dumps({"repeat": command}, indent=1) + "\n")


def read_command(folder: Path) -> str:
    """Return the recorded command, or an empty string if there is none."""
    return str(read_json(folder / FILE).get("repeat", ""))
