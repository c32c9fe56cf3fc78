"""Request handlers that run on a Dask worker's machine: probing the host and executing a run."""

import json
import platform
import time
from collections.abc import Callable
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from testbed.compute.determinism import NATIVE, describe_arithmetic
from testbed.engines.cleanup import clean_up_orphans
from testbed.engines.preflight import require_kernel, require_workload
from testbed.engines.registry import create_engine
from testbed.engines.timeout import ProgressTimeout
from testbed.engines.virtual.capacity import count_fitting_guests, require_memory
from testbed.engines.virtual.kernel.lookup import find_kernel
from testbed.errors import UserError
from testbed.record.progress import Progress
from testbed.record.provenance.cpu_types import NATIVE_PREFIX
from testbed.record.run_dir import RunDir
from testbed.runner.cluster.code_bundle import CodeBundle, unpack
from testbed.runner.cluster.fingerprint import Scope, compute_fingerprint
from testbed.runner.cluster.mirror import restore_client_paths
from testbed.runner.cluster.placement import describe_memory_limits
from testbed.runner.cluster.preloads import start_preloaded_server
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import deserialise
from testbed.spec.user_code import is_user_code
from testbed.system.resources import count_cpus
from testbed.system.workdirs import WorkDir
from testbed.usercode.workload_process import stop_child
from testbed.workload.datasets.registry import get_dataset_digest
from testbed.workload.datasets.user.refresh import match_digest
from testbed.workload.dry_run import run_dry

REPORT_INTERVAL = 1.0
"""Seconds between progress reports while the state is unchanged."""

EventCallback = Callable[[str], None]


def handle_probe(request: dict[str, Any], send_event: EventCallback) -> dict[str, Any]:
    """Return the local fingerprint and capacity, and any error that prevents the requested runs."""
    scope = deserialise(Scope, request["scope"])
    response: dict[str, Any] = {"machine": platform.node(), "fingerprint": {}, "error": "", "jobs": count_cpus()}
    if NATIVE in scope.cpu_arithmetic:
        response["cpu_type"] = describe_arithmetic(NATIVE).removeprefix(NATIVE_PREFIX)
    try:
        response["fingerprint"] = compute_fingerprint(scope, find_kernel() if scope.needs_kernel else None)
        for spec, bundles, data_digest in request["runs"]:
            run = _load_run(spec, bundles)
            _update_dataset(run.workload.data, data_digest)
            _store_layout(run)
            require_workload([run])
            if run.torch.device != "cpu":  # a run uses all GPUs that the worker sees
                response["jobs"] = 1
            if ENGINES[run.engine].needs_kernel:
                require_kernel([run])
                require_memory([run])
                response["jobs"] = min(response["jobs"], count_fitting_guests([run] * count_cpus()))
    except Exception as error:  # any failure makes this worker unusable
        response["error"] = restore_client_paths(str(error)) or type(error).__name__
    stop_child()  # it may hold a dataset and a model, whose memory the runs need
    response["cpus"] = count_cpus()
    response["memory"] = describe_memory_limits()
    if limit := request.get("memory_limit"):
        response["memory"][request["worker"]] = limit
    return response


def handle_run(request: dict[str, Any], send_event: EventCallback) -> dict[str, Any]:
    """Execute a run and return its result files and final progress."""
    last: list[Progress] = []
    last_report = 0.0

    def on_progress(progress: Progress) -> None:
        nonlocal last_report
        changed = not last or last[-1].state != progress.state
        last[:] = [progress]
        if progress.state not in ("done", "failed") and (changed or time.monotonic() - last_report >= REPORT_INTERVAL):
            last_report = time.monotonic()
            send_event(json.dumps(asdict(progress)))

    run, timeout = _load_run(request["run"], request["bundles"]), request["timeout"]
    if request.get("restarts_on_progress"):
        timeout = ProgressTimeout(timeout)
    _store_layout(run)
    kernel = require_kernel([run]) if ENGINES[run.engine].needs_kernel else None
    if not run.torch.processes and run.torch.device == "cpu":  # leave the remaining cores to other tasks
        run = replace(run, torch=replace(run.torch, processes=request.get("processes", 1)))
    if ENGINES[run.engine].simulated and request.get("preloads"):
        start_preloaded_server(run, request["preloads"])
    with clean_up_orphans():
        workdir = WorkDir()
        try:
            run_dir = RunDir(workdir.path / "run")
            create_engine(run, on_progress, kernel, 1, timeout, request["keep_going"]).run([(run, run_dir)])
            paths = filter(Path.is_file, run_dir.path.rglob("*"))
            files = {str(path.relative_to(run_dir.path)): path.read_bytes() for path in paths}
            return {"files": files, "progress": json.dumps(asdict(last[-1]))}
        finally:
            workdir.remove()


def _load_run(spec: dict[str, Any], bundles: list[dict[str, Any]]) -> RunSpec:
    return unpack(deserialise(RunSpec, spec), [CodeBundle(**bundle) for bundle in bundles])


def _store_layout(run: RunSpec) -> None:
    """Cache the layout of a model that has a training step, since only that step can initialise its lazy layers."""
    if run.workload.training_step and (error := run_dry(run.workload).error):
        raise UserError(error)


def _update_dataset(name: str, digest: str) -> None:
    """Make the cached dataset equal to the client's, or raise `UserError`.

    Hashing all samples is left to the client, since it could make the probe time out.
    """
    if is_user_code(name):
        match_digest(name, digest)
    if get_dataset_digest(name) != digest:
        hint = "its input files must be identical on every machine"
        raise UserError(f"{restore_client_paths(name)} returns different data on the worker; {hint}")


HANDLERS = {"probe": handle_probe, "run": handle_run}
