"""The hooks of `--cuda-as-cpu` and `--timing-only` work in a PyTorch without TorchScript."""

import os
import subprocess
import sys

from testbed.paths import PACKAGE
from tests.support.timeout import TIMEOUT

SCRIPT = """
import sys
import torch
import testbed_cuda, testbed_timing.cuda, testbed_timing.operators

sys.modules.pop("torch.jit._builtins", None)
testbed_cuda.install()
testbed_timing.operators.install()
testbed_timing.cuda.install()
print(torch.ones(3, device="cuda").sum().item())
"""


def test_hooks_install_without_torchscripts_builtins(tmp_path):
    env = os.environ | {"PYTHONPATH": str(PACKAGE / "engines/programs/hooks")}
    output = subprocess.check_output([sys.executable, "-c", SCRIPT], cwd=tmp_path, env=env, text=True, timeout=TIMEOUT)
    assert output == "3.0\n"
