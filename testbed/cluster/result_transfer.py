"""Atomic storage of results received from a Dask worker."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping
from typing import Any

from testbed.engines.data_edits import record_data_versions
from testbed.engines.host.signals import defer_signals
from testbed.record.json_file import read_json
from testbed.record.provenance.collect import SAMPLES_KEY, get_samples_key
from testbed.record.provenance.data_files import VERSIONS_FILE
from testbed.record.provenance.opened_files import adopt_manifest
from testbed.record.run_dir import RunDir, serialise_metadata
from testbed.spec.run import RunSpec


def store_results(run: RunSpec, run_dir: RunDir, files: Mapping[str, bytes]) -> None:
    """Replace the contents of a run directory with `files`.

    The spec, the manifest and the data's versions are the client's, because user files have other paths on the worker.
    """
    local = read_json(run_dir.path / "env.json")
    environment = adopt_manifest(json.loads(files.get("env.json", b"{}")), local)
    _adopt_samples_digest(run, environment, local.get(SAMPLES_KEY, ""))
    files = {**files, **serialise_metadata(run, environment)}
    staging_dir = run_dir.path.with_name(f".{run_dir.path.name}.partial")
    shutil.rmtree(staging_dir, ignore_errors=True)  # left by a command that was killed
    try:
        for name, content in files.items():
            (staging_dir / name).parent.mkdir(parents=True, exist_ok=True)
            (staging_dir / name).write_bytes(content)
        with defer_signals():
            run_dir.clear()
            staging_dir.rename(run_dir.path)
    finally:
        shutil.rmtree(staging_dir, ignore_errors=True)
    if VERSIONS_FILE in files:
        record_data_versions(run, run_dir, ran_here=False)


def _adopt_samples_digest(run: RunSpec, environment: dict[str, Any], digest: str) -> None:
    """Record the client's digest of all samples. A worker computes none, and any that it has cached may be old."""
    if SAMPLES_KEY not in environment:
        return
    key = get_samples_key(run.workload.data)
    environment[SAMPLES_KEY] = digest
    environment["code"].pop(key, None)
    if digest:
        environment["code"][key] = digest
