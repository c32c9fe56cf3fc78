"""Choice of a run's kernel. One that was built without `iomem.patch` stays in use for every run that it supports."""

from pathlib import Path

from testbed.engines.virtual.kernel.lookup import find_large_kernel, supports_large_memory
from testbed.engines.virtual.sizing import MAX_SMALL_SHARED_MEMORY, lay_out_slots
from testbed.node.algorithm_loader import find_algorithm
from testbed.node.placement import place_nodes
from testbed.spec.run import RunSpec
from testbed.usercode.confinement.execution import confine_user_code

MAX_NODES_PER_HOST = 16
"""A generous bound, with which the algorithm need not be loaded for a small model."""


def choose_kernel(kernel: Path, run: RunSpec) -> Path:
    """Return `kernel`, unless the run needs another that has been built."""
    if is_too_large(run, kernel):
        return find_large_kernel() or kernel
    return kernel


def is_too_large(run: RunSpec, kernel: Path) -> bool:
    """Return whether a run needs more shared memory than a kernel can map."""
    if run.algorithm.programs or supports_large_memory(kernel):
        return False
    if lay_out_slots(run, MAX_NODES_PER_HOST * len(run.network.hosts)).size <= MAX_SMALL_SHARED_MEMORY:
        return False
    return lay_out_slots(run, _count_nodes(run)).size > MAX_SMALL_SHARED_MEMORY


@confine_user_code
def _count_nodes(run: RunSpec) -> int:
    return len(place_nodes(run, find_algorithm(run.algorithm)))
