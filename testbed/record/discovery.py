"""Classification of stored runs as done, failed, unfinished, missing or damaged."""

import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from testbed.network.model import Network, Tcp
from testbed.paths import path_exists
from testbed.record.json_file import read_json
from testbed.record.longer_horizon import extend_horizon
from testbed.record.provenance.cpu_types import get_cpu_type
from testbed.record.provenance.pooling import find_unpoolable, list_pooling_warnings
from testbed.record.run_dir import RunDir
from testbed.record.tables import METRIC_TABLES, get_schema
from testbed.spec.engines import ENGINES
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.run import Failure, RunSpec
from testbed.spec.serialisation import deserialise
from testbed.spec.spec_yaml import read_spec_yaml


class StoredRun:
    """Metadata of a stored run. `label` is changed if the run cannot be pooled with the latest runs."""

    def __init__(self, label: str, seed: int, path: Path) -> None:
        self.label, self.seed, self.run_dir = label, seed, RunDir(path)
        self.spec: RunSpec | None = None
        self.state, self.reason, self.degraded = "damaged", "", ""
        try:
            self.state, self.reason, self.degraded = _read_state(self.run_dir)
            if path_exists(spec := path / "spec.yaml"):
                self.spec = read_spec_yaml(spec.read_text(), str(spec))
                if self.spec.engine not in ENGINES:
                    raise ValueError(f"{spec}: unknown engine {self.spec.engine!r}")
        except (ValueError, OSError, SpecError) as error:
            self.mark_corrupt(error)

    @property
    def done(self) -> bool:
        return self.state == "done"

    def mark_corrupt(self, error: Exception) -> None:
        """Mark the run as damaged after a read error."""
        self.spec, self.state, self.degraded = None, "damaged", ""
        self.reason = (str(error) or "corrupt file").splitlines()[0]

    @property
    def row(self) -> dict[str, object]:
        """The run's row of `Results.runs`."""
        return {
            "algorithm": self.label, "seed": self.seed, "state": self.state, "reason": self.reason,
            "degraded": self.degraded, "path": str(self.run_dir.path),
        }  # fmt: skip


def relabel_unpoolable(runs: Sequence[StoredRun]) -> tuple[str, ...]:
    """Relabel runs that cannot be pooled, and apply the most recent target to all runs.

    Returns:
        One warning per label whose code or settings differ from the latest run.
    """
    _extend_horizons(runs)
    finished = {
        (run.label, run.seed): run.run_dir.read_finished_run(run.spec)
        for run in runs
        if run.done and run.spec is not None
    }
    if not finished:
        return ()
    latest = max(finished.values(), key=lambda run: run.end_time).spec.horizon
    relabelled = find_unpoolable(finished)
    for run in runs:
        key = run.label, run.seed
        if run.spec is not None and not run.spec.horizon.until_target:
            run.spec = replace(run.spec, horizon=run.spec.horizon.retarget(latest.metric, latest.target))
        if key in relabelled and run.spec is not None:
            run.label, _ = relabelled[key]
            run.spec = replace(run.spec, algorithm=replace(run.spec.algorithm, label=run.label))
    return list_pooling_warnings(finished, relabelled)


def list_cpu_types(runs: Sequence[StoredRun]) -> tuple[str, ...]:
    """Return the types of CPU across which finished runs are pooled."""
    types = set()
    for run in runs:
        if run.done and run.spec is not None:
            types.add(get_cpu_type(run.run_dir.read_provenance(run.spec), run.spec))
    return tuple(sorted(types - {""}))


def _extend_horizons(runs: Sequence[StoredRun]) -> None:
    """Give the longest horizon to the runs that stopped at their target within a shorter one."""
    longest = max((run.spec.horizon.time for run in runs if run.spec is not None), default=0.0)
    for run in runs:
        if run.done and run.spec is not None:
            run.spec = extend_horizon(run.spec, run.run_dir.path, longest)


def apply_observations(runs: Sequence[StoredRun]) -> None:
    """Give runs on real hosts the network and the outages that they observed, since the file only predicts them.

    A run that has not finished gets the network of the first one that has. If the hosts kept fewer models of any
    run, all runs get that evaluation interval, by which leads are judged.
    """
    real = [run for run in runs if run.spec is not None and ENGINES[run.spec.engine].real_network]
    records = {run: read_json(run.run_dir.path / "fidelity.json").get("observed") for run in real}
    first = next(filter(None, records.values()), None)
    interval = 0.0
    for run, record in records.items():
        if first is None or run.spec is None:
            continue
        observed = record or {**first, "failures": []}
        try:
            network = deserialise(Network, observed["network"])
            tcp = deserialise(Tcp, observed["tcp"])
            failures = deserialise(tuple[Failure, ...], observed["failures"])
            interval = max(interval, float(observed.get("evaluate_every", 0.0)))
        except AttributeError, KeyError, TypeError, ValueError:
            run.mark_corrupt(ValueError(f"{run.run_dir.path / 'fidelity.json'} is corrupt"))
        else:
            run.spec = replace(run.spec, network=network, tcp=tcp, failures=failures)
    for run in real:
        if run.spec is not None and interval > run.spec.horizon.evaluate_every:
            run.spec = replace(run.spec, horizon=replace(run.spec.horizon, evaluate_every=interval))


def _read_state(run_dir: RunDir) -> tuple[str, str, str]:
    """Return the `state`, `reason` and `degraded` columns of a run."""
    if not run_dir.path.is_dir():
        return "missing", "no such run", ""
    if run_dir.done:
        if not path_exists(run_dir.table_path("metrics")):
            return "failed", "marked as done, but metrics.parquet is missing", ""
        if message := run_dir.find_corruption():
            raise ValueError(message)
        return "done", "", _read_degradation(run_dir.path / "fidelity.json")
    if run_dir.failure is not None:
        return "failed", (run_dir.failure.strip() or "no reason given").splitlines()[0], ""
    return "unfinished", "neither DONE nor FAILED: killed, or still running", ""


def _read_degradation(path: Path) -> str:
    """Return the `degraded` entry of `fidelity.json` as text. It is stored as a string, a list or a boolean."""
    if not path_exists(path):
        return ""
    try:
        fidelity = json.loads(path.read_text())
    except ValueError as error:
        raise ValueError(f"{path} is not valid JSON: {error}") from None
    degraded = fidelity.get("degraded") if isinstance(fidelity, dict) else None
    if isinstance(degraded, list):
        return "; ".join(str(item) for item in degraded)
    return "" if not degraded else degraded if isinstance(degraded, str) else "marked as degraded"


def read_table(folder: RunDir, name: str) -> pa.Table:
    """Read one table of a run.

    Args:
        folder: Run directory.
        name: Table name, such as "metrics".

    Returns:
        The table, which is empty if the run did not write it.

    Raises:
        ValueError: If the file is corrupt.
    """
    path, columns = folder.table_path(name), get_schema(name)
    try:
        if not path_exists(path):
            return columns.empty_table()
        with pq.ParquetFile(path) as file:
            table = file.read(use_threads=False)
        if name in METRIC_TABLES:
            columns = get_schema(name, [field.name for field in table.schema if field.type == pa.float64()])
        if not table.schema.equals(columns, check_metadata=False) or table.schema.metadata:
            table = pq.read_table(path, schema=columns)  # slower, but converts the columns of earlier versions
        if invalid := [column.name for column in columns if not column.nullable and table[column.name].null_count]:
            raise ValueError(f"column {invalid[0]} has missing values")
        return table
    except (ValueError, OSError) as error:  # Arrow raises subclasses of these two
        raise ValueError(f"{path} is corrupt: {error}") from None
