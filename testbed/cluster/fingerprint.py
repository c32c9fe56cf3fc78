"""What must be the same on every machine, or results would depend on the machine that makes them."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

from testbed.compute.numerics_fingerprint import last_digits
from testbed.paths import ALGORITHMS, PACKAGE
from testbed.record.provenance.environment import environment
from testbed.spec.run import AlgorithmChoice, RunSpec

Traits: TypeAlias = Mapping[str, str]
"""Versions and digests on a machine, by the names used in messages."""
MISSING = "missing"
DIGITS = "the digest of what the processor computes"
_UPDATE = "bring the project up to date on both machines"
_INSTALL = "install the same there, and start its Dask worker with the project's Python"
_PROCESSOR = "results would depend on the machine, so use machines with the same kind of processor"
_BUILD = "build both with the same compiler, or copy one and set TESTBED_KERNEL to its path"


@dataclass(frozen=True)
class Scope:
    """What the results of some runs depend on, besides what all runs depend on."""

    algorithms: tuple[str, ...]
    """only the project's own."""
    guests: bool
    sdn: bool

    @classmethod
    def of(cls, runs: Sequence[RunSpec]) -> Scope:
        """Return everything that any of these runs depends on."""
        return cls(
            tuple(sorted({run.algorithm.name for run in runs if not run.algorithm.file})),
            any(run.engine == "virtual" for run in runs),
            any(run.network.forwarding == "sdn" for run in runs),
        )


def traits(scope: Scope, kernel: Path | None) -> Traits:
    """Return this machine's traits in that scope. `kernel` is the guests', if there is one."""
    versions = environment(kernel, AlgorithmChoice("", ""))
    result = {"Python": versions["python"], DIGITS: last_digits()}
    result |= {name: version or MISSING for name, version in versions["packages"].items()}
    if not scope.sdn:
        del result["os-ken"]
    if scope.guests:
        result["the guest kernel"] = versions["kernel"]["sha256"][:12] if kernel else MISSING
    own = [ALGORITHMS / f"{name}.py" for name in scope.algorithms]
    result |= {f"{ALGORITHMS.name}/{file.name}": _digest(file) for file in own}
    for file in sorted(PACKAGE.rglob("*.py")):
        result[f"{PACKAGE.name}/{file.relative_to(PACKAGE)}"] = _digest(file)
    return result


def difference(here: Traits, there: Traits) -> str:
    """Return the first difference with its remedy, or an empty string if there is none."""
    for what in dict.fromkeys((*here, *there)):
        ours, theirs = here.get(what, MISSING), there.get(what, MISSING)
        if ours != theirs and what.endswith(".py"):
            return f"{what} is not the same there as here; {_UPDATE}"
        if ours != theirs:
            remedy = _PROCESSOR if what == DIGITS else _BUILD if "kernel" in what else _INSTALL
            return f"{what} is {theirs} there and {ours} here; {remedy}"
    return ""


def _digest(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()[:12] if path.exists() else MISSING
