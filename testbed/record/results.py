"""Loading an experiment's runs as pandas frames.

Every frame has the table's columns, preceded by `algorithm` (the label) and `seed`. Frames hold
finished runs only; a run that failed, was killed or never started is a row of `Results.runs` with
the reason, so that no analysis drops it silently.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TypeAlias

import numpy as np
import pandas as pd
import pyarrow as pa

from testbed.record.calibration import FILE as CALIBRATION
from testbed.record.calibration import Calibration, read_calibration
from testbed.record.discovery import FoundRun, read_table, relabel_unpoolable
from testbed.record.energy import read_power
from testbed.record.run_dir import RunFolder
from testbed.record.scale_error import ScaleError, read_scale_errors
from testbed.record.tables import TABLES, schema
from testbed.spec.horizon import Horizon
from testbed.spec.run import RunSpec
from testbed.spec.sections.power import Power

__all__ = ["RUN_COLUMNS", "Results", "load", "load_results", "read_table"]
PREFIX = "seed="
RUN_COLUMNS = ("algorithm", "seed", "state", "reason", "degraded", "path")

Rows: TypeAlias = tuple[str, int, pa.Table]
"""An algorithm's label, a seed, and a table of that run."""


@dataclass(frozen=True)
class Results:
    """All runs of one experiment."""

    experiment: str
    runs: pd.DataFrame
    """One row per run: algorithm, seed, state, reason, degraded, path.

    `state` is done, failed, unfinished (neither DONE nor FAILED: killed, or still running), missing (other seeds or
    algorithms have such a run) or damaged (one of its files cannot be read). `reason` says in one line why a run is not
    done (its file `FAILED` says more), `degraded` what was wrong with one that is; otherwise both are empty.
    """
    metrics: pd.DataFrame
    by_worker: pd.DataFrame
    spans: pd.DataFrame
    messages: pd.DataFrame
    links: pd.DataFrame
    connections: pd.DataFrame
    changes: pd.DataFrame
    classes: pd.DataFrame
    notes: pd.DataFrame
    specs: dict[tuple[str, int], RunSpec] = field(default_factory=dict)
    """The spec of each run by (algorithm, seed), for every folder that holds one."""
    calibration: Calibration | None = None
    """Errors of the sim engine on this experiment, if it was calibrated."""
    calibration_doubt: str = ""
    """Why the calibration does not apply to these runs, or cannot be read; empty if it applies."""
    unlike: tuple[str, ...] = ()
    """A line for each algorithm whose runs were made differently from the latest one, to be shown with any comparison.

    Runs that must not be pooled with the latest ones of their algorithm have a label of their own: "fedavg (earlier)".
    """
    power: Mapping[str, Power] = field(default_factory=dict)
    """What each host uses whose energy counts; empty if the experiment's file does not say."""
    scale_errors: Mapping[str, ScaleError] = field(default_factory=dict)
    """The estimated error of `workload.scale` by algorithm, where one is stored."""

    @property
    def algorithms(self) -> list[str]:
        """All labels, in the order of `runs`."""
        return list(dict.fromkeys(self.runs["algorithm"]))

    @property
    def controls(self) -> list[str]:
        """The labels of the control, which does not communicate and is never ranked."""
        return list(dict.fromkeys(label for (label, _), run in self.specs.items() if run.algorithm.is_control))

    @property
    def horizon(self) -> Horizon:
        """The horizon of the experiment. At least one run must have a spec."""
        return next(iter(self.specs.values())).horizon

    @property
    def done(self) -> pd.DataFrame:
        """The finished runs, which the frames hold."""
        return self.runs[self.runs["state"] == "done"]

    @property
    def ends(self) -> dict[tuple[str, int], float]:
        """End times in seconds by (algorithm, seed), for runs that may end before their horizon."""
        early = {run for run, spec in self.specs.items() if spec.ends_early}
        if not early:
            return {}
        known = _latest(self.links, "time")
        if early - known.keys():  # a network of one site may have no port that is measured
            known = _latest(self.metrics, "time") | _latest(self.spans, "end") | known
        return {run: time for run, time in known.items() if run in early}

    def of_run(self, algorithm: str, seed: int) -> Results:
        """The results of one run only; without rows if there is no such run."""
        return self.only([(algorithm, seed)])

    def only(self, wanted: Collection[tuple[str, int]]) -> Results:
        """The results of these runs only, given as (algorithm, seed)."""

        def selected(frame: pd.DataFrame) -> pd.DataFrame:
            return frame[pd.MultiIndex.from_frame(frame[["algorithm", "seed"]]).isin(list(wanted))]

        if {(run.algorithm, run.seed) for run in self.runs.itertuples()} <= set(wanted):
            return self
        tables: dict[str, Any] = {table: selected(getattr(self, table)) for table in TABLES}
        specs = {run: spec for run, spec in self.specs.items() if run in wanted}
        return replace(self, runs=selected(self.runs), specs=specs, **tables)

    @property
    def lost(self) -> pd.DataFrame:
        """The runs that are not done, which the frames do not hold."""
        return self.runs[self.runs["state"] != "done"]


