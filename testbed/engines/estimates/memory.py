"""Estimates of the memory of compute processes and simulated runs; see `benchmarks/sim_memory.py`."""

from collections.abc import Iterable
from dataclasses import replace

from testbed.compute.snapshot import EVAL_CHUNK_SIZE
from testbed.engines.estimates.work_estimate import count_work
from testbed.engines.scheduler import PROCESS_BYTES
from testbed.spec.run import RunSpec
from testbed.spec.user_code import is_user_code
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.dry_run import run_dry
from testbed.workload.footprint import Footprint, choose_eval_batch_size, get_built_in_footprint
from testbed.workload.layout import get_model_bytes

MODEL_COPIES = 12
"""Copies of the model per simulated node: its own, its optimiser's, messages, queued jobs and evaluated replicas."""
IDLE_COPIES = 5
"""The same for a worker that waits to be sampled again."""
LOOP_COPIES = 4
"""Copies of the model in a PyTorch loop: its module, the gradient and two moments."""
PROCESS_COPIES = 12
"""Copies of the model in an additional process of a simulated run, and in the slots of its jobs."""
LIVE_ACTIVATIONS = 3
"""Activations that exist together during evaluation: a layer's input, its output and a temporary one."""
BYTES_PER_MESSAGE = 400
"""Bytes that a simulation keeps until it ends for each message, with its spans."""


def select_sizes(runs: Iterable[RunSpec]) -> list[RunSpec]:
    """Return one run for each workload and number of workers, as a sweep can have thousands with the same estimates."""
    largest_last = sorted(runs, key=_count_idle_workers, reverse=True)
    return list({_identify_size(run): run for run in largest_last}.values())


def select_sim_sizes(runs: Iterable[RunSpec]) -> list[RunSpec]:
    """Return the run with the most messages among each set of runs whose estimates are otherwise equal."""
    largest_last = sorted(runs, key=estimate_sim_messages)
    sizes = {(_identify_size(run), _count_idle_workers(run), run.algorithm.is_custom): run for run in largest_last}
    return list(sizes.values())


def _identify_size(run: RunSpec) -> tuple[str, int, bool]:
    return repr(replace(run.workload, lr=0.0)), len(run.network.workers), run.algorithm.traits.uses_torch


def _count_idle_workers(run: RunSpec) -> int:
    return int((1 - run.algorithm.traits.client_fraction) * len(run.network.workers))


def get_footprint(run: RunSpec) -> Footprint:
    """Return the footprint of a run's model."""
    if is_user_code(run.workload.model):
        return run_dry(run.workload).footprint
    return get_built_in_footprint(run.workload.model, get_dataset_info(run.workload.data))


def estimate_activations(run: RunSpec) -> int:
    """Return the bytes of a process's activations. It keeps the heap of its steps while it evaluates."""
    workload = run.workload
    footprint = get_footprint(run)
    data = get_dataset_info(workload.data)
    num_evaluated = workload.batch_size
    if not data.lazy and not workload.training_step:
        is_split = footprint.splits_evaluation and run.torch.device == "cpu" and not is_user_code(workload.loss)
        num_evaluated = choose_eval_batch_size(data, EVAL_CHUNK_SIZE, is_split=is_split)
    return workload.batch_size * footprint.activations + num_evaluated * LIVE_ACTIVATIONS * footprint.largest_activation


def estimate_sim_run(run: RunSpec) -> int:
    """Return the peak bytes of a simulated run with one process."""
    size = _estimate_process(run, count_model_copies(run)) + estimate_sim_messages(run)
    if run.algorithm.traits.uses_torch:  # each node has its own module
        size += (len(run.network.workers) + 1) * get_footprint(run).frozen
    return size


def estimate_loop_node(run: RunSpec) -> int:
    """Return the bytes that a PyTorch loop needs in a process of its own, besides the vectors of any algorithm."""
    footprint = get_footprint(run)
    model_bytes = get_model_bytes(run.workload.model, run.workload.data)
    return LOOP_COPIES * model_bytes + footprint.frozen + run.workload.batch_size * footprint.activations


def count_model_copies(run: RunSpec) -> int:
    """Return the peak number of vectors of the model's size in a simulated run."""
    num_idle = _count_idle_workers(run)
    return MODEL_COPIES * (len(run.network.workers) + 1 - num_idle) + IDLE_COPIES * num_idle


def estimate_sim_messages(run: RunSpec) -> int:
    """Return the bytes of a simulated run's record of messages, or 0 if its target may end it at any time."""
    if run.stops_at_target:
        return 0
    return round(BYTES_PER_MESSAGE * count_work(run).messages)


def estimate_sim_process(run: RunSpec) -> int:
    """Return the bytes that each additional compute process adds to a simulated run."""
    return _estimate_process(run, PROCESS_COPIES)


def _estimate_process(run: RunSpec, model_copies: int) -> int:
    models = model_copies * get_model_bytes(run.workload.model, run.workload.data)
    return PROCESS_BYTES + models + get_footprint(run).frozen + estimate_activations(run)
