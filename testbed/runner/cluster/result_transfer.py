"""Atomic storage of results received from a Dask worker."""

import json
import shutil
from collections.abc import Mapping
from typing import Any

from testbed.record.json_file import read_json
from testbed.record.provenance.collect import (
    INPUTS_KEY,
    INPUTS_PREFIX,
    SAMPLES_KEY,
    SAMPLES_PREFIX,
    list_content_digests,
)
from testbed.record.provenance.opened_files import adopt_manifest
from testbed.record.run_dir import RunDir, serialise_metadata
from testbed.spec.run import RunSpec
from testbed.system.signals import defer_signals


def store_results(run: RunSpec, run_dir: RunDir, files: Mapping[str, bytes]) -> None:
    """Replace the contents of a run directory with `files`.

    The spec and the manifest are the client's, because user files have other paths on the worker.
    """
    local = read_json(run_dir.path / "env.json")
    environment = adopt_manifest(json.loads(files.get("env.json", b"{}")), local)
    if "code" in environment:
        _adopt_data_digests(run, environment, local)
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


def _adopt_data_digests(run: RunSpec, environment: dict[str, Any], local: Mapping[str, Any]) -> None:
    """Record the client's digests of a lazy dataset. A worker hashes no samples, and its files have other times."""
    if SAMPLES_KEY not in environment:
        return
    environment |= {key: local.get(key, "") for key in (SAMPLES_KEY, INPUTS_KEY)}
    code = environment["code"]
    others = {key: digest for key, digest in code.items() if not key.startswith((SAMPLES_PREFIX, INPUTS_PREFIX))}
    environment["code"] = others | list_content_digests(run, environment)
