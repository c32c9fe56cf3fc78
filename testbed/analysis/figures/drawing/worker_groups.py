"""Grouping of workers, so that the size of a per-worker figure does not grow beyond a few dozen rows."""

from collections.abc import Sequence

import numpy as np
import pandas as pd

MAX_WORKERS = 40
"""Maximum number of workers, or of groups of workers, that a figure shows."""


def group_workers(workers: Sequence[str]) -> dict[str, str]:
    """Map each worker to itself or, if there are too many, to a group of consecutive workers such as "w1-w5"."""
    size = max(1, -(-len(workers) // MAX_WORKERS))
    groups = [workers[start : start + size] for start in range(0, len(workers), size)]
    return {name: "\N{EN DASH}".join(dict.fromkeys([group[0], group[-1]])) for group in groups for name in group}


def average_workers(rows: pd.DataFrame) -> pd.DataFrame:
    """Average a frame with a row per worker over the groups of `group_workers`."""
    return rows.groupby(group_workers(list(rows.index)).get, sort=False).mean() if len(rows) > MAX_WORKERS else rows


def average_similar_workers(counts: pd.DataFrame) -> pd.DataFrame:
    """Reduce a class-by-worker table to `MAX_WORKERS` columns of means, numbered from 1.

    Workers are sorted by their most frequent class first, because averaging arbitrary workers would hide the skew.
    """
    values = counts.fillna(0).to_numpy(float)
    order = np.lexsort((-values.max(axis=0), values.argmax(axis=0)))
    means = [values[:, group].mean(axis=1) for group in np.array_split(order, MAX_WORKERS)]
    return pd.DataFrame(np.transpose(means), index=counts.index, columns=[str(n + 1) for n in range(MAX_WORKERS)])


def describe_groups(count: int) -> str:
    """Return a caption's clause on how `count` workers are grouped, or "" if they are not."""
    size = -(-count // MAX_WORKERS)
    return f"the {count:,} workers that took part are shown in groups of {size:,}" if size > 1 else ""
