"""What each process of a user's command is given: its command line, and the variables that launchers read."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from testbed.spec.run import RunSpec
from testbed.workload.step_time import StepTimes

METRIC = "metric: "
"""begins a line that a program writes with numbers about its training."""
PORT = "29500"
"""where the processes of `torch.distributed` find each other: its usual port."""
STEPS = 10_000
"""whose times are drawn; a longer training repeats them."""
HOST_LIST = "/run/programs/hosts"
"""in the guest, a file with a worker on each line, as MPI's launchers read it."""
LAUNCHERS = ("mpirun", "mpiexec")
"""start a program on all hosts by themselves."""
INHERITED = ("PATH", "PYTHONPATH", "LD_LIBRARY_PATH", "VIRTUAL_ENV", "CONDA_PREFIX", "LANG")
"""variables of the user's shell that say which programs are meant. All others would make runs differ."""
USUAL = {
    "PYTHONHASHSEED": "0",
    "PYTHONUNBUFFERED": "1",
    "PYTHONDONTWRITEBYTECODE": "1",
    # A guest has one processor, and its clock stands still while threads wait for each other in a loop.
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
    # Otherwise every process warns at length that there is no IPv6.
    "TORCH_CPP_LOG_LEVEL": "ERROR",
    # There is no internet for Flower to report to, or to look for a newer version.
    "FLWR_TELEMETRY_ENABLED": "0",
    "FLWR_DISABLE_UPDATE_CHECK": "1",
}
MPI = {
    # Open MPI: start processes through `ssh` and connect them by TCP.
    "OMPI_MCA_orte_default_hostfile": HOST_LIST,
    "OMPI_MCA_plm_rsh_agent": "ssh",
    "OMPI_MCA_pml": "ob1",
    "OMPI_MCA_btl": "tcp,self",
    "OMPI_ALLOW_RUN_AS_ROOT": "1",  # of the guest
    "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM": "1",
    # MPICH and Intel MPI
    "HYDRA_HOST_FILE": HOST_LIST,
    "HYDRA_LAUNCHER": "ssh",
}


@dataclass(frozen=True)
class Pace:
    """The speed of a worker."""

    steps: tuple[float, ...]
    """seconds of its training steps, which begin again after the last one."""
    slow: tuple[tuple[float, float], ...]
    """Factors on them, each with the time from which it holds, in seconds since the start."""


@dataclass(frozen=True)
class Process:
    """One process of a user's program."""

    name: str
    """Unlike that of any other process."""
    host: str
    command: tuple[str, ...]
    environment: dict[str, str]
    pace: Pace | None = None
    """How long PyTorch's training steps take; None for no time at all."""
    memory: int | None = None
    """bytes that it and each of its children may use; None for as much as there is."""


@dataclass(frozen=True)
class Program:
    """A program on some hosts."""

    processes: tuple[Process, ...]
    after: float = 0.0
    """seconds after the start of the program before it."""
    service: bool = False
    """Whether it ends with the others."""


def processes(
    command: Sequence[str], hosts: Sequence[str], run: RunSpec, shell: Mapping[str, str]
) -> tuple[Process, ...]:
    """Return one process of a command for each host, in rank order; `shell` holds the variables to pass on.

    Workers are as fast as in `run`, until its horizon.

    In the command {rank}, {world}, {host}, {first} and {server} are replaced. Other braces stay as they are.
    """
    found = []
    memory = run.container.memory if run.container is not None else None
    for rank, host in enumerate(hosts):
        known = {
            "rank": str(rank), "world": str(len(hosts)), "host": host,
            "first": hosts[0], "server": run.network.server or hosts[0],
        }  # fmt: skip
        words = tuple(_filled(word, known) for word in command)
        found.append(Process(host, host, words, {**_variables(known), **shell}, pace_of(host, run), memory))
    return tuple(found)


def pace_of(host: str, run: RunSpec) -> Pace | None:
    """Return the speed of a worker; None for other hosts, and if the run has no steps of a given time."""
    compute = run.compute
    if host not in run.network.workers or compute.measured or not compute.step:
        return None
    times = StepTimes(compute, run.workload.batch, run.network.workers.index(host), run.seed)
    steps, slow = times.schedule(1 if compute.jitter.kind == "none" else STEPS, run.horizon.time)
    return Pace(tuple(steps), tuple(slow))


def _filled(word: str, known: Mapping[str, str]) -> str:
    for name, value in known.items():
        word = word.replace(f"{{{name}}}", value)
    return word


def _variables(known: Mapping[str, str]) -> dict[str, str]:
    rank, world, first = known["rank"], known["world"], known["first"]
    return {
        **USUAL,
        **MPI,
        "RANK": rank, "WORLD_SIZE": world, "LOCAL_RANK": "0", "LOCAL_WORLD_SIZE": "1",
        "MASTER_ADDR": first, "MASTER_PORT": PORT,
        # torchrun reads the defaults of its options from these.
        "PET_NNODES": world, "PET_NODE_RANK": rank, "PET_MASTER_ADDR": first, "PET_MASTER_PORT": PORT,
    }  # fmt: skip
