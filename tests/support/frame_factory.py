"""One run's records as frames, without files: only the rows that a test is about."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pandas as pd

from testbed.record.results import RUN_COLUMNS, Results
from testbed.record.tables import TABLES
from testbed.spec.run import RunSpec


def recorded(run: RunSpec, **tables: Sequence[tuple[Any, ...]]) -> Results:
    """What `load_results` finds of a finished run. Rows are in the order of `TABLES`, without the columns left out.

    Left-out columns at the end of a row are empty.
    """
    label, seed = run.algorithm.label, run.seed
    frames: dict[str, Any] = {}
    for table, columns in TABLES.items():
        rows = [dict(zip(columns, row, strict=False)) for row in tables.get(table, ())]
        frame = pd.DataFrame(rows, columns=list(columns))
        frame.insert(0, "algorithm", label)
        frame.insert(1, "seed", seed)
        frames[table] = frame.astype({name: "float64" for name, kind in columns.items() if kind == "float64"})
    done = pd.DataFrame([(label, seed, "done", "", "", "")], columns=list(RUN_COLUMNS))
    return Results(run.experiment, done, specs={(label, seed): run}, **frames)
