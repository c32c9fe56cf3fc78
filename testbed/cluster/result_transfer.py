"""Atomic storage of results received from a Dask worker."""

from __future__ import annotations

import json
import shutil
from collections.abc import Mapping

from testbed.engines.host.signals import defer_signals
from testbed.record.run_dir import RunFolder, serialise_metadata
from testbed.spec.run import RunSpec


def store_results(run: RunSpec, folder: RunFolder, files: Mapping[str, bytes]) -> None:
    """Replace the contents of a run directory with `files`.

    The spec is regenerated, because user files have different paths on the worker.
    """
    files = {**files, **serialise_metadata(run, json.loads(files.get("env.json", b"{}")))}
    incoming = folder.path.with_name(f".{folder.path.name}.coming")
    shutil.rmtree(incoming, ignore_errors=True)  # left by a command that was killed
    try:
        for name, content in files.items():
            (incoming / name).parent.mkdir(parents=True, exist_ok=True)
            (incoming / name).write_bytes(content)
        with defer_signals():
            folder.clear()
            incoming.rename(folder.path)
    finally:
        shutil.rmtree(incoming, ignore_errors=True)
