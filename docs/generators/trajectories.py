"""Digests of runs, which any change of their trajectory moves. A time to target often survives such a change."""

import hashlib
import json
from collections.abc import Iterable
from pathlib import Path

from testbed.engines.virtual.kernel.lookup import read_metadata
from testbed.record.json_file import read_json
from testbed.record.run_dir import RunDir
from testbed.record.tables import read_rows
from testbed.spec.run import RunSpec

COLUMNS = {
    "messages": ("source", "target", "tag", "version", "bytes", "sent", "arrived"),
    "spans": ("node", "phase", "start", "end"),
    "metrics": ("time", "node", "version", "samples", "loss", "accuracy"),
}
"""The columns that describe a trajectory. Their values are hashed, because a file also depends on Arrow's version."""


def name_run(run: RunSpec) -> str:
    """Return a name such as "netmax/seed=1"."""
    return f"{run.algorithm.label}/seed={run.seed}"


def hash_trajectories(runs: Iterable[RunSpec], results: Path) -> dict[str, dict[str, str]]:
    """Return the digest of each table of each finished run, by its name."""
    digests = {}
    for run in runs:
        run_dir = RunDir.for_run(results, run)
        if run_dir.done:
            tables = [table for table in COLUMNS if run_dir.table_path(table).exists()]
            digests[name_run(run)] = {table: _hash_table(run_dir, table) for table in tables}
    return digests


def _hash_table(run_dir: RunDir, table: str) -> str:
    digest = hashlib.sha256()
    for row in read_rows(run_dir.table_path(table)):
        values = [row[column] for column in COLUMNS[table]]
        digest.update(json.dumps(values).encode())
    return digest.hexdigest()[:12]


def describe_software(run_dir: RunDir) -> str:
    """Name what can change a virtual run apart from the testbed: the kernel's source and compiler, and the packages."""
    environment = read_json(run_dir.path / "env.json")
    parts = []
    if kernel := environment.get("kernel"):
        build = read_metadata(Path(kernel["path"]))
        parts.append(f"Linux {build.get('version', 'unknown')}")
        parts += build.get("tools", [])[:1]
    packages = environment.get("packages", {})
    parts += [f"{name} {packages.get(name)}" for name in ("numpy", "scipy", "mininet")]
    parts.append(f"{environment.get('arithmetic')} arithmetic")
    return ", ".join(parts)
