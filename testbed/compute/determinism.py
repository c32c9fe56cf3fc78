"""Settings for reproducible floating-point results across machines."""

from __future__ import annotations

import os

_X86_ENV = {
    "ATEN_CPU_CAPABILITY": "avx2", "ONEDNN_MAX_CPU_ISA": "AVX2", "MKL_CBWR": "COMPATIBLE",
    "OPENBLAS_CORETYPE": "Haswell", "NPY_DISABLE_CPU_FEATURES": "X86_V4 AVX512F AVX512_SKX AVX512_ICL AVX512_SPR",
}  # fmt: skip
DETERMINISTIC_ENV = {**(_X86_ENV if os.uname().machine == "x86_64" else {}), "OMP_NUM_THREADS": "1"}
"""Environment variables that fix the instruction set, summation order and thread count of PyTorch and NumPy.

Without them, accuracy would depend on the CPU. AVX2 is the common baseline of x86-64 machines from the last ten years.
CPU feature names differ between NumPy versions, which ignore unknown names.
"""


def enable_determinism() -> None:
    """Set the environment variables. Must be called before PyTorch and NumPy are first imported."""
    os.environ.update(DETERMINISTIC_ENV)
