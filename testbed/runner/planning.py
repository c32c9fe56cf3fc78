"""Detection of missing and stale runs, shared by all commands.

The pooling rules are in `testbed.record.provenance.pooling`.
"""

from __future__ import annotations

import logging
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from testbed.errors import UserError
from testbed.record.json_file import read_json
from testbed.record.provenance.collect import (
    Provenance,
    compute_provenance,
    diff_provenance,
    find_changed_keys,
    hash_built_in_algorithms,
)
from testbed.record.provenance.environment import collect_environment
from testbed.record.provenance.pooling import can_keep
from testbed.record.revisions import list_components
from testbed.record.run_dir import RunDir
from testbed.record.spec_diff import summarise_changes
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

if TYPE_CHECKING:
    WorkItems: TypeAlias = list[tuple[RunSpec, RunDir]]

log = logging.getLogger(__name__)


def find_pending_runs(
    runs: Sequence[RunSpec], results: Path, rerun_stale: bool = False, read_only: bool = False
) -> WorkItems:
    """Check for conflicting results and return the runs to execute.

    With `rerun_stale`, all stale runs are included. With `read_only`, every intact run is accepted as it is.

    Raises:
        UserError: If a finished run has different settings.
    """
    check_conflicts(runs, results)
    if read_only:
        return [(run, run_dir) for run, run_dir in _locate_runs(runs, results) if not run_dir.is_intact]
    return find_missing_or_stale(runs, results, rerun_stale)


def check_conflicts(runs: Sequence[RunSpec], results: Path) -> None:
    """Raise UserError if the directory of any run contains a finished run with different settings."""
    conflicts = []
    for run, run_dir in _locate_runs(runs, results):
        existing = next(path for path in (run_dir.path, *run_dir.path.parents) if path.exists())
        if not existing.is_dir():
            raise UserError(f"{existing} is not a directory; remove it, or use another --results directory")
        if run_dir.done and (changes := run_dir.spec.find_conflicts(run)):
            conflicts.append((run_dir.path, summarise_changes(changes)))
    if conflicts:
        path, description = conflicts[0]
        raise UserError(
            f"{path} contains a finished run with different settings ({len(conflicts)} in total); {description}; "
            'rename the experiment (e.g. "name: second"), use another --results directory, or remove the old results'
        )


def find_missing_or_stale(runs: Sequence[RunSpec], results: Path, rerun_stale: bool = False) -> WorkItems:
    """Return the runs to execute, without checking for conflicts, and log a warning about stale runs.

    A finished run is repeated if its tuned learning rate or its custom algorithm, model, data or image has changed.
    Other stale runs are kept unless `rerun_stale` is set or they would be pooled with new runs.
    """
    groups: dict[tuple[str, str], WorkItems] = {}
    for run, run_dir in _locate_runs(runs, results):
        groups.setdefault(_get_group_key(run), []).append((run, run_dir))
    pending: set[Path] = set()
    warnings: dict[tuple[bool, str], list[Path]] = {}
    checker = _StalenessChecker()
    for group in groups.values():
        stored = {run_dir.path: run_dir.read_provenance(run) for run, run_dir in group if run_dir.is_intact}
        keep = not rerun_stale and can_keep([*stored.values()], incomplete=len(stored) < len(group))
        for run, run_dir in group:
            if run_dir.path not in stored:
                if run_dir.done:
                    _warn_once(f"{run_dir.find_corruption()}; the run will be repeated")
                pending.add(run_dir.path)
                continue
            cause, forced = checker.check(run, run_dir, stored[run_dir.path])
            rerun = forced or not keep
            hint = "different versions cannot be pooled" if rerun else "use --rerun-stale to rerun"
            if not cause and (edited := checker.find_local_edits(run, run_dir)):
                cause, rerun = f"an earlier version of {edited} with the same revision", rerun_stale
                hint = "if the edit changes results, use --rerun-stale or increment it in testbed/record/revisions.py"
            if cause:
                log.debug("%s is stale: produced by %s", run_dir.path, cause)
                message = cause if forced or rerun_stale else f"{cause}; {hint}"
                warnings.setdefault((rerun, message), []).append(run_dir.path)
                if rerun:
                    pending.add(run_dir.path)
    for (rerun, cause), paths in warnings.items():
        count = f"{len(paths)} runs" if len(paths) > 1 else "1 run"
        _warn_once(f"{os.path.commonpath(paths)}: {'repeating' if rerun else 'keeping'} {count} produced by {cause}")
    return [(run, run_dir) for run, run_dir in _locate_runs(runs, results) if run_dir.path in pending]


