"""Seeding of the global RNGs that user code draws from, for example in dropout layers and transforms."""

import os
import random
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import numpy as np

from testbed.spec.rng import RngStream, make_seed_sequence


def get_step_seed(seed: int, rank: int, offset: int) -> int:
    """Return the seed for the mini-batch at `offset` in a worker's sample stream."""
    # This is the first of `make_rng(...).integers(2**32)`, at a fraction of its cost.
    return np.random.PCG64(make_seed_sequence(seed, RngStream.STEP, rank, offset)).random_raw() % 2**32


def start_gpu() -> None:
    """Initialise CUDA, so that `seed_global_rngs` seeds it, and select deterministic kernels where they exist."""
    import torch

    os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
    torch.cuda.init()  # type: ignore[no-untyped-call]
    torch.use_deterministic_algorithms(True, warn_only=True)
    # That mode would also fill every new tensor with NaN, which costs a kernel each.
    torch.utils.deterministic.fill_uninitialized_memory = False  # type: ignore[attr-defined]


@contextmanager
def seed_global_rngs(seed: int) -> Iterator[None]:
    """Seed the global RNGs of Python, NumPy and PyTorch, and restore their states afterwards."""
    with keep_global_rngs():
        set_global_seed(seed)
        yield


@contextmanager
def keep_global_rngs() -> Iterator[None]:
    """Restore the states of the global RNGs after a block."""
    restore = save_global_rngs()
    try:
        yield
    finally:
        restore()


def set_global_seed(seed: int) -> None:
    """Seed the global RNGs of Python, NumPy and PyTorch."""
    import torch

    random.seed(seed)
    np.random.seed(seed % 2**32)
    torch.default_generator.manual_seed(seed)  # torch.manual_seed is too slow to call at every step
    if torch.cuda.is_initialized():  # type: ignore[no-untyped-call]
        torch.cuda.manual_seed_all(seed)


def save_global_rngs() -> Callable[[], None]:
    """Return a function that restores the current states of the global RNGs."""
    import torch

    name, keys, *position = np.random.get_state()
    numpy_state: Any = name, np.asarray(keys).tolist(), *position  # NumPy restores a list 15 times as fast as an array
    states = random.getstate(), numpy_state, torch.get_rng_state()
    gpu_state = torch.cuda.get_rng_state() if torch.cuda.is_initialized() else None  # type: ignore[no-untyped-call]

    def restore() -> None:
        random.setstate(states[0])
        np.random.set_state(states[1])
        torch.set_rng_state(states[2])
        if gpu_state is not None:
            torch.cuda.set_rng_state(gpu_state)

    return restore


def describe_global_rngs() -> tuple[object, ...]:
    """Return a value that changes whenever a number is drawn from a global RNG on the CPU."""
    import torch

    _, keys, *position = np.random.get_state()
    return random.getstate(), np.asarray(keys).tobytes(), position, torch.get_rng_state().numpy().tobytes()


def list_changed_rngs(seed: int) -> tuple[str, ...]:
    """Return the libraries whose global RNG is no longer in the state that a seed gave it."""
    changed = []
    if random.getstate() != random.Random(seed).getstate():
        changed.append("random")
    states: tuple[Any, Any] = np.random.get_state(), np.random.RandomState(seed).get_state()
    if not all(map(np.array_equal, *states, strict=True)):
        changed.append("numpy")
    if torch := sys.modules.get("torch"):
        unused = torch.Generator().manual_seed(torch.initial_seed())
        if not torch.equal(torch.get_rng_state(), unused.get_state()):
            changed.append("torch")
    return tuple(changed)
