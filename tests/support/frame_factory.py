"""Factory for in-memory results."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pandas as pd

from testbed.record.results import RUN_COLUMNS, Results
from testbed.record.tables import TABLES
from testbed.spec.run import RunSpec


def make_run_results(run: RunSpec, **tables: Sequence[tuple[Any, ...]]) -> Results:
    """Build the results of one finished run from the given table rows.

    Each row lists its values in the column order of `TABLES`. Omitted trailing columns are null.
    """
    label, seed = run.algorithm.label, run.seed
    frames: dict[str, Any] = {}
    for table, columns in TABLES.items():
        rows = [dict(zip(columns, row, strict=False)) for row in tables.get(table, ())]
        frame = pd.DataFrame(rows, columns=list(columns))
        frame.insert(0, "algorithm", label)
        frame.insert(1, "seed", seed)
        frames[table] = frame.astype({name: "float64" for name, dtype in columns.items() if dtype == "float64"})
    runs = pd.DataFrame([(label, seed, "done", "", "", "")], columns=list(RUN_COLUMNS))
    return Results(run.experiment, runs, specs={(label, seed): run}, **frames)
