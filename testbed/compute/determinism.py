"""Settings for reproducible floating-point results.

NumPy always uses AVX2, with which it is fast and gives the same results on every CPU vendor. PyTorch multiplies
matrices with MKL, whose only vendor-independent mode is three times slower, so `torch.arithmetic` offers a choice:

* `native` uses the CPU's fastest kernels, in the mode in which results do not depend on memory alignment.
* `portable` uses AVX2 and MKL's vendor-independent mode.
"""

import ctypes
import os
import platform
import re
from contextlib import suppress
from functools import cache
from pathlib import Path

NATIVE, PORTABLE = "native", "portable"
_AVX2, _AVX512 = {"avx2", "fma"}, {"avx512dq", "avx512bw", "avx512vl"}
_GLIBC_BITS = {"fma": (0, 6, 12), "avx2": (1, 5, 5), "avx512dq": (1, 5, 17)}
"""Leaf, word and bit of usable CPU features in glibc's `struct cpuid_feature`; see <sys/platform/x86.h>."""


def _read_cpu_field(name: str) -> str:
    with suppress(OSError):  # macOS has no /proc
        if match := re.search(rf"^{name}\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE):
            return match[1]
    return ""


@cache
def _list_cpu_features() -> set[str]:
    """Return the usable features of an x86-64 CPU. Under an emulator, /proc also lists those of the host."""
    features = set(_read_cpu_field("flags").split())
    if get_leaf := getattr(ctypes.CDLL(None), "__x86_get_cpuid_feature_leaf", None):  # glibc 2.33 or later
        get_leaf.restype = ctypes.POINTER(ctypes.c_uint)
        features -= {name for name, (leaf, word, bit) in _GLIBC_BITS.items() if not get_leaf(leaf)[word] >> bit & 1}
    return features


def get_instruction_set(arithmetic: str = PORTABLE) -> str:
    """Return "avx2" or "avx512" if PyTorch is to use that extension, otherwise the name of the architecture."""
    if platform.machine() != "x86_64" or not _list_cpu_features() >= _AVX2:
        return platform.machine()
    return "avx512" if arithmetic == NATIVE and _list_cpu_features() >= _AVX512 else "avx2"


def describe_arithmetic(arithmetic: str) -> str:
    """Return a name that differs between machines or settings whose results are rounded differently."""
    name = get_instruction_set(arithmetic)
    vendor = _read_cpu_field("vendor_id") or "this architecture"
    return f"native {name} on {vendor}" if arithmetic == NATIVE and platform.machine() == "x86_64" else name


def get_deterministic_env(arithmetic: str = NATIVE) -> dict[str, str]:
    """Return environment variables that fix the instruction set, summation order, thread count and hash seed."""
    env = dict.fromkeys(("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "VECLIB_MAXIMUM_THREADS"), "1")
    env["PYTHONHASHSEED"] = "0"
    env["MKL_CBWR"] = "AUTO" if arithmetic == NATIVE else "COMPATIBLE"
    if (name := get_instruction_set(arithmetic)).startswith("avx"):  # the libraries obey these without checking the CPU
        env |= {"ATEN_CPU_CAPABILITY": name, "ONEDNN_MAX_CPU_ISA": "ALL" if arithmetic == NATIVE else "AVX2"}
        env["OPENBLAS_CORETYPE"] = "Haswell"
        env["NPY_DISABLE_CPU_FEATURES"] = "X86_V4,AVX512_ICL,AVX512_SPR"  # all of AVX-512
    return env


DETERMINISTIC_ENV = get_deterministic_env()
"""Environment variables of the default arithmetic."""
THREAD_DEFAULTS = {"OMP_WAIT_POLICY": "PASSIVE"}
"""Variables for `torch.threads`. On busy cores, threads that spin make a step many times slower."""
FORK_ENV = {"JE_ARROW_MALLOC_CONF": "background_thread:false"}
"""Variables for a process that forks. Importing PyArrow otherwise starts a thread of its allocator."""


def enable_determinism(arithmetic: str = NATIVE) -> None:
    """Set the environment variables, before NumPy and PyTorch are first imported.

    Another call can change the arithmetic until PyTorch runs its first operator.
    """
    os.environ.update(get_deterministic_env(arithmetic) | FORK_ENV)
    for name, value in THREAD_DEFAULTS.items():
        os.environ.setdefault(name, value)
