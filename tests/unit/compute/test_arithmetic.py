"""Torch computes with one instruction set wherever it runs, convolutions included."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.cluster.fingerprint import DIGITS, difference
from testbed.compute.determinism import SETTINGS


def test_convolutions_keep_to_one_instruction_set() -> None:
    """OneDNN says with which it was built up, and which way each convolution took."""
    if " avx2 " not in Path("/proc/cpuinfo").read_text():
        pytest.skip("this processor has no AVX2")
    said = subprocess.run(
        [sys.executable, "-m", "testbed.compute.numerics_fingerprint"],
        env={**os.environ, **SETTINGS, "ONEDNN_VERBOSE": "1"}, capture_output=True, text=True, timeout=120, check=True,
    ).stdout  # fmt: skip
    assert re.findall(r"info,cpu,isa:(.*)", said) == ["Intel AVX2"]
    ways = re.findall(r"exec,cpu,convolution,([^,]+)", said)
    assert len(ways) >= 8  # two networks, two convolutions each, there and back
    assert not [way for way in ways if "avx512" in way or "amx" in way]


def test_a_machine_that_computes_otherwise_is_told_apart() -> None:
    here = {DIGITS: "0de85eef82a6"}
    assert difference(here, here) == ""
    told = difference(here, {DIGITS: "c4342b1aa61d"})
    assert told.startswith(f"{DIGITS} is c4342b1aa61d there and 0de85eef82a6 here; ")
    assert "the same kind of processor" in told
