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

    Only a run that has just ended here shows which files are its outputs. Without `ran_here`, a file is therefore not
    taken for data if the loader wrote it, or merely because it has changed.
    """
    name = run.workload.data
    with suppress(OSError):  # the results are complete without them
        (run_dir.path / VERSIONS_FILE).unlink(missing_ok=True)
        patterns = set(find_patterns(list_sample_files(name, include_written=ran_here)))
        if ran_here:
            patterns.update(map(os.path.abspath, list_edited_data(name)))
        if patterns:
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
