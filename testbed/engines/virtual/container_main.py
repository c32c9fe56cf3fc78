"""Worker launcher that runs in an image's Python: it preloads modules and forks each worker into its container."""

import json
import os
import platform
import resource
from functools import partial
from pathlib import Path

import numpy as np

from testbed.engines.emulated.context import build_run_context, warm_up
from testbed.engines.emulated.status import RESULTS_DIR
from testbed.engines.mininet.namespaces import join_namespace, use_pid_namespace
from testbed.engines.virtual.compute_backend import GuestComputeProvider
from testbed.node.process.participant import Pipes, run_participant
from testbed.system.syscall_batch import SyscallBatch


def main(path: str) -> None:
    """Start the workers in a launch config, print their PIDs and the package versions, and exit."""
    config = json.loads(Path(path).read_text())
    SyscallBatch.detect()
    context = build_run_context(config, RESULTS_DIR / "records", GuestComputeProvider())
    warm_up(context.run)
    container = context.run.container
    memory = None if container is None else container.memory
    pids = {}
    for placement in context.participants:
        if placement.role == "worker":
            worker = config["workers"][placement.name]
            pid_namespace, *namespaces = worker["namespaces"]
            with use_pid_namespace(pid_namespace):
                pid = os.fork()
            if pid == 0:
                for stream in (1, 2):  # release the launcher's pipes, whose reader waits for EOF
                    os.dup2(config["console"], stream)
                run_participant(context, placement, Pipes(*worker["pipes"]), setns=partial(_enter, namespaces, memory))
            pids[placement.name] = pid
    versions = {"python": platform.python_version(), "numpy": np.__version__}
    os.write(1, json.dumps([pids, versions]).encode())
    os._exit(0)  # reparent the workers to init


def _enter(namespaces: list[str], memory: int | None) -> None:
    for namespace in namespaces:
        join_namespace(namespace)
    if memory is not None:
        resource.setrlimit(resource.RLIMIT_DATA, (memory, memory))
