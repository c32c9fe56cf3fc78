"""Warnings about state that a loader would share with a plain script, but does not share between processes."""

import io
from collections.abc import Iterator
from contextlib import redirect_stdout

from testbed.listing import join_names
from testbed.spec.caveat import Caveat
from testbed.spec.run import Workload
from testbed.system.breakpoints import skip_breakpoints
from testbed.usercode.loader import observe
from testbed.usercode.lost_state import find_lost_seeds
from testbed.usercode.reference import Reference
from testbed.usercode.workload_calls import call_workload_code, is_code
from testbed.workload.datasets.registry import get_dataset_info, get_lost_globals
from testbed.workload.task import resolve_task


def find_loader_caveats(workload: Workload) -> Iterator[Caveat]:
    """Name a script's seed that its loader does not get, and a loader's global that the runs do not get."""
    if not is_code(workload.data):
        return
    info = get_dataset_info(workload.data)
    loader = f"{Reference.parse(workload.data).name}()"
    if calls := find_lost_seeds(workload.data, info.global_rngs):
        text = f"workload.data: {loader} runs in another process, so it draws from seed 0 instead of your seed"
        yield Caveat("data", "warning", text, action=f"move {' and '.join(calls)} to the start of {loader}")
    if info.lazy or not workload.functions:
        return
    lost = get_lost_globals(workload.data, list(workload.functions.values()))
    if not lost:
        return
    if call_workload_code([workload.model], _skips_loader, workload):
        readers = join_names([f"{Reference.parse(reader).name}()" for reader in dict.fromkeys(lost.values())])
        names = join_names(list(lost))
        text = f"workload.data: runs read cached arrays, so {readers} cannot see how {loader} changes {names}"
        yield Caveat("data", "warning", text, action=f"compute {names} at the top level of the file, outside {loader}")


def _skips_loader(workload: Workload) -> bool:
    """Return whether runs never call the loader. They do call it if the model's factory fails without it."""
    if not is_code(workload.model):
        return True
    from testbed.workload.models.custom import builds_without_loader

    with observe(), skip_breakpoints(), redirect_stdout(io.StringIO()):
        return builds_without_loader(workload.model, resolve_task(workload))
