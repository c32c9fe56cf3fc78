"""The file `final_by_worker.json` of a run with a natural partition: how its last models score at each worker.

Unlike `by_worker`, it always has the workers' own models, and every test sample of a worker has the same weight.
"""

import json
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed.record.json_file import read_json
from testbed.system.atomic_write import write_atomically

FILE = "final_by_worker.json"
Row = dict[str, Any]


@dataclass(frozen=True)
class FinalByWorker:
    """The contents of the file."""

    workers: Sequence[Row]
    """The `worker`, its numbers of `groups` and of own `test_samples`, and the name of its `data` (one group)."""
    scores: Sequence[Row]
    """Rows with the columns of `by_worker`, from the last evaluation of each node's model."""


def write_final_by_worker(run_dir: Path, content: FinalByWorker) -> None:
    """Write the file."""
    write_atomically(run_dir / FILE, json.dumps(vars(content)) + "\n")


def read_final_by_worker(run_dir: Path) -> FinalByWorker | None:
    """Read the file, or return None if the run lacks it, as those of earlier versions do."""
    content = read_json(run_dir / FILE)
    if not content.get("workers"):
        return None
    return FinalByWorker(content["workers"], content.get("scores", ()))
