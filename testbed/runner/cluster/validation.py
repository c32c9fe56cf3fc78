"""Validation of `--cluster` that does not import Dask."""

import os
from collections.abc import Sequence
from importlib.util import find_spec
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.spec.engines import ENGINES
from testbed.system.slurm import EXAMPLE_COMMAND, SLURM, is_in_job
lazy from testbed.system.dependencies import format_install_command

if TYPE_CHECKING:
    from testbed.spec.run import RunSpec

CLUSTER_ENV_VAR = "TESTBED_CLUSTER"


def get_option_name(address: str) -> str:
    """Return the name of the environment variable or option that supplied the address."""
    return CLUSTER_ENV_VAR if os.environ.get(CLUSTER_ENV_VAR) == address else "--cluster"


def require_reproducible(address: str, runs: Sequence[RunSpec]) -> None:
    """Raise UserError if a cluster is requested for runs whose results are machine-dependent."""
    option = get_option_name(address)
    engine = next((run.engine for run in runs if ENGINES[run.engine].real_time), None)
    if address and engine:
        raise UserError(f"results of the {engine} engine depend on the machine; omit {option}, or use another engine")
    if address and any(run.compute.measured for run in runs):
        raise UserError(f"measured step times depend on the machine; omit {option}, or set compute.step to a duration")


def require_job() -> None:
    """Raise UserError unless this process can start workers in a Slurm job."""
    option = f"{get_option_name(SLURM)} {SLURM}"
    if not is_in_job():
        raise UserError(f"{option} works only inside a Slurm job; submit one: {EXAMPLE_COMMAND}")
    if os.environ.get("SLURM_PROCID", "0") != "0":
        raise UserError(f"{option} starts its own tasks; run it once, without srun: {EXAMPLE_COMMAND}")


def require_dask() -> None:
    """Raise UserError if Dask is not installed."""
    if find_spec("distributed") is None:
        command = format_install_command("distributed")
        raise UserError(f"--cluster needs the package distributed; install it with: {command}")
