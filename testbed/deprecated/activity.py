"""Predictions of whether a summary needs the spans and messages, which are now always loaded."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from testbed.analysis.checks.buffers import has_tuned_buffers
from testbed.analysis.measures.failures.contributions import list_counted_runs
from testbed.analysis.measures.failures.outages import has_failures
from testbed.analysis.measures.validity.delivery import CONTROL_SIZE_RATIO
from testbed.analysis.measures.validity.stock_buffers import has_limited_path
from testbed.record.results import Results
from testbed.record.run_dir import RunDir
from testbed.spec.note_names import ACCEPTED


def needs_activity(results: Results) -> bool:
    """Return whether results that were loaded without spans and messages need them for their summary."""
    if results.lacks_dataset or results.pricing.prices:
        return True
    if has_failures(results) or list_counted_runs(results, [ACCEPTED]):
        return True
    return may_be_undelivered(results) or may_need_tuned_buffers(results)


def may_be_undelivered(results: Results) -> bool:
    """Return whether `find_undelivered` may find an algorithm, without reading the spans and messages."""
    for label, seed, path in results.done[["algorithm", "seed", "path"]].itertuples(index=False, name=None):
        run, (messages, spans) = results.specs[label, seed], map(RunDir(Path(path)).table_path, ("messages", "spans"))
        size = max(read_maximum(spans, "bytes"), (run.workload.payload or 0) * run.workload.scale)
        is_active = not run.algorithm.is_control and read_maximum(spans, "end") > 0
        if is_active and read_maximum(messages, "bytes") <= CONTROL_SIZE_RATIO * size:
            return True
    return False


def may_need_tuned_buffers(results: Results) -> bool:
    """Return whether `find_buffer_caveats` may find anything, without reading the spans and messages."""
    run = next(iter(results.specs.values()), None)
    return run is not None and has_tuned_buffers(run, results) and has_limited_path(run)


def read_maximum(path: Path, column: str) -> float:
    """Return the largest value in a column of a Parquet file from its metadata; 0 if it is empty or unreadable."""
    import pyarrow.parquet as pq

    try:
        metadata = pq.read_metadata(path)
        index = metadata.schema.names.index(column)
    except (OSError, ValueError):
        return 0.0
    groups = (metadata.row_group(group).column(index).statistics for group in range(metadata.num_row_groups))
    return float(max((group.max for group in groups if group and group.has_min_max), default=0))


def drop_messages(results: Results) -> Results:
    """Drop the messages table, which can have millions of rows, for callers that need neither bytes nor energy."""
    return replace(results, messages=results.messages.iloc[:0], power={})
