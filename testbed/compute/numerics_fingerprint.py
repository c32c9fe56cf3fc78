"""What this machine's processor computes, to the last digit: `python -m testbed.compute.numerics_fingerprint` prints a digest.

A common instruction set is not enough: libraries also choose the order of summation by the sizes of caches. So machines
are distinguished by what they compute, not by what they are called.
"""

from __future__ import annotations

import hashlib
import os
import subprocess
import sys

from testbed.compute.determinism import SETTINGS, pin_arithmetic

_LIMIT = 60.0
"""seconds; one is enough on an idle machine."""


def last_digits() -> str:
    """Return the digest, computed in a process of its own, since torch reads its settings only once."""
    command = [sys.executable, "-m", "testbed.compute.numerics_fingerprint"]
    done = subprocess.run(
        command, env={**os.environ, **SETTINGS}, stdout=subprocess.PIPE, text=True, timeout=_LIMIT, check=True
    )
    return done.stdout.strip()


def _compute_digest() -> str:
    """Hash the gradients of three small networks, whose operations take the same code paths as in real ones."""
    pin_arithmetic()
    import numpy as np
    import torch
    from torch import nn

    from testbed.workload.backends.numpy_mlp import DenseNet
    from testbed.workload.datasets.registry import DATASETS

    torch.set_num_threads(1)
    torch.manual_seed(1)
    digest = hashlib.sha256()
    for channels, size, kernel in ((1, 28, 5), (3, 32, 3)):
        layers = [nn.Conv2d(channels, 32, kernel, padding=kernel // 2), nn.ReLU(), nn.MaxPool2d(2)]
        layers += [nn.Conv2d(32, 64, kernel, stride=2), nn.ReLU(), nn.Flatten(), nn.LazyLinear(10)]
        net = nn.Sequential(*layers)
        classes = net(torch.randn(32, channels, size, size))
        loss = nn.functional.cross_entropy(classes, torch.arange(32) % 10)
        for gradient in torch.autograd.grad(loss, list(net.parameters())):
            digest.update(gradient.numpy().tobytes())
    images = DATASETS["mnist"]
    dense = DenseNet("mlp", images, 1)
    inputs = np.random.default_rng(1).normal(size=(32, *images.shape)).astype(np.float32)
    digest.update(dense.gradient(dense.initial, inputs, np.arange(32) % 10)[0].tobytes())
    return digest.hexdigest()[:12]


if __name__ == "__main__":
    print(_compute_digest())
