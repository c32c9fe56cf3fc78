"""Cache of trial results. A search is read after every batch and on every resume, and loading a trial takes 0.1 s."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path

from testbed.atomic_write import write_atomically
from testbed.record.run_dir import RunDir
from testbed.runner.tuning_trials import TrialResult
from testbed.spec.run import RunSpec
from testbed.version import version

FILE = "result.json"
"""Name of the file next to a trial's runs. It is safe to delete."""

_in_memory: dict[tuple[Path, str], TrialResult] = {}


def get_trial_result(
    runs: Sequence[RunSpec], results: Path, compute: Callable[[], TrialResult], read_only: bool
) -> TrialResult:
    """Return the result of a trial's finished runs, and call `compute` only if they have changed."""
    run_dirs = [RunDir.for_run(results, run) for run in runs]
    stats = [run_dir.table_path("metrics").stat() for run_dir in run_dirs]
    key = repr((version(), runs[0].horizon, [(stat.st_mtime_ns, stat.st_size) for stat in stats]))
    path = run_dirs[0].path.parent.resolve() / FILE
    if result := _in_memory.get((path, key)) or _read(path, key):
        return result
    result = _in_memory[path, key] = compute()
    if not read_only:
        with suppress(OSError):
            write_atomically(path, json.dumps({"key": key, "result": asdict(result)}) + "\n")
    return result


def _read(path: Path, key: str) -> TrialResult | None:
    with suppress(OSError, ValueError, LookupError, TypeError):
        if (stored := json.loads(path.read_text()))["key"] == key:
            values = stored["result"]
            return TrialResult(float(values["time"]), int(values["num_reached"]), float(values["score"]))
    return None
