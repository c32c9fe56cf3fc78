"""PyTorch's threads within a compute process."""

from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def use_threads(count: int) -> Iterator[None]:
    """Compute with `count` threads. OpenMP's threads do not survive a fork, so no later fork may do the same.

    Data and models are built outside this context, and are therefore the same with any number of threads.
    """
    if count == 1:
        yield
        return
    import torch
    import torch.utils.deterministic

    previous_count = torch.get_num_threads()
    previous_mode = torch.get_deterministic_debug_mode()
    torch.set_num_threads(count)
    if not previous_mode:  # the gradient of `x[indices]` would be summed in an arbitrary order
        torch.set_deterministic_debug_mode("warn")
        torch.utils.deterministic.fill_uninitialized_memory = False  # type: ignore[attr-defined]
    try:
        yield
    finally:
        torch.set_num_threads(previous_count)
        torch.set_deterministic_debug_mode(previous_mode)
