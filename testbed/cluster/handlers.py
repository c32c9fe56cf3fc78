"""Orders that a machine of a cluster carries out: describe itself, and carry out a run."""

from __future__ import annotations

import json
import platform
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict
from typing import Any

from testbed.cluster.code_bundle import Lot, unpack
from testbed.cluster.fingerprint import Scope, traits
from testbed.compute.service import ComputeService
from testbed.engines.emulated.engine import Limits
from testbed.engines.emulated.workdirs import PrivateFolder
from testbed.engines.host.cleanup import without_leftovers
from testbed.engines.host.resources import cores
from testbed.engines.preflight import require_kernel, require_workload
from testbed.engines.sim.engine import SimEngine
from testbed.engines.virtual.capacity import require_memory
from testbed.engines.virtual.engine import VirtualEngine, how_many_at_once
from testbed.engines.virtual.kernel.build import find_kernel
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import from_plain
from testbed.workload.backends.base import slow_imports
from testbed.workload.datasets.registry import content, refresh_dataset

REPORT_INTERVAL = 1.0
"""seconds between progress reports of a run whose state does not change."""

Report = Callable[[str], None]


class OneByOne(VirtualEngine):
    """A virtual engine for a single run, which leaves the other cores to other runs."""

    def _service(self, runs: Sequence[RunSpec]) -> ComputeService:
        return ComputeService(runs[0].torch.processes or 1, slow_imports(runs))


def describe(order: dict[str, Any], report: Report) -> dict[str, Any]:
    """Return this machine's traits, and what it lacks for some runs, each with its lots and its data's digest."""
    scope = from_plain(Scope, order["matters"])
    answer: dict[str, Any] = {"machine": platform.node(), "traits": {}, "fault": "", "at_once": cores()}
    try:
        answer["traits"] = traits(scope, find_kernel() if scope.guests else None)
        for plain, lots, data in order["runs"]:
            run = _unpacked(plain, lots)
            refresh_dataset(run.workload.data)
            require_workload([run])
            if run.engine == "virtual":
                require_kernel([run])
                require_memory([run])
                answer["at_once"] = min(answer["at_once"], how_many_at_once([run] * cores()))
            if content(run.workload.data) != data:
                remedy = "the files that it reads must be the same on every machine"
                answer["fault"] = f"{plain['workload']['data']} returns different data there; {remedy}"
    except Exception as error:  # whatever it is, this machine cannot carry out the runs
        answer["fault"] = str(error) or type(error).__name__
    return answer


def carry_out(order: dict[str, Any], report: Report) -> dict[str, Any]:
    """Carry out a run, and return all files of its folder and its last progress."""
    last: list[Progress] = []
    reported = 0.0

    def show(progress: Progress) -> None:
        nonlocal reported
        changed = not last or last[-1].state != progress.state
        last[:] = [progress]
        if progress.state not in ("done", "failed") and (changed or time.monotonic() - reported >= REPORT_INTERVAL):
            reported = time.monotonic()
            report(json.dumps(asdict(progress)))

    run, limit = _unpacked(order["run"], order["lots"]), order["limit"]
    with without_leftovers():
        private = PrivateFolder()
        try:
            folder = RunFolder(private.path / "run")
            if run.engine == "sim":
                SimEngine(show, at_once=1, limit=limit).run([(run, folder)])
            else:
                limits, keep_going = Limits(whole=limit), order["keep_going"]
                OneByOne(require_kernel([run]), show, at_once=1, limits=limits, keep_going=keep_going).run(
                    [(run, folder)]
                )
            files = {str(path.relative_to(folder.path)): path for path in folder.path.rglob("*") if path.is_file()}
            return {
                "files": {name: path.read_bytes() for name, path in files.items()},
                "last": json.dumps(asdict(last[-1])),
            }
        finally:
            private.remove()


def _unpacked(plain: dict[str, Any], lots: list[dict[str, Any]]) -> RunSpec:
    return unpack(from_plain(RunSpec, plain), [Lot(**lot) for lot in lots])


ORDERS = {"look": describe, "run": carry_out}
