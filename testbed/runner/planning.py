"""Which finished runs are kept, and which runs are missing: the same answer for every command.

`testbed.record.provenance.pooling` decides which runs may be pooled.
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

if TYPE_CHECKING:
    from testbed.record.provenance.collect import Provenance
    from testbed.record.run_dir import RunFolder
    from testbed.spec.run import RunSpec

    Work: TypeAlias = list[tuple[RunSpec, RunFolder]]

log = logging.getLogger(__name__)


def missing_runs(runs: Sequence[RunSpec], results: Path, again: bool = False, only_read: bool = False) -> Work:
    """Return the runs that are missing, with `again` also finished ones made by other code than the current one.

    If results are `only_read`, every finished run will do. UserError if their folders hold other runs.
    """
    refuse_other(runs, results)
    if only_read:
        return [(run, folder) for run, folder in _places(runs, results) if not folder.intact]
    return missing_or_outdated(runs, results, again)


def refuse_other(runs: Sequence[RunSpec], results: Path) -> None:
    """Raise UserError if the folders of these runs hold other ones; the message says what differs."""
    from testbed.record.spec_diff import summary

    other = []
    for run, folder in _places(runs, results):
        there = next(path for path in (folder.path, *folder.path.parents) if path.exists())
        if not there.is_dir():
            raise UserError(
                f"{there} is a file where a folder of results belongs; remove it, or use another --results folder"
            )
        if folder.done and (found := folder.spec.differences_from(run)):
            other.append((folder.path, summary(found)))
    if other:
        path, what = other[0]
        raise UserError(
            f"{path} holds a finished run with other settings ({len(other)} in all); {what}; "
            'add a new name to the file, like "name: second", use another --results folder, or remove the old results'
        )


def missing_or_outdated(runs: Sequence[RunSpec], results: Path, again: bool = False) -> Work:
    """As `missing_runs`, for runs whose finished ones are known to be of the same experiment.

    Finished runs are repeated if trials have chosen another learning rate since, or if the user has changed the
    algorithm, model, data or image. Those of otherwise different code are kept until new ones would be averaged with
    them, as a curve only has runs of the same code. The log says which.
    """
    from testbed.record.provenance.pooling import may_keep

    curves: dict[tuple[str, str], Work] = {}
    for run, folder in _places(runs, results):
        curves.setdefault(_curve(run), []).append((run, folder))
    wanted: set[Path] = set()
    said: dict[str, list[Path]] = {}
    now = _CurrentCode()
    for curve in curves.values():
        made = {folder.path: folder.provenance(run) for run, folder in curve if folder.intact}
        keep = not again and may_keep([*made.values()], more=len(made) < len(curve))
        for run, folder in curve:
            if folder.path not in made:
                if folder.done:
                    _say(f"{folder.find_damage()}; that run will be repeated")
                wanted.add(folder.path)
                continue
            what, own = now.difference(run, folder, made[folder.path])
            if not what and (edited := now.find_local_edits(run, folder)):
                what = f"an earlier text of {edited} with the same revision"
                if not again:
                    hint = "if the edit changes results, use --again, or increment it in testbed/record/revisions.py"
                    said.setdefault(f"{what}, and will stay; {hint}", []).append(folder.path)
                    continue
            if not what:
                continue
            if own or not keep:
                wanted.add(folder.path)
                what += ", and will run again" + ("" if own or again else ": no curve mixes the two")
            else:
                what += ", and will stay; testbed run --again makes all of that anew"
            said.setdefault(what, []).append(folder.path)
    for text, paths in said.items():
        several = f"{os.path.commonpath(paths)}: {len(paths)} finished runs were"
        _say(f"{several if len(paths) > 1 else f'{paths[0]} was'} made by {text}")
    return [(run, folder) for run, folder in _places(runs, results) if folder.path in wanted]


class _CurrentCode:
    """The code and versions that runs would be made with."""

    def __init__(self) -> None:
        self._known: dict[tuple[object, ...], Provenance] = {}
        self._own: dict[tuple[object, ...], Provenance] = {}
        self._built_in: dict[tuple[str, str], Provenance] = {}

    def provenance(self, run: RunSpec) -> Provenance:
        """Return the provenance of a run; it is computed once for all runs that share it."""
        from testbed.engines.inputs import describe_inputs
        from testbed.record.provenance.collect import provenance
        from testbed.record.provenance.environment import environment
        from testbed.record.revisions import list_components

        load, choice = run.workload, run.algorithm
        key = *list_components(run), repr(replace(load, lr=0.0)), repr(replace(choice, lr=None)), run.container
        if key not in self._known:
            made_with = environment(_kernel() if run.engine == "virtual" else None, choice)
            self._known[key] = provenance(run, made_with | describe_inputs(run))
        return self._known[key]

    def difference(self, run: RunSpec, folder: RunFolder, made: Provenance) -> tuple[str, bool]:
        """Say what has `made` a finished run instead, and whether that is the user's own; empty if it is the same."""
        from testbed.record.provenance.collect import provenance_differences
        from testbed.record.spec_diff import summary

        if rates := folder.spec.differences_from(run):
            return f"an earlier choice of learning rates ({summary(rates)})", True
        changed = [*provenance_differences(made, self.provenance(run)), *folder.spec.naming_differences(run)]
        if own := provenance_differences(made, self.own_files(run)):
            return f"an earlier version of {summary(own)}", True
        return f"other code than today's ({summary(changed)})" if changed else "", False

    def find_local_edits(self, run: RunSpec, folder: RunFolder) -> str:
        """Name the built-in algorithms that were edited since a run although the testbed's version is the same.

        Between versions, the reference runs vouch for a revision. Nothing does for an edit in the user's checkout.
        """
        from testbed.record.json_file import read_json
        from testbed.record.provenance.collect import find_changed_keys, hash_built_in_algorithms
        from testbed.record.provenance.environment import environment

        key, stored = (run.algorithm.name, run.algorithm.file), read_json(folder.path / "env.json")
        if key not in self._built_in:
            self._built_in[key] = hash_built_in_algorithms(run)
        edited = find_changed_keys(stored.get("built_in_sources") or {}, self._built_in[key])
        same_version = edited and stored.get("testbed") == environment(None, run.algorithm)["testbed"]
        return ", ".join(edited) if same_version else ""

    def own_files(self, run: RunSpec) -> Provenance:
        """Return the part of it that the user supplies: code, data and image."""
        from testbed.engines.inputs import collect_user_inputs

        load, choice = run.workload, run.algorithm
        key = choice.name, choice.file, choice.programs, load.model, load.data, run.engine, run.container
        if key not in self._own:
            self._own[key] = collect_user_inputs(run)
        return self._own[key]


@cache
def _kernel() -> Path | None:
    """Return the guests' kernel, if there is one."""
    from testbed.engines.virtual.kernel.build import find_kernel
    from testbed.engines.virtual.kernel.recipe import KernelError

    with suppress(KernelError):  # reported by whatever needs it
        return find_kernel()
    return None


def _places(runs: Sequence[RunSpec], results: Path) -> Work:
    from testbed.record.run_dir import RunFolder

    return [(run, RunFolder.of(results, run)) for run in runs]


def _curve(run: RunSpec) -> tuple[str, str]:
    """Return what runs that are kept or repeated together share: an algorithm's seeds, or its trials of all rates."""
    trial = "/trials/" in run.experiment
    return re.sub(r"lr=[^,/]*$", "", run.experiment) if trial else run.experiment, run.algorithm.label


@cache  # a command may ask more than once
def _say(text: str) -> None:
    log.warning(text)
