"""Memory-based limits on parallel guests and on workers per guest."""

import logging
import shutil
from collections.abc import Sequence
from pathlib import Path

from testbed.compute.shared_memory import SlotLayout
from testbed.engines.estimates.memory import estimate_activations, get_footprint, select_sizes
from testbed.engines.scheduler import PROCESS_BYTES, get_num_compute_processes
from testbed.engines.virtual.kernel.lookup import is_outdated
from testbed.engines.virtual.sizing import (
    MAX_MODEL_COPIES,
    MAX_SMALL_SHARED_MEMORY,
    estimate_evaluation_memory,
    estimate_memory,
    estimate_min_memory,
    get_message_size,
    lay_out_slots,
)
from testbed.errors import UserError
from testbed.network.plan import MAX_SITES
from testbed.node.algorithm_loader import find_algorithm
from testbed.node.placement import place_nodes
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.system.resources import count_cpus, get_free_memory
from testbed.system.workdirs import find_temp_root
from testbed.usercode.confinement.execution import confine_user_code
from testbed.workload.backends.base import needs_torch, resolve_torch
from testbed.workload.layout import get_model_bytes
lazy from testbed.engines.virtual.guest import compute_node_memory  # importable only on Linux

log = logging.getLogger(__name__)

GUEST_BYTES = 1_500_000_000
"""Memory reserved per guest, including its share of the compute service but excluding large models."""
SMALL_NUMEL = 50_000
"""Parameter count of a model with negligible memory use, such as the quickstart model."""


def get_memory_budget() -> int:
    """Return the bytes available to guests: the lesser of free memory and free space in the temporary directory."""
    free = get_free_memory()
    assert free is not None, "guests run on Linux only"
    return min(free, shutil.disk_usage(find_temp_root()).free)


