"""Detection of edits to a lazy dataset during a run, which may then have trained on two versions."""

import json
from contextlib import suppress

from testbed.errors import UserError
from testbed.record.json_file import read_json
from testbed.record.provenance.collect import INPUTS_KEY, SAMPLES_KEY, get_data_key
from testbed.record.provenance.loaded_versions import LAZY_KEY
from testbed.record.run_dir import RunDir
from testbed.spec.run import RunSpec
from testbed.system.atomic_write import write_atomically
from testbed.workload.datasets.registry import get_inputs_digest, get_samples_digest, refresh_edited_dataset


def mark_edited_data(run: RunSpec, run_dir: RunDir) -> None:
    """Give a run that has just ended a digest that no data has, if its samples have changed since it began."""
    environment = read_json(run_dir.path / "env.json")
    if not environment.get(LAZY_KEY):
        return
    with suppress(UserError):  # a loader that now fails has changed too
        refresh_edited_dataset(run.workload.data)
        if environment[INPUTS_KEY] == get_inputs_digest(run.workload.data):
            return
        if "" != environment[SAMPLES_KEY] == get_samples_digest(run.workload):
            return
    environment["code"][get_data_key(run.workload.data)] = "edited during the run"
    with suppress(OSError):
        write_atomically(run_dir.path / "env.json", json.dumps(environment, indent=1) + "\n")
