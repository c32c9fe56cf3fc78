"""Checks of the option `--cluster` that need no Dask."""

from __future__ import annotations

import os
from collections.abc import Sequence
from importlib.util import find_spec
from typing import TYPE_CHECKING

from testbed.errors import UserError

if TYPE_CHECKING:
    from testbed.spec.run import RunSpec

VARIABLE = "TESTBED_CLUSTER"


def option_name(address: str) -> str:
    """Return where the address was given, for messages: the environment variable or the option."""
    return VARIABLE if os.environ.get(VARIABLE) == address else "--cluster"


def require_repeatable(address: str, runs: Sequence[RunSpec]) -> None:
    """Raise UserError if runs on a cluster would depend on the machine that carries them out."""
    if address and any(run.engine == "live" for run in runs):
        option = option_name(address)
        raise UserError(f"results of the live engine depend on the machine; omit {option}, or use another engine")
    if address and any(run.compute.measured for run in runs):
        option = option_name(address)
        raise UserError(f"measured steps depend on the machine; omit {option}, or write how long a step takes")


def require_package() -> None:
    """Raise UserError if Dask is not installed."""
    if find_spec("distributed") is None:
        from testbed.engines.host.dependencies import install

        raise UserError(f"--cluster needs the package distributed; install it with: {install('distributed')}")
