"""Entry point of each task of a Slurm job: a Dask worker that is limited to the task's CPUs and GPUs.

`python -m testbed.runner.cluster.slurm_worker ADDRESS` reads its key from standard input, and ends with its scheduler.
"""

import asyncio
import json
import logging
import os
import re
import signal
import sys
import tempfile
from collections.abc import Collection, Mapping

import dask.config
from distributed import Worker
from distributed.comm.addressing import get_address_host_port
from distributed.utils import get_ip

from testbed.compute.device import VISIBLE_GPUS
from testbed.runner.cluster.private_dask import DASK_CONFIG, PrivateWorker, TemporaryKey
from testbed.runner.cluster.task import stop_idle_processes

CONNECT_TIMEOUT = 60.0
"""Seconds to wait for the scheduler, which is listening before the task starts."""
_GPU_BINDINGS = ("SLURM_GPUS_PER_TASK", "SLURM_NTASKS_PER_GPU", "SLURM_GPU_BIND")
"""Variables of the options with which Slurm itself gives each task its GPUs."""
_TRES_GPU_BINDING = re.compile(r"gres/gpu:(?!(verbose,)?none)")
"""The same in `SLURM_TRES_BIND`, which replaces `SLURM_GPUS_PER_TASK` from Slurm 23.11 on."""


def _locate_task(variables: Mapping[str, str]) -> tuple[int, int]:
    """Return the task's index among those on its node, and their number."""
    return int(variables.get("SLURM_LOCALID", "0")), len(variables.get("SLURM_GTIDS", "0").split(","))


def count_own_cpus(variables: Mapping[str, str]) -> int:
    """Return `--cpus-per-task`, or else the task's share of the job's CPUs on this node."""
    if requested := variables.get("SLURM_CPUS_PER_TASK"):
        return int(requested)
    _, num_tasks = _locate_task(variables)
    return max(1, int(variables.get("SLURM_CPUS_ON_NODE", "1")) // num_tasks)


def select_own_cpus(allowed: Collection[int], variables: Mapping[str, str]) -> list[int]:
    """Divide the job's CPUs among the node's tasks, if Slurm allows each task all of them.

    If it allows fewer, it has divided them itself. If it allows more, some belong to other jobs.
    """
    cpus = sorted(allowed)
    index, num_tasks = _locate_task(variables)
    if len(cpus) != int(variables.get("SLURM_CPUS_ON_NODE", "0")) or len(cpus) < num_tasks:
        return cpus
    share = len(cpus) // num_tasks
    return cpus[index * share : (index + 1) * share]


def select_own_gpus(variables: Mapping[str, str]) -> list[str]:
    """Divide the visible GPUs among the node's tasks, unless Slurm has. Tasks share them if there are too few."""
    gpus = variables[VISIBLE_GPUS].split(",")
    if any(variables.get(name, "none") != "none" for name in _GPU_BINDINGS):
        return gpus
    if _TRES_GPU_BINDING.search(variables.get("SLURM_TRES_BIND", "")):
        return gpus
    index, num_tasks = _locate_task(variables)
    return gpus[index % len(gpus) :: num_tasks]


async def _serve(address: str, key: TemporaryKey, directory: str) -> None:
    worker = PrivateWorker(
        address,
        host=get_ip(*get_address_host_port(address)),  # only the interface that leads to the scheduler
        security=key.security,
        nthreads=count_own_cpus(os.environ),
        memory_limit=0,  # the runs are other processes, which Slurm limits
        death_timeout=CONNECT_TIMEOUT,
        local_directory=directory,
    )
    async with worker:
        finished = asyncio.create_task(Worker.finished(worker))
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, finished.cancel)
        await asyncio.wait([finished])
        stop_idle_processes()


def main() -> None:
    """Serve until the scheduler closes or Slurm ends the task."""
    address = sys.argv[1]
    key = TemporaryKey(**json.loads(sys.stdin.readline()))
    key.wait_until_valid()
    os.sched_setaffinity(0, select_own_cpus(os.sched_getaffinity(0), os.environ))
    if os.environ.get(VISIBLE_GPUS):
        os.environ[VISIBLE_GPUS] = ",".join(select_own_gpus(os.environ))
    logging.getLogger("distributed").setLevel(logging.ERROR)
    with dask.config.set(DASK_CONFIG), tempfile.TemporaryDirectory() as directory:
        try:
            asyncio.run(_serve(address, key, directory))
        except TimeoutError:
            sys.exit(f"cannot reach {address} within {CONNECT_TIMEOUT:g} s; the job's nodes must reach each other")


if __name__ == "__main__":
    main()
