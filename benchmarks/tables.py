"""Compare the first read of a table with `pandas.read_csv`, in CPU time and peak memory beyond start-up.

    .venv/bin/python benchmarks/tables.py

Each read has a process of its own. Start-up includes reading a table of 50 rows in the same way.
"""

import multiprocessing
import os
import tempfile
import time
from pathlib import Path

import numpy as np
import pandas as pd

from testbed.spec.table_reference import TableReference
from testbed.workload.datasets.registry import get_dataset_info

SHAPES = ((500_000, 20, (4, 12, 30)), (1000, 800, ()), (60, 20_000, ()))
"""Rows, numeric columns, and the number of categories in each further column."""
REPEATS = 3


def write_table(file: Path, rows: int, columns: int, levels: tuple[int, ...]) -> None:
    """Write random features, and the label `y`."""
    rng = np.random.default_rng(0)
    numbers = pd.DataFrame(rng.normal(size=(rows, columns)).round(4)).add_prefix("x")
    categories = {f"c{count}": rng.choice([f"kind {n}" for n in range(count)], rows) for count in levels}
    pd.concat([numbers, pd.DataFrame({**categories, "y": np.arange(rows) % 2})], axis=1).to_csv(file, index=False)


def read_status(key: str) -> float:
    """Return a size of this process in MB."""
    fields = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    return int(fields[key].split()[0]) / 1e3


def measure(directory: Path, levels: tuple[int, ...], use_pandas: bool) -> tuple[float, float]:
    """Return the CPU seconds and the megabytes of one read. The testbed's includes encoding and caching."""
    with tempfile.TemporaryDirectory() as cache:
        os.environ["XDG_CACHE_HOME"] = cache
        for name in ("small.csv", "large.csv"):
            start, memory = time.process_time(), read_status("VmRSS")
            if use_pandas:
                pd.read_csv(directory / name)
            else:
                get_dataset_info(str(TableReference(str(directory / name), ["y"], one_hot=[f"c{n}" for n in levels])))
        return time.process_time() - start, read_status("VmHWM") - memory


def main() -> None:
    """Print the least of several measurements for each shape."""
    print("| Rows x columns | pandas | Testbed | Limit |\n| --- | --- | --- | --- |")
    with (
        tempfile.TemporaryDirectory() as name,
        multiprocessing.get_context("spawn").Pool(1, maxtasksperchild=1) as pool,
    ):
        for rows, columns, levels in SHAPES:
            write_table(Path(name, "small.csv"), 50, 20, levels)
            write_table(Path(name, "large.csv"), rows, columns, levels)
            theirs, ours = (
                np.min([pool.apply(measure, (Path(name), levels, use_pandas)) for _ in range(REPEATS)], axis=0)
                for use_pandas in (True, False)
            )
            limit = 3 * theirs[0] + 1, 1.5 * theirs[1]
            cells = " | ".join(f"{seconds:.2f} s, {size:.0f} MB" for seconds, size in (theirs, ours, limit))
            print(f"| {rows:,} x {columns + len(levels):,} | {cells} |", flush=True)


if __name__ == "__main__":
    main()
