"""The Slurm job that this process belongs to, for messages and plans. `testbed.runner.cluster.slurm_job` runs in it."""

import os
import re

SLURM = "slurm"
"""The value of `--cluster` that selects the tasks of the current job."""
EXAMPLE_COMMAND = 'sbatch --ntasks 64 --wrap "testbed run FILE --cluster slurm"'


def is_in_job() -> bool:
    """Return whether this process belongs to a job."""
    return bool(os.environ.get("SLURM_JOB_ID"))


def is_array_task() -> bool:
    """Return whether the job is one of an array, whose tasks run at the same time."""
    return bool(os.environ.get("SLURM_ARRAY_TASK_ID"))


def list_node_cpus() -> list[int]:
    """Return the job's number of CPUs on each of its nodes. Slurm abbreviates [8, 8, 4] as "8(x2),4"."""
    counts = []
    for cpus, repeats in re.findall(r"(\d+)(?:\(x(\d+)\))?", os.environ.get("SLURM_JOB_CPUS_PER_NODE", "")):
        counts += [int(cpus)] * int(repeats or 1)
    return counts


def count_tasks() -> int:
    """Return the number of the job's tasks. Slurm's default is one for each node."""
    return int(os.environ.get("SLURM_NTASKS") or len(list_node_cpus()) or 1)


def format_submission(command: str) -> str:
    """Return the shell command that submits `command` again. Slurm does not tell a job all of its options."""
    escaped = re.sub(r'(["$`\\])', r"\\\1", command)
    return f'sbatch SAME_OPTIONS_AS_BEFORE --wrap "{escaped}"'
