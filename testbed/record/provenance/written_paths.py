"""Whether the files that a run's programs wrote were in the working directory before.

A program usually resumes if its checkpoint exists. That test opens no file, so nothing else records it.
"""

import json
import os
from pathlib import Path

from testbed.record.json_file import read_json
from testbed.record.output import FILES_DIR
from testbed.system.atomic_write import write_atomically

FILE = "written_paths.json"


def record_written_paths(run_dir: Path, working_dir: str) -> None:
    """Store for each file that a run wrote, except logs, whether the working directory has one at its path."""
    root = run_dir / FILES_DIR
    paths = [str(file.relative_to(root)) for file in root.rglob("*") if file.is_file() and file.suffix != ".log"]
    if paths:
        present = {path: os.path.exists(os.path.join(working_dir, path)) for path in sorted(paths)}
        write_atomically(run_dir / FILE, json.dumps(present))


def find_changed_paths(run_dir: Path, working_dir: str) -> list[str]:
    """Return the paths that a run wrote, and that have since been added to the working directory or deleted from it."""
    stored = read_json(run_dir / FILE)
    return [path for path, existed in stored.items() if os.path.exists(os.path.join(working_dir, path)) != existed]
