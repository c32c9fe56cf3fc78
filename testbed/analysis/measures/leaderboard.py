"""Where an algorithm stands among those that ran in the same sweep earlier."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import TypeAlias

import pandas as pd

from testbed.analysis.exports import from_cell
from testbed.analysis.measures.bootstrap import ratio_interval
from testbed.analysis.measures.summary import Spread
from testbed.analysis.measures.sweep import Swept, Values, axis_column

Times: TypeAlias = dict[tuple[tuple[str, str], ...], dict[str, Spread]]
"""How long each algorithm took to the target, by the values of a combination."""
NEVER = Spread(math.inf, math.inf, math.inf)
_TIME = ["time", "low", "high"]


@dataclass(frozen=True)
class Standing:
    """An algorithm in one combination of a sweep."""

    values: Values
    time: float
    """seconds to the target; infinite if it never gets there."""
    limit: float
    """until when it had time, in seconds."""
    place: int
    """1 for the fastest."""
    others: int
    """whose times are known."""
    rival: str
    """the fastest other algorithm; empty if none arrives."""
    rival_time: float
    apart: bool
    """whether it is certain which of the two is faster."""


def earlier_times(table: Path, combinations: Iterable[Values]) -> Times:
    """Read the times of an earlier sweep from its `sweep.csv`. ValueError if that lacks one of the combinations."""
    try:
        cells = pd.read_csv(table, dtype=str, keep_default_na=False)
    except ValueError:  # empty, or no text
        raise ValueError("holds no table") from None
    found: Times = {}
    for values in combinations:
        columns = {axis_column(axis): value for axis, value in values.items()}
        if missing := [column for column in (*columns, "algorithm", *_TIME) if column not in cells]:
            raise ValueError(f"has no column {missing[0]}")
        rows = cells[cells["is_control"] != "True"] if "is_control" in cells else cells
        for column, value in columns.items():
            rows = rows[rows[column].map(from_cell) == value]
        if rows.empty:
            raise ValueError(f"lacks {', '.join(values.values())}")
        times = rows[_TIME].apply(pd.to_numeric).fillna(math.inf).to_numpy(float)
        labels = rows["algorithm"].map(from_cell)
        spreads = (Spread(*time) for time in times.tolist())
        found[tuple(values.items())] = dict(zip(labels, spreads, strict=True))
    return found


def _differ(one: Spread, other: Spread, resolution: float) -> bool:
    """Return whether two times differ significantly.

    `sweep.csv` keeps only the median and the range. They are treated as three unpaired runs, which is exact for the
    atlas's three seeds, conservative for more, and optimistic for fewer.
    """
    mine, others = astuple(one), astuple(other)
    latest = [max(filter(math.isfinite, times), default=0.0) for times in (mine, others)]
    low, high = ratio_interval(
        mine, others, paired=False, censored_at=(latest[0], latest[1]), resolution=(resolution, resolution)
    )
    return low > 1 or high < 1 or (one == NEVER) != (other == NEVER)


def standings(swept: Swept, earlier: Times) -> list[Standing]:
    """Compare the only algorithm of a sweep with the others that ran there earlier.

    Where it has no finished run, it never gets to the target.
    """
    (label,) = swept.algorithms
    own = {tuple(values.items()): summary for values, summary in swept.parts}
    found = []
    for combination, times in earlier.items():
        summary, others = own.get(combination), {other: time for other, time in times.items() if other != label}
        mine, limit, resolution = NEVER, math.inf, 0.0
        if summary:
            mine, limit, resolution = summary.algorithms[0].time, summary.algorithms[0].limit, summary.resolution
        rival = min(others, key=lambda other: others[other].middle, default="")
        best = others.get(rival, NEVER)
        place = 1 + sum(time.middle < mine.middle for time in others.values())
        apart = _differ(mine, best, resolution) and abs(mine.middle - best.middle) > resolution
        arrived = rival if math.isfinite(best.middle) else ""
        found.append(Standing(dict(combination), mine.middle, limit, place, len(others), arrived, best.middle, apart))
    return found
