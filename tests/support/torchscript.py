"""The mark of tests that need TorchScript, which newer versions of PyTorch lack."""

import pytest
import torch

HAS_TORCHSCRIPT = hasattr(getattr(torch, "jit", None), "script")
needs_torchscript = pytest.mark.skipif(not HAS_TORCHSCRIPT, reason="this PyTorch has no torch.jit.script")
