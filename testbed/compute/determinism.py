"""Identical arithmetic on every machine."""

from __future__ import annotations

import os

SETTINGS = {
    "ATEN_CPU_CAPABILITY": "avx2", "ONEDNN_MAX_CPU_ISA": "AVX2", "MKL_CBWR": "COMPATIBLE",
    "OPENBLAS_CORETYPE": "Haswell", "NPY_DISABLE_CPU_FEATURES": "X86_V4 AVX512F AVX512_SKX AVX512_ICL AVX512_SPR",
    "OMP_NUM_THREADS": "1",
}  # fmt: skip
"""Variables that torch (first line) and numpy (second line) read when they are imported: one instruction set, one order
of summation, one thread. numpy's versions differ in the names of what is left out, and ignore those that they lack.

Otherwise accuracies would depend on the processor. All x86-64 machines of the last ten years have this, the slowest
common set."""


def pin_arithmetic() -> None:
    """Apply the settings. Call this before torch and numpy are imported for the first time."""
    os.environ.update(SETTINGS)
