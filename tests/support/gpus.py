"""Helpers for tests that run on the stand-in GPU, and also on a real one if there is one."""

import os
import subprocess
import sys
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path

import pytest
import torch

from tests.support.stand_in_gpu import use_stand_in_gpu
from tests.support.timeout import TIMEOUT

needs_gpu = pytest.mark.skipif(not torch.cuda.is_available(), reason="requires a GPU")
DEVICES = ["stand-in", pytest.param("real", marks=needs_gpu)]
_SITECUSTOMIZE = """
import sys
if any(word in str(sys.orig_argv) for word in ('torch', 'usercode', 'forkserver', 'compute.process')):
    from tests.support.stand_in_gpu import use_stand_in_gpu
    (context := use_stand_in_gpu()).__enter__()
elif 'sim' in sys.orig_argv:
    import numpy  # the fork server is then a new interpreter, which gets the stand-in
"""


def use_gpu(device: str) -> AbstractContextManager[object]:
    """Make `cuda` denote one of `DEVICES`."""
    return use_stand_in_gpu() if device == "stand-in" else nullcontext()


def run_command(
    folder: Path, arguments: list[str], variables: dict[str, str], *, is_real: bool = False
) -> subprocess.CompletedProcess[str]:
    """Run `testbed` in a folder, with the stand-in in all its processes unless the GPU `is_real`."""
    path = [str(Path(__file__).parents[2])]
    if not is_real:
        (folder / "sitecustomize.py").write_text(_SITECUSTOMIZE)
        path.append(str(folder))
    env = os.environ | variables | {"PYTHONPATH": os.pathsep.join(path)}
    command = [sys.executable, "-m", "testbed", *arguments]
    return subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False)
