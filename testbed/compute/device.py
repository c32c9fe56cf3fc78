"""Availability of PyTorch devices, and the assignment of GPUs to processes."""

import os
import subprocess
import sys
from collections.abc import Sequence
from functools import cache

IMPORT_TIMEOUT = 120.0
"""Timeout for importing PyTorch, in seconds."""
VISIBLE_GPUS = "CUDA_VISIBLE_DEVICES"


@cache
def _query_cuda(visible: str | None) -> tuple[int, str]:
    """Return the number of GPUs, or 0 and the reason. A subprocess keeps PyTorch and CUDA out of this process."""
    script = "import torch; print(torch.cuda.is_available() and torch.cuda.device_count() or 0, torch.version.cuda)"
    try:
        output = subprocess.check_output(
            [sys.executable, "-c", script], stderr=subprocess.DEVNULL, text=True, timeout=IMPORT_TIMEOUT
        )
    except subprocess.SubprocessError:
        return 0, "PyTorch cannot be imported"
    count, version = output.split()[-2:]
    if version == "None":
        return int(count), "this build of PyTorch has no CUDA support"
    return int(count), "PyTorch finds no GPU" + ("" if visible is None else f" with {VISIBLE_GPUS}={visible}")


def list_gpus(device: str) -> list[str]:
    """Return the IDs of the GPUs that a device setting may use."""
    if device == "cpu":
        return []
    count, _ = _query_cuda(visible := os.environ.get(VISIBLE_GPUS))
    return visible.split(",")[:count] if visible else [str(index) for index in range(count)]


def select_gpu(gpus: Sequence[str], process_index: int) -> None:
    """Restrict this process to one GPU, which both "cuda" and "cuda:0" then denote. CUDA must not have started."""
    if gpus:
        os.environ[VISIBLE_GPUS] = gpus[process_index % len(gpus)]


def check_torch_device(device: str) -> str:
    """Return an error message if the device is unavailable, otherwise an empty string."""
    if device == "cpu" or list_gpus(device):
        return ""
    _, reason = _query_cuda(os.environ.get(VISIBLE_GPUS))
    return f'device "{device}" is not available; use "torch: {{device: cpu}}" or see docs/installing.md#gpus ({reason})'
