"""The table of runs, with a row for each run of any number of experiments."""

import math
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from testbed.analysis.quantities import format_time
from testbed.analysis.tables import Cell, Column, Table, build_table, format_cell, format_score_cell, format_time_cell
from testbed.record.progress import Progress
from testbed.spec.metric import METRICS, Metric
from testbed.tools.dashboard.compare import Experiment
from testbed.tools.dashboard.runs import Run
from testbed.tools.dashboard.summary import Outcome

MAX_RUNS = 3000


class _Row(NamedTuple):
    experiment: Experiment
    run: Run

    @property
    def outcome(self) -> Outcome | None:
        return self.experiment.data.outcomes.get(str(self.run.path))

    @property
    def progress(self) -> Progress | None:
        return self.run.report.progress if self.run.report else None

    @property
    def metric(self) -> Metric | None:
        return METRICS[self.experiment.spec.horizon.metric] if self.experiment.spec else None


def build_run_table(experiments: Sequence[Experiment], root: str, algorithm: str = "") -> Table | None:
    """Build the table of all runs or those of `algorithm`, with links relative to the URL `root`; None if empty."""
    rows = [_Row(entry, run) for entry in experiments for run in entry.runs if algorithm in ("", run.label)]
    if not rows:
        return None
    specs = [entry.spec for entry in experiments if entry.spec]
    goals = {METRICS[spec.horizon.metric].format_target(spec.horizon.target) for spec in specs}
    metrics = {METRICS[spec.horizon.metric].name for spec in specs}

    def link_run(row: _Row) -> Cell:
        path = Path(row.experiment.path, row.run.label, f"seed={row.run.seed}").as_posix()
        return Cell(f"{row.experiment.names[row.run.label]} seed {row.run.seed}", link=f"{root}{quote(path)}/")

    def link_experiment(row: _Row) -> Cell | None:
        return Cell(row.experiment.name, link=f"{root}{quote(row.experiment.path)}/") if experiments[1:] else None

    def format_score(row: _Row) -> Cell | None:
        score = row.outcome.score if row.outcome else row.progress.score if row.progress else None
        spec = row.experiment.spec
        return format_score_cell(METRICS[spec.horizon.metric], score, spec.horizon.target) if spec else None

    def format_outcome(row: _Row) -> Cell | None:
        if row.outcome is None or (row.experiment.spec and not row.experiment.spec.horizon.has_target):
            return None
        if row.outcome.failure and math.isinf(row.outcome.time):
            return Cell(row.outcome.failure, math.inf)
        return format_time_cell(row.outcome.time, row.outcome.limit)

    def format_goal(row: _Row) -> str | None:
        spec = row.experiment.spec
        return row.metric.format_target(spec.horizon.target) if len(goals) > 1 and spec and row.metric else None

    columns: list[Column[_Row]] = [
        ("Run", link_run),
        ("Status", lambda row: "stalled" if row.progress and row.progress.stall else row.run.outcome),
        ("Target", format_goal),
        (f"Time to {min(goals) if len(goals) == 1 else 'target'}", format_outcome),
        (f"Latest {min(metrics) if len(metrics) == 1 else 'score'}", format_score),
        ("Experiment", link_experiment),
        ("Learning rate", lambda row: row.outcome and format_cell(row.outcome.lr, "{:g}".format)),
        ("Trained for", lambda row: format_cell(row.progress.time, format_time) if row.progress else None),
        (
            "Wall-clock time",
            lambda row: format_cell(row.progress.machine_seconds, format_time) if row.progress else None,
        ),
    ]
    note = f"The first {MAX_RUNS:,} of {len(rows):,} runs; use the filters for the others." if rows[MAX_RUNS:] else ""
    return build_table("Runs", rows[:MAX_RUNS], columns, note)
