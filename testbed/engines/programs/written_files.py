"""Host-side handling of the files that the programs of a recorded run wrote."""

import json
import os
from pathlib import Path

from testbed.record.json_file import read_json
from testbed.record.provenance.opened_files import find_experiment_dir
from testbed.spec.run import RunSpec
from testbed.system.atomic_write import write_atomically
from testbed.usercode.file_kinds import UserFileFilter
from testbed.usercode.manifest import list_files
from testbed.usercode.open_log import OpenedFiles, OpenEvent
from testbed.usercode.open_monitor import READ, UPDATE, get_content_stamp

_WRITERS_FILE = ".writers.json"
"""File of an experiment with the stamp and the writer of each output. It outlasts the runs that failed."""


def check_shared_files(run: RunSpec, run_dir: Path, events: list[OpenEvent]) -> str:
    """Note what a run without an overlay wrote. Return an error if it read a file as another run left it."""
    experiment_dir = find_experiment_dir(run, run_dir)
    writers = read_json(experiment_dir / _WRITERS_FILE)
    error = ""
    for event in events:
        stamp, writer = writers.get(os.path.realpath(event.path), (None, ""))
        if event.kind in (READ, UPDATE) and event.stamp == stamp:
            problem = f"read {os.path.relpath(event.path, run.algorithm.folder)}, which {writer} wrote"
            error = f"{problem}; runs on live share files, so delete it as the program starts, or use --engine virtual"
            break

    user_files = UserFileFilter([Path(run.algorithm.folder)], [experiment_dir])
    for output in filter(user_files.accepts, map(Path, OpenedFiles.from_events(events).outputs)):
        for file in list_files(output):
            if file.is_file() and file.stat().st_size:  # an empty file is a lock
                writers[str(file)] = get_content_stamp(str(file)), f"a run of {run.title} seed {run.seed}"
    if writers:
        write_atomically(experiment_dir / _WRITERS_FILE, json.dumps(writers))
    return error
