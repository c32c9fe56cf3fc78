"""How many guests fit into this machine's memory side by side, and how many workers into one of them."""

from __future__ import annotations

import shutil
from collections.abc import Sequence

from testbed.compute.shared_memory import Slots
from testbed.engines.emulated.workdirs import temporary_root
from testbed.engines.host.resources import cores, free_memory
from testbed.engines.virtual.guest import guest_memory
from testbed.engines.virtual.sizing import MODELS_IN_HAND, expected_memory, message_size
from testbed.errors import UserError
from testbed.network.plan import MOST_SITES
from testbed.spec.run import RunSpec

GUEST_BYTES = 1_500_000_000
"""memory set aside for one guest and its share of the compute service, while its models are small."""
SMALL_MODEL = 50_000
"""parameters of a model that adds little to a worker's own memory, like the quickstart's."""


def memory_for_guests() -> int:
    """Return the bytes available to guests: free memory, or the space in their folder, which containers often limit."""
    free = free_memory()
    assert free is not None, "guests run on Linux only"
    return min(free, shutil.disk_usage(temporary_root()).free)


def max_guests(memory: int, models: int = 0) -> int:
    """Return how many runs fit side by side, at most one per core; `models` are bytes of all nodes' models in a run."""
    return max(1, min(cores(), memory // (GUEST_BYTES + MODELS_IN_HAND * models)))


def max_parallel_runs(runs: Sequence[RunSpec]) -> int:
    """Return how many of these runs fit in memory together, allowing for traffic in both directions."""
    largest = max(run.fidelity.memory or 2 * expected_memory(run) for run in runs)
    return max(1, memory_for_guests() // largest)


def require_memory(runs: Sequence[RunSpec], jobs: int | None = None) -> None:
    """Check that this machine can hold the guests of the virtual runs among `runs`.

    Args:
        runs: Runs on any engine.
        jobs: Number of parallel runs, if the user chose one.

    Raises:
        UserError: If the largest run does not fit, or the `jobs` largest do not fit together.
    """
    largest = sorted((run for run in runs if run.engine == "virtual"), key=expected_memory, reverse=True)[: jobs or 1]
    if not largest or (free := free_memory()) is None:
        return
    run, folder = largest[0], temporary_root()
    space = shutil.disk_usage(folder).free
    available, needed = min(free, space), [expected_memory(run) for run in largest]
    if sum(needed) <= available:
        return
    limit = f"only {available / 1e9:,.1f} GB is available"
    if space < min(free, sum(needed)):
        limit += f" in {folder} (TMPDIR selects another folder)"
    if needed[0] <= available:
        cause, hint = f"{len(needed)} parallel runs need about {sum(needed) / 1e9:,.1f} GB of memory", "lower --at-once"
    elif run.fidelity.memory is not None:
        cause, hint = f"fidelity.memory is {needed[0] / 1e9:,.1f} GB", "lower or remove it"
    else:
        cause = f"the guest needs about {needed[0] / 1e9:,.1f} GB of memory for {len(run.network.workers)} workers"
        hint = "use fewer workers"
        if not run.algorithm.programs:
            cause += f" with messages of {message_size(run) / 1e6:,.1f} MB"
            hint += ", a smaller payload or tcp.buffer, or --engine sim"
    raise UserError(f"{run.experiment}: {cause}, but {limit}; {hint}")


def max_workers(memory: int) -> int:
    """Return how many workers fit into one run with a small model, besides a server, each on its own site."""
    fitting = 0
    while fitting < MOST_SITES - 1 and guest_memory(Slots(fitting + 2, SMALL_MODEL, False)) * 2**20 <= memory:
        fitting += 1
    return fitting
