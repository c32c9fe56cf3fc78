"""Factory for in-memory results."""

from collections.abc import Mapping, Sequence
from typing import Any

import pandas as pd

from testbed.record.results import RUN_COLUMNS, Results
from testbed.record.tables import TABLES
from testbed.spec.run import RunSpec

Rows = Sequence[tuple[Any, ...]]


def make_run_results(run: RunSpec, **tables: Rows) -> Results:
    """Build the results of one finished run from the given table rows.

    Each row lists its values in the column order of `TABLES`. Omitted trailing columns are null.
    """
    key = run.algorithm.label, run.seed
    return make_results([run], **{table: {key: rows} for table, rows in tables.items()})


def make_results(runs: Sequence[RunSpec], **tables: Mapping[tuple[str, int], Rows]) -> Results:
    """Build the results of several finished runs. Each table has the rows of each label and seed."""
    frames: dict[str, Any] = {}
    for table, columns in TABLES.items():
        names = ["algorithm", "seed", *columns]
        by_run = tables.get(table, {})
        rows = [dict(zip(names, (*key, *row), strict=False)) for key in by_run for row in by_run[key]]
        floats = {name: "float64" for name, dtype in columns.items() if dtype == "float64"}
        frames[table] = pd.DataFrame(rows, columns=names).astype({"algorithm": str, "seed": "int64", **floats})
    specs = {(run.algorithm.label, run.seed): run for run in runs}
    states = pd.DataFrame([(*key, "done", "", "", "") for key in specs], columns=list(RUN_COLUMNS))
    return Results(runs[0].experiment, states, specs=specs, **frames)
