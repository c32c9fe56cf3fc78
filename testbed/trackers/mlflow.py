"""Runs for MLflow: an experiment in a local SQLite store.

The step of a point is the number of samples, its timestamp the virtual time. So the horizontal axes "Step" and
"Time (relative)" of MLflow show curves over samples and over virtual time.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.trackers.tracked_run import CURVES, TrackedRun

if TYPE_CHECKING:
    from mlflow.tracking import MlflowClient

STORE = "mlflow.db"
KEY = "testbed.run"
"""The tag by which a later export finds a run again."""
MOST = 50_000
"""runs that MLflow finds at once."""


def write(runs: Sequence[TrackedRun], folder: Path) -> None:
    """Write every run into the store in `folder`, in the place of what an earlier export has left of it."""
    # these are read when mlflow is imported
    os.environ["MLFLOW_DISABLE_TELEMETRY"] = "true"
    os.environ.setdefault("MLFLOW_LOGGING_LEVEL", "WARNING")  # else it reports every table that it creates
    from mlflow.exceptions import MlflowException
    from sqlalchemy.exc import SQLAlchemyError

    folder.mkdir(parents=True, exist_ok=True)
    try:
        with closing(sqlite3.connect(folder / STORE)) as store:  # MLflow retries an unreadable store for minutes
            store.execute("PRAGMA schema_version")
        _write_experiments(runs, folder)
    except (MlflowException, SQLAlchemyError, sqlite3.Error) as error:
        cause = str(error).partition("\n")[0].rstrip(".")
        raise UserError(f"{folder / STORE} cannot be written: {cause}; name another folder with --into") from None


def _write_experiments(runs: Sequence[TrackedRun], folder: Path) -> None:
    from mlflow.tracking import MlflowClient

    client = MlflowClient(f"sqlite:///{folder.resolve() / STORE}", registry_uri=str(folder.resolve()))
    for name in dict.fromkeys(run.experiment for run in runs):
        known = client.get_experiment_by_name(name)
        if known and known.lifecycle_stage == "deleted":
            # The name stays reserved. Restoring the experiment also restores all its runs, so delete them again.
            client.restore_experiment(known.experiment_id)
            for restored in client.search_runs([known.experiment_id], max_results=MOST):
                client.delete_run(restored.info.run_id)
        number = known.experiment_id if known else client.create_experiment(name, (folder / "files").resolve().as_uri())
        earlier = {
            found.data.tags.get(KEY): found.info.run_id for found in client.search_runs([number], max_results=MOST)
        }
        for run in runs:
            if run.experiment == name:
                if run.name in earlier:
                    client.delete_run(earlier[run.name])
                _write_run(run, client, number)


def _write_run(run: TrackedRun, client: MlflowClient, experiment: str) -> None:
    from mlflow.entities import Metric, Param

    began, ended = (round(1000 * moment) for moment in (run.began, run.ended))
    tags = {KEY: run.name, "algorithm": run.algorithm}
    number = client.create_run(experiment, began, tags, run.name).info.run_id
    metrics = [
        Metric(name, point[name], round(began + 1000 * point["time"]), int(point["samples"]))
        for name in CURVES
        if name in run.curve
        for point in run.curve.to_dict("records")
    ]
    metrics += [Metric(name, value, ended, 0) for name, value in run.results.items()]
    for start in range(0, len(metrics), 1000):  # as many as the store takes at once
        client.log_batch(number, metrics[start : start + 1000])
    parameters = [Param(name, str(value)) for name, value in run.parameters.items()]
    for start in range(0, len(parameters), 100):
        client.log_batch(number, params=parameters[start : start + 100])
    for file in run.files:
        client.log_artifact(number, str(file))
    client.set_terminated(number, end_time=ended)
