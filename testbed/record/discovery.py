"""Runs as found in an experiment's folder: done, failed, unfinished, missing or damaged."""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from testbed.record.provenance.pooling import FinishedRun, differences_from_latest, unpoolable
from testbed.record.run_dir import RunFolder
from testbed.record.tables import schema
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import RunSpec
from testbed.spec.spec_yaml import read_spec_yaml


class FoundRun:
    """A run without its tables. Its `label` changes if it must not be pooled with the latest runs."""

    def __init__(self, label: str, seed: int, path: Path) -> None:
        self.label, self.seed, self.folder = label, seed, RunFolder(path)
        self.spec: RunSpec | None = None
        self.state, self.reason, self.degraded = "damaged", "", ""
        try:
            self.state, self.reason, self.degraded = _state(self.folder)
            if (spec := path / "spec.yaml").exists():
                self.spec = read_spec_yaml(spec.read_text(), str(spec))
        except (ValueError, OSError, SpecError) as error:
            self.mark_damaged(error)

    @property
    def done(self) -> bool:
        return self.state == "done"

    def mark_damaged(self, error: Exception) -> None:
        """Count the run as lost, since one of its files cannot be read."""
        self.spec, self.state, self.degraded = None, "damaged", ""
        self.reason = (str(error) or "a file is damaged").splitlines()[0]

    @property
    def row(self) -> dict[str, object]:
        """The run's row of `Results.runs`."""
        return {
            "algorithm": self.label, "seed": self.seed, "state": self.state, "reason": self.reason,
            "degraded": self.degraded, "path": str(self.folder.path),
        }  # fmt: skip


def relabel_unpoolable(runs: Sequence[FoundRun]) -> tuple[str, ...]:
    """Give runs that must not be pooled labels of their own, and all runs the target that was set last.

    Returns a line for each label whose runs were made differently from the latest run, with the reason.
    """
    finished = {
        (run.label, run.seed): FinishedRun(run.spec, run.folder.provenance(run.spec), run.folder.ended)
        for run in runs
        if run.done and run.spec is not None
    }
    if not finished:
        return ()
    latest = max(finished.values(), key=lambda run: run.ended).spec.horizon
    relabelled = unpoolable(finished)
    for run in runs:
        key = run.label, run.seed
        if run.spec is not None and not run.spec.horizon.until_target:
            horizon = replace(run.spec.horizon, target=latest.target, metric=latest.metric)
            run.spec = replace(run.spec, horizon=horizon)
        if key in relabelled and run.spec is not None:
            run.label, _ = relabelled[key]
            run.spec = replace(run.spec, algorithm=replace(run.spec.algorithm, label=run.label))
    return differences_from_latest(finished, relabelled)


def _state(folder: RunFolder) -> tuple[str, str, str]:
    """The state of a run, the reason if it is not done, and what was degraded if it is."""
    state, reason, degraded = "done", "", ""
    if not folder.path.is_dir():
        state, reason = "missing", "there is no such run"
    elif folder.done and not folder.table("metrics").exists():
        state, reason = "failed", "marked as done, but it has no metrics.parquet"
    elif folder.done and (damage := folder.find_damage()):
        raise ValueError(damage)
    elif folder.done:
        degraded = _degraded(folder.path / "fidelity.json")
    elif folder.failure is not None:
        state, reason = "failed", (folder.failure.strip() or "no reason given").splitlines()[0]
    else:
        state, reason = "unfinished", "neither DONE nor FAILED: killed, or still running"
    return state, reason, degraded


def _degraded(path: Path) -> str:
    """The key `degraded` of the fidelity record as text; it holds a sentence, a list of them, or true."""
    if not path.exists():
        return ""
    try:
        verdict = json.loads(path.read_text())
    except ValueError as error:
        raise ValueError(f"{path} is not JSON: {error}") from None
    complaint = verdict.get("degraded") if isinstance(verdict, dict) else None
    if isinstance(complaint, list):
        return "; ".join(str(item) for item in complaint)
    return "" if not complaint else complaint if isinstance(complaint, str) else "marked as degraded"


def read_table(folder: RunFolder, name: str) -> pa.Table:
    """Read one table of a run; empty if the run wrote none. ValueError if it is damaged."""
    path, columns = folder.table(name), schema(name)
    try:
        table = pq.read_table(path, schema=columns) if path.exists() else columns.empty_table()
        if bad := [column.name for column in columns if not column.nullable and table[column.name].null_count]:
            raise ValueError(f"column {bad[0]} has missing values")
        return table
    except (ValueError, OSError) as error:  # Arrow raises subclasses of these two
        raise ValueError(f"{path} is damaged: {error}") from None
