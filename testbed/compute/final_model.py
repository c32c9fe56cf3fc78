"""Saving of a run's final model as a PyTorch `state_dict`.

With several servers, the last model that any of them submitted is saved.
"""

import json
from pathlib import Path

import numpy as np

from testbed.api import Vector
from testbed.compute.replicas import Replicas
from testbed.compute.snapshot import Snapshot
from testbed.record.json_file import read_json
from testbed.record.saved_model import MODEL_FILE, MODEL_INFO_FILE
from testbed.record.tables import MEAN
from testbed.spec.horizon import TIME_RTOL
from testbed.system.atomic_write import replace_atomically, write_atomically
from testbed.system.locks import lock_run_file
from testbed.workload.objective import Objective


def _rank(node: str, time: float, version: int) -> tuple[bool, bool, float, int, str]:
    """Return a sort key that prefers the model whose score is reported as final."""
    return node == MEAN, version > 0, time, version, node


class FinalModel:
    """The latest model that a process has evaluated within the time limit, if the workload saves its model."""

    def __init__(self, objective: Objective, run_dir: Path, time_limit: float) -> None:
        self._objective, self._run_dir, self._time_limit = objective, run_dir, time_limit
        self._latest: tuple[tuple[str, float, int], Vector, tuple[int, ...] | None] | None = None

    def update(self, item: Snapshot | Replicas) -> None:
        """Keep a snapshot, or the mean of a set of replicas, unless a later model is known."""
        workload = self._objective.workload
        if not workload.save_model or workload.validation or item.time > self._time_limit * (1 + TIME_RTOL):
            return
        if isinstance(item, Snapshot):
            key, model = (item.node, item.time, item.version), item.model
        else:
            key = item.nodes[0] if len(item.nodes) == 1 else MEAN, item.time, max(item.versions)
            model = item.models.mean(axis=0, dtype=np.float64).astype(np.float32)
        if self._latest is None or _rank(*key) >= _rank(*self._latest[0]):
            self._latest = key, model, item.trained

    def save(self) -> None:
        """Write the model, unless another process has written a later one or the run was deleted."""
        if self._latest is None or not (self._run_dir / "spec.yaml").exists():
            return
        import torch

        (node, time, version), model, trained = self._latest
        with lock_run_file(self._run_dir / "spec.yaml"):
            stored = read_json(self._run_dir / MODEL_INFO_FILE)
            if stored and _rank(stored["node"], stored["time"], stored["version"]) >= _rank(node, time, version):
                return
            with replace_atomically(self._run_dir / MODEL_FILE) as path, path.open("wb") as file:
                torch.save(self._objective.export_state(model, trained), file)
            info: dict[str, object] = {"node": node, "time": time, "version": version}
            if normalisation := self._objective.reader.normalisation:
                scale, mean, std = normalisation
                info["normalisation"] = {"scale": scale, "mean": mean.tolist(), "std": std.tolist()}
            if target := self._objective.reader.target_scale:
                info["target"] = {"mean": target.mean.ravel().tolist(), "std": target.std.ravel().tolist()}
            write_atomically(self._run_dir / MODEL_INFO_FILE, json.dumps(info) + "\n")
