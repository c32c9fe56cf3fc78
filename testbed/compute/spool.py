"""File-based queue of models from a real-time run to the compute processes.

Each file holds a JSON header line followed by raw float32 parameters, and is renamed atomically when complete.
"""

import json
import os
from itertools import count
from pathlib import Path

import numpy as np

from testbed.compute.replicas import Replicas
from testbed.compute.snapshot import Snapshot

SPOOL_SUFFIX = ".models"


class Spool:
    """Writer for a spool directory. All file names start with `prefix`."""

    def __init__(self, directory: Path, prefix: str) -> None:
        self._directory, self._prefix, self._ids = directory, prefix, count()

    def put(self, item: Snapshot | Replicas) -> Path:
        """Queue a snapshot or a set of replicas for evaluation, and return its file."""
        path = self._directory / f"{self._prefix}-{next(self._ids)}"
        if isinstance(item, Replicas):
            models = item.models
            header: dict[str, object] = {"nodes": item.nodes, "versions": item.versions, "per_worker": item.per_worker}
            header["is_varying"] = item.is_varying
        else:
            models = item.model
            header = {"node": item.node, "version": item.version, "distance": item.distance}
        header["trained"] = item.trained
        with path.open("wb") as file:
            file.write(json.dumps({"time": item.time, "samples": item.samples, **header}).encode() + b"\n")
            file.write(models.data)
        return path.rename(path.with_suffix(SPOOL_SUFFIX))


def claim_files(directory: Path) -> list[Path]:
    """Claim all complete files and return them oldest first. A missing directory is treated as empty."""
    try:
        paths = sorted(directory.glob(f"*{SPOOL_SUFFIX}"), key=_get_write_order)
        return [path.rename(path.with_suffix(".claimed")) for path in paths]
    except FileNotFoundError:
        return []


def _get_write_order(path: Path) -> tuple[int, int, str]:
    """Return a sort key. Modification times are coarse, so the number in the name breaks ties."""
    return path.stat().st_mtime_ns, len(path.name), path.name


def consume_file(path: Path) -> Snapshot | Replicas:
    """Read and delete a claimed file."""
    with path.open("rb") as file:
        header = json.loads(file.readline())
        models: np.ndarray = np.fromfile(file, np.float32)
    os.unlink(path)
    header["trained"] = None if header["trained"] is None else tuple(header["trained"])
    if "nodes" not in header:
        return Snapshot(model=models, **header)
    names, versions = tuple(header["nodes"]), tuple(header["versions"])
    models = models.reshape(len(names), -1)
    flags = header["per_worker"], header["is_varying"], header["trained"]
    return Replicas(header["time"], header["samples"], names, versions, models, *flags)
