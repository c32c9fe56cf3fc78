"""Checks of `--cluster`, and of its absence in a Slurm job."""

from collections.abc import Sequence

from testbed.runner.reuse.staleness import warn_once
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.system.slurm import SLURM, format_submission, list_node_cpus
lazy from testbed.runner.cluster.validation import require_job, require_reproducible


def check_job(address: str) -> None:
    """Raise UserError if a Slurm job's workers are requested outside a job."""
    if address == SLURM:
        require_job()


def check_cluster(address: str, runs: Sequence[RunSpec]) -> None:
    """Raise UserError if a cluster is requested for runs that it cannot reproduce, and warn if a job needs one."""
    if address:
        require_reproducible(address, runs)
        return
    num_nodes = len(list_node_cpus())
    if num_nodes > 1 and runs and not any(map(_must_be_local, runs)):
        command = format_submission(f"testbed run FILE --cluster {SLURM}")
        warn_once(f"this Slurm job has {num_nodes} nodes, but the command uses only one; to use them all: {command}")


def _must_be_local(run: RunSpec) -> bool:
    return bool(ENGINES[run.engine].real_time or run.compute.measured or run.algorithm.programs)
