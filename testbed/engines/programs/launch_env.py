"""Command lines and environment variables for the processes of a user program."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from testbed.spec.run import RunSpec

METRIC_PREFIX = "metric: "
"""Prefix of output lines that report training metrics."""
MASTER_PORT = "29500"
"""Default rendezvous port of `torch.distributed`."""
NUM_STEP_SAMPLES = 10_000
"""Number of step times to sample. Longer runs cycle through them."""
CHARGE_COMMAND = "testbed-charge"
"""Command that exists only on emulated hosts and charges compute time."""
CUDA_ENV = {"TESTBED_CUDA_AS_CPU": "1"}
"""Environment that enables `hooks/testbed_cuda.py`."""
TIMING_ENV = {"TESTBED_TIMING_ONLY": "1", "TORCHDYNAMO_DISABLE": "1"}
"""Environment that enables `hooks/testbed_timing`. Compiled kernels would touch the memory of skipped tensors."""
HOSTFILE = "/run/programs/hosts"
"""Guest path of the MPI hostfile, which lists one worker per line."""
MPI_LAUNCHERS = tuple(
    name + suffix for name in ("mpirun", "mpiexec") for suffix in ("", ".openmpi", ".mpich", ".hydra")
)
"""Launchers that start processes on all hosts themselves."""
INHERITED_VARS = ("PATH", "PYTHONPATH", "LD_LIBRARY_PATH", "VIRTUAL_ENV", "CONDA_PREFIX", "LANG")
"""Variables inherited from the user's shell to locate programs. Others are dropped for reproducibility."""
DEFAULT_ENV = {
    "PYTHONHASHSEED": "0",
    "PYTHONUNBUFFERED": "1",
    "PYTHONDONTWRITEBYTECODE": "1",
    # A guest has one CPU, and virtual time does not advance while threads spin.
    "OMP_NUM_THREADS": "1",
    "OPENBLAS_NUM_THREADS": "1",
    "MKL_NUM_THREADS": "1",
    # Suppress the warnings about failed reverse lookups.
    "TORCH_CPP_LOG_LEVEL": "ERROR",
    # Without a GPU, Accelerate and the Hugging Face Trainer otherwise ignore the other ranks.
    "ACCELERATE_USE_CPU": "true",
    # Guests have no internet access.
    "FLWR_TELEMETRY_ENABLED": "0",
    "FLWR_DISABLE_UPDATE_CHECK": "1",
}
MPI_ENV = {
    # Open MPI: start processes through `ssh` and connect them by TCP.
    "OMPI_MCA_orte_default_hostfile": HOSTFILE,
    "OMPI_MCA_plm_rsh_agent": "ssh",
    "PRTE_MCA_prte_default_hostfile": HOSTFILE,  # Open MPI 5
    # The netlink components truncate interface indices to 16 bits, and then find no route.
    "PRTE_MCA_prtereachable": "weighted",
    "OMPI_MCA_reachable": "weighted",
    "OMPI_MCA_pml": "ob1",
    "OMPI_MCA_btl": "tcp,self",
    "OMPI_ALLOW_RUN_AS_ROOT": "1",  # root inside the guest only
    "OMPI_ALLOW_RUN_AS_ROOT_CONFIRM": "1",
    # MPICH and Intel MPI
    "HYDRA_HOST_FILE": HOSTFILE,
    "HYDRA_LAUNCHER": "ssh",
    "MPIR_CVAR_NOLOCAL": "1",  # ranks on one host also use sockets, which wake a polling thread
    "HYDRA_ENV": "none",  # `ssh` passes on the environment, adapted to the target host
}


@dataclass(frozen=True)
class StepSchedule:
    """Speed of a worker over time, relative to `compute.step` or `compute.flops`."""

    factors: tuple[float, ...]
    """Product of the constant slowdown and the jitter for each step, repeated cyclically."""
    slowdowns: tuple[tuple[float, float], ...]
    """Pairs of a start time in seconds and the slowdown factor that applies from then on."""


@dataclass(frozen=True)
class Process:
    """One process of a user's program."""

    name: str
    """Name that is unique within the run."""
    host: str
    command: tuple[str, ...]
    environment: dict[str, str]
    memory: int | None = None
    """Memory limit in bytes for this process and each of its children; None for no limit."""


@dataclass(frozen=True)
class Program:
    """A program with one process on each of its hosts."""

    processes: tuple[Process, ...]
    delay: float = 0.0
    """Seconds between the start of the previous program and this one."""
    service: bool = False
    """Whether the program is a background service, which is stopped when the other programs exit."""


def build_processes(
    command: Sequence[str], hosts: Sequence[str], run: RunSpec, env: Mapping[str, str]
) -> tuple[Process, ...]:
    """Return one process per host, in rank order, with the extra variables in `env`.

    The placeholders {rank}, {world}, {host}, {first} and {server} in the command are expanded. Other braces are kept.
    """
    result = []
    memory = run.container.memory if run.container is not None else None
    if run.compute.devices:
        env = {"PET_NPROC_PER_NODE": str(run.compute.devices), **env}
    for rank, host in enumerate(hosts):
        values = {
            "rank": str(rank), "world": str(len(hosts)), "host": host,
            "first": hosts[0], "server": run.network.server or hosts[0],
        }  # fmt: skip
        argv = tuple(_expand(arg, values) for arg in command)
        result.append(Process(host, host, argv, {**_build_env(values), **env}, memory))
    return tuple(result)


def build_schedule(host: str, run: RunSpec) -> StepSchedule | None:
    """Return a worker's step schedule, or None if the host is not a worker."""
    from testbed.workload.step_time import StepTimeSampler  # guests import this module, but need no NumPy

    compute = replace(run.compute, step=1.0)
    if host not in run.network.workers:
        return None
    times = StepTimeSampler(compute, run.workload.batch_size, run.network.workers.index(host), run.seed)
    steps, slowdowns = times.sample_schedule(1 if compute.jitter.kind == "none" else NUM_STEP_SAMPLES, run.horizon.time)
    return StepSchedule(tuple(steps), tuple(slowdowns))


def _expand(arg: str, values: Mapping[str, str]) -> str:
    return re.sub(r"(?<!\$)\{(\w+)\}", lambda match: values.get(match[1], match[0]), arg)  # ${rank} is the shell's


def build_rank_env(rank: int, world: int) -> dict[str, str]:
    """Return the variables that give a host's position among `world` hosts to PyTorch, Lightning and torchrun."""
    ranks = dict.fromkeys(("RANK", "NODE_RANK", "PET_NODE_RANK"), str(rank))
    return ranks | dict.fromkeys(("WORLD_SIZE", "PET_NNODES"), str(world)) | {"TESTBED_HOST_RANK": f"{rank}/{world}"}


def _build_env(values: Mapping[str, str]) -> dict[str, str]:
    master = values["first"]
    return {
        **DEFAULT_ENV,
        **MPI_ENV,
        **build_rank_env(int(values["rank"]), int(values["world"])),
        "LOCAL_RANK": "0", "LOCAL_WORLD_SIZE": "1", "MASTER_ADDR": master, "MASTER_PORT": MASTER_PORT,
        # torchrun reads the defaults of its options from the PET_ variables.
        "PET_MASTER_ADDR": master, "PET_MASTER_PORT": MASTER_PORT,
    }  # fmt: skip
