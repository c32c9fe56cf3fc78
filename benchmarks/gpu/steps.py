"""The cost of a training step on a GPU: python benchmarks/gpu/steps.py resnet18|federated|transfers [--host]

resnet18    milliseconds per step of each core algorithm, and of a plain loop with the same loader
federated   the same for the CIFAR-10 task of pfl's paper, in a plain loop and in pfl if that is installed
transfers   models that cross between the host and the stand-in GPU per step; this needs no GPU

The testbed's times include its algorithm and its network, but neither its start nor evaluations. The other programs use
PyTorch's default kernels. `--host` adds the testbed's times with its vectors on the host.
"""

import argparse
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from importlib.util import find_spec
from pathlib import Path

import references
import tasks
import torch

from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_experiment
from testbed.spec.run import RunSpec
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.models.registry import build_model
from testbed.workload.objective import Objective

FOLDER = Path(__file__).parent
WARM_UP_STEPS = 10


def time_step(train: Callable[[], int]) -> float:
    """Return the milliseconds per step of a function that returns its number of steps."""
    torch.cuda.synchronize()
    start = time.perf_counter()
    steps = train()
    torch.cuda.synchronize()
    return 1000 * (time.perf_counter() - start) / steps


def make_objective(run: RunSpec, *, on_device: bool) -> Objective:
    """Return an objective as the sim engine sets it up for a built-in algorithm."""
    objective = Objective.from_run(run)
    objective.shares_rngs = False
    if on_device:
        objective.keep_vectors_on_device()
    return objective


def train_in_testbed(run: RunSpec, objective: Objective) -> int:
    """Simulate a run without evaluating it, and return its number of steps."""
    result = simulate(run, partial(make_algorithm, run.algorithm), objective, lambda snapshot: None)
    return result.num_samples // run.workload.batch_size


def time_resnet18_references(run: RunSpec) -> dict[str, float]:
    """Return the milliseconds per step of a plain loop."""
    net = build_model(run.workload.model, get_dataset_info(run.workload.data)).to(run.torch.device)
    data = tasks.load_augmented()["train"]
    references.train_with_loader(
        run, net, torch.utils.data.Subset(data, range(WARM_UP_STEPS * run.workload.batch_size))
    )
    return {"plain loop": time_step(partial(references.train_with_loader, run, net, data))}


def time_federated_references(run: RunSpec) -> dict[str, float]:
    """Return the milliseconds per step of a plain loop and of pfl."""
    programs = {"plain loop": references.federate_in_loop}
    if find_spec("pfl"):
        programs["pfl"] = references.federate_in_pfl
    shards = references.load_shards(run)
    times = {}
    for name, federate in programs.items():
        net = tasks.cnn().to(run.torch.device)
        federate(run, net, shards, 1)
        times[name] = time_step(partial(federate, run, net, shards, run.max_rounds))
    return times


def print_times(runs: Sequence[RunSpec], reference_times: dict[str, float], *, with_host: bool) -> None:
    """Print the time per step of each program, and its ratio to the plain loop's."""

    def show(name: str, milliseconds: float) -> None:
        print(f"{name:<32}{milliseconds:8.2f} ms{milliseconds / reference_times['plain loop']:8.2f}", flush=True)

    print(f"{torch.cuda.get_device_name()}, PyTorch {torch.__version__}")
    for name, milliseconds in reference_times.items():
        show(name, milliseconds)
    for run in runs:
        for on_device in (True, False) if with_host else (True,):
            objective = make_objective(run, on_device=on_device)
            objective.train(objective.initial, 0, 0, WARM_UP_STEPS)
            name = run.title if on_device else f"{run.title}, vectors on the host"
            show(name, time_step(partial(train_in_testbed, run, objective)))


def print_transfers(runs: Sequence[RunSpec]) -> None:
    """Print the models that cross per step. Batches do not count."""
    sys.path.insert(0, str(FOLDER.parents[1]))
    from tests.support.stand_in_gpu import use_stand_in_gpu

    def count(run: RunSpec, *, on_device: bool) -> float:
        with use_stand_in_gpu() as gpu:
            objective = make_objective(run, on_device=on_device)
            steps = train_in_testbed(run, objective)
        return (gpu.num_transferred - gpu.num_pinned) / objective.dimension / steps

    print(f"{'Vectors on the':<16}{'host':>8}{'GPU':>8}")
    for run in runs:
        print(f"{run.title:<16}{count(run, on_device=False):8.2f}{count(run, on_device=True):8.2f}", flush=True)


def main() -> None:
    """Run the benchmark that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("task", choices=["resnet18", "federated", "transfers"])
    parser.add_argument("--host", action="store_true")
    options = parser.parse_args()
    if options.task != "transfers" and not torch.cuda.is_available():
        parser.error(f'{options.task} needs a GPU, but PyTorch finds none; "transfers" runs without one')
    runs = read_experiment(FOLDER / f"{options.task}.yaml").runs
    if options.task == "transfers":
        print_transfers(runs)
        return
    # These come first, because the testbed selects deterministic kernels for the whole process.
    time_references = time_resnet18_references if options.task == "resnet18" else time_federated_references
    print_times(runs, time_references(runs[0]), with_host=options.host)


if __name__ == "__main__":
    main()
