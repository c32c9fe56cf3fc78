"""Detection of the files that look like a run's inputs, but that it writes."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from testbed.record.provenance.user_code import assign_keys
from testbed.spec.run import RunSpec
from testbed.spec.user_files import build_manifest
from testbed.usercode.manifest import stamp_path


def stamp_inputs(run: RunSpec) -> dict[str, dict[str, str]]:
    """Return the path and state of each input at the start of a run, for `drop_outputs`."""
    inputs = {key: file.path for key, file in assign_keys(build_manifest(run)).items() if not file.is_source}
    return {key: {"path": str(path), "stamp": stamp_path(path)} for key, path in inputs.items()}


def drop_outputs(environment: Mapping[str, Any]) -> dict[str, Any]:
    """Return the content of `env.json` without the candidate inputs that were written during the run.

    These files are outputs, such as checkpoints and logs, and would otherwise make every run stale.
    """
    outputs = set()
    for key, state in environment["input_stamps"].items():
        path = Path(state["path"])
        if path.suffix != ".py" and stamp_path(path) != state["stamp"] and _may_be_output(environment, key):
            outputs.add(str(path))
    manifest = {key: entry for key, entry in environment["manifest"].items() if entry["path"] not in outputs}
    dropped = environment["manifest"].keys() - manifest.keys()
    code = {key: value for key, value in environment["code"].items() if key not in dropped}
    kept = {key: value for key, value in environment.items() if key != "input_stamps"}
    return kept | {"code": code, "manifest": manifest}


def _may_be_output(environment: Mapping[str, Any], key: str) -> bool:
    """Return whether the run may have changed a file. One that was seen to be only read was edited by the user."""
    return not environment["manifest"].get(key, {}).get("observed")
