"""Machine fingerprints: the versions and digests that must match for results to be machine-independent."""

import hashlib
import os
import platform
import sys
import sysconfig
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from testbed.compute.determinism import NATIVE, PORTABLE
from testbed.compute.numerics_fingerprint import NUMPY, compute_numerics_fingerprint
from testbed.paths import ALGORITHMS, PACKAGE, get_cache_dir
from testbed.record.provenance.environment import collect_environment, identify_kernel
from testbed.spec.builtin_algorithms import HELPER_MODULES
from testbed.spec.engines import ENGINES
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.system.atomic_write import write_atomically
from testbed.workload.backends.base import needs_torch

type Fingerprint = Mapping[str, str]
"""Versions and digests, keyed by display name."""
MISSING = "missing"
NUMERICS_KEY = "the CPU numerics digest"
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
_KERNEL = "the guest kernel"
_ARCHITECTURE = "the architecture"
_HINTS = {
    _ARCHITECTURE: "their runs cannot be combined, so use machines with the same architecture",
    NUMERICS_KEY: "results would depend on the machine, so use machines with the same CPU type (Slurm's --constraint)",
    _KERNEL: "build both with the same compiler, or copy one and set TESTBED_KERNEL to its path",
}


@dataclass(frozen=True)
class Scope:
    """Optional components to include in a fingerprint."""

    algorithms: tuple[str, ...]
    """Names of built-in algorithms."""
    needs_kernel: bool
    needs_sdn: bool
    cpu_arithmetic: tuple[str, ...] = (PORTABLE,)
    """Kinds of arithmetic that the runs use on the CPU; empty if all use a GPU, which the client may lack."""

    @classmethod
    def from_runs(cls, runs: Sequence[RunSpec]) -> Scope:
        """Return the scope that covers all of `runs`."""
        return cls(
            tuple(sorted({run.algorithm.name for run in runs if not run.algorithm.file})),
            any(ENGINES[run.engine].needs_kernel for run in runs),
            any(run.network.forwarding == "sdn" for run in runs),
            tuple(sorted({_get_arithmetic(run) for run in runs if run.torch.device == "cpu"})),
        )


def _get_arithmetic(run: RunSpec) -> str:
    return run.torch.arithmetic if needs_torch(run) else NUMPY


def compute_fingerprint(scope: Scope, kernel: Path | None) -> Fingerprint:
    """Return the local fingerprint. `kernel` is the guest kernel, if available."""
    versions = collect_environment(kernel, AlgorithmConfig("", ""))
    result = {"Python": versions["python"]}
    result |= {name: version or MISSING for name, version in versions["packages"].items()}
    files = sorted([*PACKAGE.rglob("*.py"), *PACKAGE.rglob("*.wasm")])
    sources = {f"{PACKAGE.name}/{file.relative_to(PACKAGE)}": _hash_file(file) for file in files}
    software = result | sources
    if not scope.cpu_arithmetic:
        result["torch"] = result["torch"].partition("+")[0]  # any build of this version
    if PORTABLE in scope.cpu_arithmetic:
        result[NUMERICS_KEY] = _read_numerics(PORTABLE, software)
    elif NUMPY in scope.cpu_arithmetic:
        result[NUMERICS_KEY] = _read_numerics(NUMPY, software)
    if NATIVE in scope.cpu_arithmetic:  # such runs are pooled across types of CPU
        result[_ARCHITECTURE] = platform.machine()
    if not scope.needs_sdn:
        del result["os-ken"]
    if scope.needs_kernel:
        result[_KERNEL] = identify_kernel(versions["kernel"]) if kernel else MISSING
    helpers = [module for module, algorithm in HELPER_MODULES.items() if algorithm in scope.algorithms]
    for name in (*scope.algorithms, *helpers):
        result[f"{ALGORITHMS.name}/{name}.py"] = _hash_file(ALGORITHMS / f"{name}.py")
    return result | sources


def _read_numerics(arithmetic: str, software: Fingerprint) -> str:
    """Return the numerics digest, which takes seconds to compute.

    It is cached for one boot of one machine, and for the same software and environment variables.
    """
    try:
        boot_id = _BOOT_ID.read_text()
        installed_at = os.stat(sysconfig.get_path("platlib")).st_mtime_ns  # a version may have several builds
    except OSError:
        return compute_numerics_fingerprint(arithmetic)
    variables = [(name, value) for name, value in sorted(os.environ.items()) if not name.startswith("SLURM")]
    key = (boot_id, sys.executable, installed_at, software, variables, arithmetic)
    cached = get_cache_dir() / "numerics" / hashlib.sha256(repr(key).encode()).hexdigest()[:32]
    with suppress(OSError):
        return cached.read_text()
    digest = compute_numerics_fingerprint(arithmetic)
    with suppress(OSError):
        write_atomically(cached, digest)
    return digest


def find_mismatch(local: Fingerprint, remote: Fingerprint) -> str:
    """Describe the first mismatch and how to fix it, or return an empty string if the fingerprints match."""
    for key in dict.fromkeys((*local, *remote)):
        expected, actual = local.get(key, MISSING), remote.get(key, MISSING)
        if expected != actual and key.endswith(".py"):
            return f"{key} differs on the worker; use the same testbed version on both machines"
        if expected != actual:
            hint = _HINTS.get(key, "install the same version and start the worker in the testbed's environment")
            return f"{key} is {actual} on the worker but {expected} locally; {hint}"
    return ""


def _hash_file(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()[:12] if path.exists() else MISSING