def get_max_guests(memory: int, model_bytes: int = 0) -> int:
    """Return how many guests fit in memory, at most one per core. `model_bytes` is summed over a run's nodes."""
    return max(1, min(count_cpus(), memory // (GUEST_BYTES + MAX_MODEL_COPIES * model_bytes)))


def get_max_jobs(runs: Sequence[RunSpec]) -> int:
    """Return how many of these runs fit in memory together, allowing for traffic in both directions."""
    in_both_directions = max(run.fidelity.memory or 2 * estimate_min_memory(run) for run in runs)
    with_evaluations = max(estimate_memory(run) + estimate_evaluation_memory(run) for run in runs)
    return max(1, get_memory_budget() // max(in_both_directions, with_evaluations))


def limit_jobs(runs: Sequence[RunSpec], jobs: int) -> int:
    """Return the number of parallel runs that the user chose, or fewer if they are not expected to fit."""
    sizes = sorted(map(estimate_memory, runs), reverse=True)[:jobs]
    available = get_memory_budget()
    if len(sizes) < 2 or sum(sizes) <= available:
        return jobs
    cause = f"{len(sizes)} parallel runs need about {sum(sizes) / 1e9:,.1f} GB of memory"
    while len(sizes) > 1 and sum(sizes) > available:
        sizes.pop()
    log.warning("%s, but only %.1f GB is available; using --jobs %d", cause, available / 1e9, len(sizes))
    return len(sizes)


def count_compute_processes(runs: Sequence[RunSpec], jobs: int) -> int:
    """Return the number of compute processes. By default, their evaluations must fit beside `jobs` guests."""
    torch = resolve_torch(runs[0])
    if torch.processes:
        return torch.processes
    num_guests = min(jobs, len(runs))
    return max(1, min(get_num_compute_processes(torch), _count_fitting_processes(runs, num_guests)[num_guests]))


def count_fitting_guests(runs: Sequence[RunSpec]) -> int:
    """Return how many guests fit in memory with one compute process, based on the largest run."""
    sizes = [get_model_bytes(run.workload.model, run.workload.data) * (len(run.network.workers) + 1) for run in runs]
    return min(get_max_guests(get_memory_budget(), max(sizes)), get_max_jobs(runs), len(runs))


def choose_num_jobs(runs: Sequence[RunSpec]) -> int:
    """Return the default number of parallel guests: the largest that keeps the most compute processes busy."""
    max_guests = count_fitting_guests(runs)
    if all(map(_is_small, select_sizes(runs))):  # the guests do most of the work
        return max_guests
    wanted = get_num_compute_processes(resolve_torch(runs[0]))
    fitting = _count_fitting_processes(runs, max_guests)
    parallel_steps = max(1, max(len(run.network.workers) for run in runs) // 2)  # the other workers wait or send
    return max(range(max_guests, 0, -1), key=lambda guests: min(wanted, fitting[guests], guests * parallel_steps))


def _is_small(run: RunSpec) -> bool:
    return not needs_torch(run) or estimate_activations(run) + estimate_served_memory(run) < PROCESS_BYTES // 4


def estimate_served_memory(run: RunSpec) -> int:
    """Return the bytes that each compute process holds for a guest between its jobs."""
    return estimate_evaluation_memory(run) + get_footprint(run).frozen


def _count_fitting_processes(runs: Sequence[RunSpec], max_guests: int) -> dict[int, int]:
    """Return how many compute processes fit in memory beside each number of guests."""
    free = get_free_memory() or 0
    sizes = select_sizes(runs)
    guest_bytes = max(map(estimate_memory, runs))
    process_bytes = PROCESS_BYTES + max(map(estimate_activations, sizes))
    served_bytes = max(map(estimate_served_memory, sizes))
    return {
        guests: (free - guests * guest_bytes) // (process_bytes + guests * served_bytes)
        for guests in range(1, max_guests + 1)
    }


def require_shared_memory(kernel: Path, runs: Sequence[RunSpec]) -> None:
    """Raise UserError if a run shares more memory with the host than a kernel can map, as its guest would hang."""
    if not is_outdated(kernel):  # only `TESTBED_KERNEL` can select an outdated kernel
        return
    for run in runs:
        if not run.algorithm.programs and lay_out_slots(run, _count_nodes(run)).size > MAX_SMALL_SHARED_MEMORY:
            cause = f"{run.experiment} needs more than 2 GiB of shared memory, which {kernel} is too old to map"
            raise UserError(f"TESTBED_KERNEL: {cause}; unset it, or name a kernel that this version has built")


@confine_user_code
def _count_nodes(run: RunSpec) -> int:
    return len(place_nodes(run, find_algorithm(run.algorithm)))


def require_memory(runs: Sequence[RunSpec], jobs: int | None = None) -> None:
    """Check that the host has enough memory for the runs that need a guest, and warn if that is doubtful.

    Args:
        runs: Runs on any engine.
        jobs: Number of parallel runs, if the user chose one.

    Raises:
        UserError: If the largest run cannot fit, or the `jobs` largest runs cannot fit together.
    """
    guests = [run for run in runs if ENGINES[run.engine].needs_kernel]
    largest = sorted(guests, key=estimate_min_memory, reverse=True)[: jobs or 1]
    if not largest or (free := get_free_memory()) is None:
        return
    run, temp_root = largest[0], find_temp_root()
    disk_free = shutil.disk_usage(temp_root).free
    available, required = min(free, disk_free), [estimate_min_memory(run) for run in largest]
    expected = max(map(estimate_memory, guests))
    limit = f"only {available / 1e9:,.1f} GB is available"
    if disk_free < min(free, max(sum(required), expected)):
        limit += f" in {temp_root} (TMPDIR selects another directory)"
    if sum(required) <= available:
        if expected > available:
            cause = f"{run.experiment}: a run may need about {expected / 1e9:,.1f} GB of memory"
            log.warning("%s, but %s; if it fails, use fewer workers or --engine sim", cause, limit)
        return
    if required[0] <= available:
        cause, hint = (
            f"{len(required)} parallel runs need about {sum(map(estimate_memory, largest)) / 1e9:,.1f} GB of memory",
            "lower --jobs",
        )
    elif run.fidelity.memory is not None:
        cause, hint = f"fidelity.memory is {required[0] / 1e9:,.1f} GB", "lower or remove it"
    else:
        num_workers = len(run.network.workers)
        cause = f"the guest needs about {estimate_memory(run) / 1e9:,.1f} GB of memory for {num_workers} workers"
        hint = "use fewer workers"
        if not run.algorithm.programs:
            cause += f" with messages of {get_message_size(run) / 1e6:,.1f} MB"
            hint += ", a smaller model, payload or tcp.buffer, or --engine sim"
    raise UserError(f"{run.experiment}: {cause}, but {limit}; {hint}")


def get_max_workers(memory: int) -> int:
    """Return the maximum number of workers in a run with a small model, a server and one site per node."""
    count = 0
    while count < MAX_SITES - 1 and compute_node_memory(SlotLayout(count + 2, SMALL_NUMEL)) * 2**20 <= memory:
        count += 1
    return count
