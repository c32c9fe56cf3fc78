"""The software versions and the machine of a run, for `env.json`."""

from __future__ import annotations

import hashlib
import os
import platform
from functools import cache
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Any

from testbed.paths import ALGORITHMS
from testbed.record.provenance.project_code import hash_package
from testbed.record.revisions import FLOW_MODEL, get_revision
from testbed.spec.run import AlgorithmChoice
from testbed.version import version as project_version

_PACKAGES = ("torch", "numpy", "scipy", "mininet", "scikit-learn", "pandas", "pyarrow", "os-ken")


def _version(package: str) -> str | None:
    try:
        return version(package)
    except PackageNotFoundError:
        return None


def _processor() -> str:
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            return line.partition(":")[2].strip()
    return platform.processor()


def algorithm_digest(choice: AlgorithmChoice) -> str:
    """SHA-256 of the chosen algorithm's file; empty where there is no such file."""
    shipped = ALGORITHMS / f"{choice.name}.py"
    path = Path(choice.file) if choice.file else shipped
    return hashlib.sha256(path.read_bytes()).hexdigest() if path.exists() else ""


def flow_model_digest() -> str:
    """Return the revision of the model that decides how long simulated messages take."""
    return str(get_revision(FLOW_MODEL))


def environment(kernel: Path | None, choice: AlgorithmChoice) -> dict[str, Any]:
    """The content of `env.json`. `kernel` is the guest's kernel binary, None where the engine has no guest."""
    model = {} if kernel else {"flow_model": flow_model_digest()}
    return {"algorithm": algorithm_digest(choice), **model, **_machine(kernel)}


@cache
def _machine(kernel: Path | None) -> dict[str, Any]:
    """Everything else that could affect results, and a description of the machine.

    Virtual times depend on the kernel's build, so its digest is recorded.
    """
    return {
        "testbed": project_version(),
        "package_digest": hash_package(),
        "kernel": kernel and {"path": str(kernel), "sha256": hashlib.sha256(kernel.read_bytes()).hexdigest()},
        "python": platform.python_version(),
        "packages": {package: _version(package) for package in _PACKAGES},
        "instruction_set": "avx2",
        "machine": {
            "processor": _processor(), "cores": os.cpu_count(), "system": platform.platform(),
        },
    }  # fmt: skip
