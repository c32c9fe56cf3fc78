"""Fingerprint of the CPU's floating-point results. Run this module to print it.

Numerical libraries choose their summation order by cache size as well as instruction set, so machines are compared by
their results instead of their CPU model.
"""

import gc
import hashlib
import os
import subprocess
import sys
from collections.abc import Iterator

from testbed.compute.determinism import DETERMINISTIC_ENV, PORTABLE, enable_determinism

NUMPY = "numpy"
"""The arithmetic of runs that do not use PyTorch."""
_TIMEOUT = 60.0
"""Timeout in seconds. An idle machine needs about one second."""


def compute_numerics_fingerprint(arithmetic: str = PORTABLE) -> str:
    """Compute the fingerprint in a subprocess, since PyTorch reads its settings only at import."""
    command = [sys.executable, "-m", "testbed.compute.numerics_fingerprint", arithmetic]
    return subprocess.check_output(command, env=os.environ | DETERMINISTIC_ENV, text=True, timeout=_TIMEOUT).strip()


def _compute_digest(arithmetic: str = PORTABLE) -> str:
    """Hash the gradients of small networks that exercise the same kernels as the built-in models."""
    enable_determinism(arithmetic)
    import numpy as np

    from testbed.workload.backends.numpy_mlp import NumpyMLP
    from testbed.workload.datasets.registry import DATASETS

    digest = hashlib.sha256()
    if arithmetic != NUMPY:
        digest.update(b"".join(_compute_torch_gradients()))
    dataset = DATASETS["mnist"]
    mlp = NumpyMLP("mlp", dataset, 1)
    inputs = np.random.default_rng(1).normal(size=(32, *dataset.shape)).astype(np.float32)
    digest.update(mlp.compute_gradient(mlp.initial, inputs, np.arange(32) % 10)[0].tobytes())
    return digest.hexdigest()[:12]


def _compute_torch_gradients() -> Iterator[bytes]:
    import torch
    from torch import nn

    torch.set_num_threads(1)
    torch.manual_seed(1)
    for channels, size, kernel in ((1, 28, 5), (3, 32, 3)):
        layers = [nn.Conv2d(channels, 32, kernel, padding=kernel // 2), nn.ReLU(), nn.MaxPool2d(2)]
        layers += [nn.Conv2d(32, 64, kernel, stride=2), nn.ReLU(), nn.Flatten(), nn.LazyLinear(10)]
        net = nn.Sequential(*layers)
        logits = net(torch.randn(32, channels, size, size))
        loss = nn.functional.cross_entropy(logits, torch.arange(32) % 10)
        for gradient in torch.autograd.grad(loss, list(net.parameters())):
            yield gradient.numpy().tobytes()


if __name__ == "__main__":
    gc.disable()  # nearly all objects come from imports
    print(_compute_digest(*sys.argv[1:]))
    gc.freeze()  # skip the final garbage collection