class _StalenessChecker:
    """Helper that compares stored runs against the current provenance, which it caches."""

    def __init__(self) -> None:
        self._current: dict[tuple[object, ...], Provenance] = {}
        self._user_inputs: dict[tuple[object, ...], Provenance] = {}
        self._built_in: dict[tuple[str, str], Provenance] = {}

    def _get_current(self, run: RunSpec) -> Provenance:
        """Return the provenance that a run would have if it were executed now."""
        from testbed.engines.inputs import describe_inputs

        workload, config = run.workload, run.algorithm
        key = *list_components(run), repr(replace(workload, lr=0.0)), repr(replace(config, lr=None)), run.container
        if key not in self._current:
            metadata = collect_environment(find_current_kernel() if ENGINES[run.engine].needs_kernel else None, config)
            self._current[key] = compute_provenance(run, metadata | describe_inputs(run))
        return self._current[key]

    def check(self, run: RunSpec, run_dir: RunDir, stored: Provenance) -> tuple[str, bool]:
        """Return the reason why a run is stale (empty if it is not), and whether that reason forces a rerun."""
        if lr_changes := run_dir.spec.find_conflicts(run):
            return f"an earlier choice of learning rates ({summarise_changes(lr_changes)})", True
        changed = [*diff_provenance(stored, self._get_current(run)), *run_dir.spec.find_minor_changes(run)]
        if user_changes := diff_provenance(stored, self._get_user_inputs(run)):
            return f"an earlier version of {summarise_changes(user_changes)}", True
        return f"a different version ({summarise_changes(changed)})" if changed else "", False

    def find_local_edits(self, run: RunSpec, run_dir: RunDir) -> str:
        """Return the names of built-in algorithms that were edited since the run without a change of version.

        Regression tests guard the revisions of released versions, but not local edits.
        """
        key, stored = (run.algorithm.name, run.algorithm.file), read_json(run_dir.path / "env.json")
        if key not in self._built_in:
            self._built_in[key] = hash_built_in_algorithms(run)
        edited = find_changed_keys(stored.get("built_in_sources") or {}, self._built_in[key])
        same_version = edited and stored.get("testbed") == collect_environment(None, run.algorithm)["testbed"]
        return ", ".join(edited) if same_version else ""

    def _get_user_inputs(self, run: RunSpec) -> Provenance:
        """Return the digests of a run's custom code, data and image."""
        from testbed.engines.inputs import collect_user_inputs

        workload, config = run.workload, run.algorithm
        key = config.name, config.file, config.programs, workload.model, workload.data, run.engine, run.container
        if key not in self._user_inputs:
            self._user_inputs[key] = collect_user_inputs(run)
        return self._user_inputs[key]


def find_current_kernel() -> Path | None:
    """Return the guest kernel, or None if it is unavailable."""
    from testbed.engines.virtual.kernel.lookup import find_kernel
    from testbed.engines.virtual.kernel.recipe import KernelError

    with suppress(KernelError):  # reported later if the kernel is required
        return find_kernel()
    return None


def _locate_runs(runs: Sequence[RunSpec], results: Path) -> WorkItems:
    return [(run, RunDir.for_run(results, run)) for run in runs]


def _get_group_key(run: RunSpec) -> tuple[str, str]:
    """Return a run's group key. All seeds or trials of an algorithm are kept or rerun as a group."""
    is_trial = "/trials/" in run.experiment
    return re.sub(r"(lr|trial)=[^,/]*$", "", run.experiment) if is_trial else run.experiment, run.algorithm.label


@cache  # the plan is recomputed after each tuning phase
def _warn_once(text: str) -> None:
    log.warning(text)
