"""Detection of edits to a dataset's files that its digest does not show."""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from contextlib import suppress

from testbed.record.json_file import read_json
from testbed.record.provenance.data_files import VERSIONS_FILE, find_patterns, write_data_versions
from testbed.record.provenance.opened_files import OUTPUTS_KEY
from testbed.record.run_dir import RunDir
from testbed.spec.run import RunSpec
from testbed.workload.datasets.registry import list_edited_data, list_sample_files

log = logging.getLogger(__name__)


def record_data_versions(run: RunSpec, run_dir: RunDir, *, ran_here: bool = True) -> None:
    """Store the versions of a finished run's data files.

    Only a run that has just called the loader here shows which files each call rewrites. Without `ran_here`, all files
    that the loader has written are left out.
    """
    name = run.workload.data
    with suppress(OSError):  # the results are complete without them
        (run_dir.path / VERSIONS_FILE).unlink(missing_ok=True)
        sample_files = list_sample_files(name, include_written=ran_here)
        if patterns := {*find_patterns(sample_files), *map(os.path.abspath, list_edited_data(name))}:
            outputs = read_json(run_dir.path / "env.json").get(OUTPUTS_KEY, ())
            inputs = sorted(pattern for pattern in patterns if os.path.realpath(pattern) not in outputs)
            write_data_versions(run_dir.path, inputs)


def warn_about_edited_data(work: Sequence[tuple[RunSpec, RunDir]]) -> None:
    """Warn about an edit during a command. A run that it overlapped records the new version, and appears current."""
    finished = [(run, run_dir) for run, run_dir in work if run_dir.done]
    datasets = {run.workload.data for run, _ in finished}
    edited = {os.path.realpath(path) for name in datasets for path in list_edited_data(name)}
    if not edited:
        return
    for _, run_dir in finished:  # a log's name in the loader's file makes it a dependency
        edited -= set(read_json(run_dir.path / "env.json").get(OUTPUTS_KEY, ()))
    if edited:
        log.warning("%s changed while runs were using it; repeat them with another --name", min(edited))