def _latest(frame: pd.DataFrame, column: str) -> dict[tuple[str, int], float]:
    """Return the latest time of each run in a table."""
    last = frame.groupby(["algorithm", "seed"], as_index=False)[column].max().dropna()
    return {(str(label), int(seed)): float(time) for label, seed, time in last.itertuples(index=False, name=None)}


def load_results(
    results: Path | str,
    experiment: str,
    expected: Iterable[tuple[str, int]] = (),
    tables: Collection[str] = tuple(TABLES),
) -> Results:
    """Read all runs of `experiment` below the folder `results`.

    `expected` holds the (algorithm, seed) pairs that the experiment file asks for. Other runs in the folder are left
    out, and those without a folder count as missing. Without it, all runs there are read, and one counts as missing if
    its algorithm has other seeds and its seed other algorithms. Tables not listed in `tables` are not read.

    A run with an unreadable file is lost like a failed one, with the file as its reason. FileNotFoundError if the
    experiment has no folder, UserError if its `energy.json` is damaged.
    """
    root = Path(results) / experiment
    if not root.is_dir():
        raise FileNotFoundError(f"no results of {experiment!r} in {results}")
    runs_found = [FoundRun(label, seed, path) for label, seed, path in _wanted(root, list(expected))]
    unlike = relabel_unpoolable(runs_found)
    found: dict[str, list[Rows]] = {table: [] for table in TABLES}
    for run in runs_found:
        try:
            own = {name: read_table(run.folder, name) for name in tables if run.done}
        except (ValueError, OSError) as error:  # Arrow raises subclasses of these two
            run.mark_damaged(error)
        else:
            for table, rows in own.items():
                found[table].append((run.label, run.seed, rows))
    whole = {table: _joined(parts, table) for table, parts in found.items()}
    runs = pd.DataFrame([run.row for run in runs_found], columns=list(RUN_COLUMNS))
    specs = {(run.label, run.seed): run.spec for run in runs_found if run.spec is not None}
    calibration, doubt = _calibration(root, runs, specs)
    return Results(
        experiment, runs, specs=specs, calibration=calibration, calibration_doubt=doubt, unlike=unlike,
        power=read_power(root), scale_errors=read_scale_errors(root), **whole,
    )  # fmt: skip


def load(folder: Path | str) -> Results:
    """Load all runs of the experiment in a folder like `results/quickstart`.

    FileNotFoundError if there is no such folder.
    """
    path = Path(folder).resolve()
    return load_results(path.parent, path.name)


def _calibration(
    root: Path, runs: pd.DataFrame, specs: dict[tuple[str, int], RunSpec]
) -> tuple[Calibration | None, str]:
    """The calibration, and why it does not apply. An unreadable one does not prevent loading the runs."""
    try:
        calibration = read_calibration(root)
    except (ValueError, OSError):
        return None, f"{CALIBRATION} is damaged or of another version"
    if calibration is None:
        return None, ""
    done = [row for row in runs.to_dict("records") if row["state"] == "done"]
    models = [RunFolder(Path(row["path"])).flow_model() for row in done]
    shown = [specs.get((row["algorithm"], row["seed"])) for row in done]
    return calibration, calibration.doubt([run for run in shown if run is not None], models)


def _wanted(root: Path, expected: list[tuple[str, int]]) -> list[tuple[str, int, Path]]:
    """Label, seed and folder of every existing or expected run; algorithms by name, then seeds."""
    existing = {
        (path.parent.name, int(seed[1]))
        for path in root.glob(f"*/{PREFIX}*")
        if path.is_dir() and (seed := re.fullmatch(f"{PREFIX}(0|-?[1-9][0-9]*)", path.name))
    }
    first = list(dict.fromkeys(label for label, _ in expected))
    labels = first + sorted({label for label, _ in existing} - set(first))
    complete = {(label, seed) for label in labels for _, seed in existing}
    grid = set(expected) or complete
    ordered = sorted(grid, key=lambda run: (labels.index(run[0]), run[1]))
    return [(label, seed, root / label / f"{PREFIX}{seed}") for label, seed in ordered]


def _joined(parts: list[Rows], table: str) -> pd.DataFrame:
    """Return the rows of all runs, with columns for their algorithm and seed."""
    labels, seeds, tables = zip(*parts, strict=True) if parts else ((), (), ())
    lengths = [rows.num_rows for rows in tables]
    frame: pd.DataFrame = pa.concat_tables([schema(table).empty_table(), *tables]).to_pandas()
    frame.insert(0, "algorithm", pd.Series(np.repeat(np.array(labels, dtype=object), lengths), dtype="str"))
    frame.insert(1, "seed", np.repeat(np.array(seeds, dtype=np.int64), lengths))
    return frame
