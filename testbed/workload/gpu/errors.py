"""Recognition of the errors that a full or occupied GPU causes."""

import sys

_ALLOCATION_FAILURES = ("CUDA error: out of memory", "CUBLAS_STATUS_ALLOC_FAILED", "ALLOCATION_FAILED")
"""What CUDA, cuBLAS and cuDNN report if their own allocations fail, for which PyTorch has no class of error."""


def is_out_of_gpu_memory(error: BaseException | None) -> bool:
    """Return whether an error, or one that caused it, says that the GPU's memory ran out."""
    torch = sys.modules.get("torch")
    if error is None or torch is None:
        return False
    if isinstance(error, torch.OutOfMemoryError):
        return True
    if isinstance(error, RuntimeError) and any(text in str(error) for text in _ALLOCATION_FAILURES):
        return True
    return is_out_of_gpu_memory(error.__cause__)


def is_gpu_occupied(error: BaseException | None) -> bool:
    """Return whether an error, or one that caused it, says that another process has the GPU in exclusive mode."""
    if error is None:
        return False
    return (isinstance(error, RuntimeError) and "busy or unavailable" in str(error)) or is_gpu_occupied(error.__cause__)
