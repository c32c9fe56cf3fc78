"""Tests for reproducible floating-point results across machines."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.cluster.fingerprint import NUMERICS_KEY, find_mismatch
from testbed.compute.determinism import DETERMINISTIC_ENV


def test_convolutions_use_only_avx2() -> None:
    """Check the instruction set and convolution kernels in oneDNN's verbose log."""
    if " avx2 " not in Path("/proc/cpuinfo").read_text():
        pytest.skip("requires AVX2")
    log = subprocess.run(
        [sys.executable, "-m", "testbed.compute.numerics_fingerprint"],
        env={**os.environ, **DETERMINISTIC_ENV, "ONEDNN_VERBOSE": "1"},
        capture_output=True, text=True, timeout=120, check=True,
    ).stdout  # fmt: skip
    assert re.findall(r"info,cpu,isa:(.*)", log) == ["Intel AVX2"]
    kernels = re.findall(r"exec,cpu,convolution,([^,]+)", log)
    assert len(kernels) >= 8  # 2 networks x 2 convolutions x (forward, backward)
    assert not [kernel for kernel in kernels if "avx512" in kernel or "amx" in kernel]


def test_fingerprint_mismatch_is_reported() -> None:
    local = {NUMERICS_KEY: "0de85eef82a6"}
    assert find_mismatch(local, local) == ""
    message = find_mismatch(local, {NUMERICS_KEY: "c4342b1aa61d"})
    assert message.startswith(f"{NUMERICS_KEY} is c4342b1aa61d on the worker but 0de85eef82a6 locally; ")
    assert "the same CPU type" in message
