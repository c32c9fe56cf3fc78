"""Reference trajectories from PyTorch's DistributedDataParallel, its PowerSGD hook and its post-local SGD.

`python -m tests.support.pytorch_reference DIR` reads `inputs.npz`, trains in one Gloo process per worker over loopback,
and writes the first worker's model after every step to `models.npz`. It uses no code of the testbed.
"""

import os
import sys
from datetime import timedelta
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import distributed, nn
from torch.distributed.algorithms.ddp_comm_hooks.post_localSGD_hook import PostLocalSGDState, post_localSGD_hook
from torch.distributed.algorithms.ddp_comm_hooks.powerSGD_hook import PowerSGDState, powerSGD_hook
from torch.distributed.algorithms.model_averaging.averagers import PeriodicModelAverager

WORKERS, STEPS, WARM_UP, PERIOD, RANK = 3, 10, 4, 3, 2
TIMEOUT = timedelta(seconds=120)
SETTINGS: dict[str, dict[str, Any]] = {
    "sgd": {"optimiser": "sgd", "lr": 0.1},
    "momentum-decay": {"optimiser": "sgd", "lr": 0.1, "momentum": 0.9, "weight_decay": 0.1},
    "nesterov-clip": {"optimiser": "nesterov", "lr": 0.1, "momentum": 0.9, "weight_decay": 0.1, "clip": 0.5},
    "adam-clip": {"optimiser": "adam", "lr": 0.003, "weight_decay": 0.1, "clip": 0.5},
    "adamw-clip": {"optimiser": "adamw", "lr": 0.003, "weight_decay": 0.5, "clip": 0.5},
}


def build_optimiser(net: nn.Module, settings: dict[str, Any]) -> torch.optim.Optimizer:
    name = settings["optimiser"]
    options = {key: value for key, value in settings.items() if key not in ("optimiser", "clip")}
    if name in ("sgd", "nesterov"):
        return torch.optim.SGD(net.parameters(), nesterov=name == "nesterov", **options)
    return (torch.optim.Adam if name == "adam" else torch.optim.AdamW)(net.parameters(), **options)


def build_powersgd_state() -> PowerSGDState:
    """Return a state that compresses both matrices from the first step on, with the testbed's initial Q."""
    group = distributed.new_group(timeout=TIMEOUT)  # the hook's collectives must not interleave with DDP's
    state = PowerSGDState(group, matrix_approximation_rank=RANK)
    state.iter = state.start_powerSGD_iter
    state.p_memory_dict[0] = torch.empty((64 + 10) * RANK)
    state.q_memory_dict[0] = torch.from_numpy(np.random.default_rng(0).normal(size=2 * 64 * RANK)).float()
    return state


def train(method: str, settings: dict[str, Any], rank: int, data: dict[str, torch.Tensor]) -> np.ndarray:
    net = nn.Sequential(nn.Flatten(), nn.Linear(64, 64), nn.ReLU(), nn.Linear(64, 10))
    nn.utils.vector_to_parameters(data["initial"].clone(), net.parameters())
    # With this flag DDP does not reorder its bucket after the first step, which would mix up the hook's state.
    ddp = nn.parallel.DistributedDataParallel(net, find_unused_parameters=method == "powersgd")
    optimiser = build_optimiser(net, settings)
    if method == "powersgd":
        ddp.register_comm_hook(build_powersgd_state(), powerSGD_hook)
    elif method == "post-local":
        from torch.distributed.optim import PostLocalSGDOptimizer  # emits deprecation warnings on import

        state = PostLocalSGDState(None, None, WARM_UP, post_local_gradient_allreduce=False)
        ddp.register_comm_hook(state, post_localSGD_hook)
        # `warmup_steps` is the zero-based step after which models are first averaged.
        optimiser = PostLocalSGDOptimizer(optimiser, PeriodicModelAverager(PERIOD, warmup_steps=WARM_UP + PERIOD - 1))
    models = []
    for inputs, labels in zip(data["inputs"][rank], data["labels"][rank], strict=True):
        optimiser.zero_grad()
        nn.functional.cross_entropy(ddp(inputs), labels).backward()
        if "clip" in settings:
            nn.utils.clip_grad_norm_(net.parameters(), settings["clip"])
        optimiser.step()
        models.append(nn.utils.parameters_to_vector(net.parameters()).detach().numpy())
    return np.stack(models)


def run_worker(rank: int, directory: Path) -> None:
    torch.set_num_threads(1)
    store = (directory / "store").as_uri()
    distributed.init_process_group("gloo", store, TIMEOUT, world_size=WORKERS, rank=rank)
    data = {name: torch.from_numpy(array) for name, array in np.load(directory / "inputs.npz").items()}
    cases = product(("ddp", "powersgd", "post-local"), SETTINGS)
    models = {f"{method} {name}": train(method, SETTINGS[name], rank, data) for method, name in cases}
    if rank == 0:
        np.savez(directory / "models.npz", **models)
    distributed.barrier()


if __name__ == "__main__":
    os.environ["GLOO_SOCKET_IFNAME"] = "lo0" if sys.platform == "darwin" else "lo"
    build_optimiser(nn.Linear(1, 1), SETTINGS["sgd"])  # triggers PyTorch's lazy imports once, before forking
    torch.multiprocessing.start_processes(run_worker, (Path(sys.argv[1]),), WORKERS, start_method="fork")
