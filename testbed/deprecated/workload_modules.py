"""The functions that started an interpreter for each call of a workload's code."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from functools import partial
from pathlib import Path

from testbed.confinement.execution import ModuleResult, call_outside, run_confined, run_unconfined
from testbed.spec.run import Workload
from testbed.spec.serialisation import deserialise
from testbed.usercode.search import build_child_env
from testbed.usercode.workload_calls import call_model_code, needs_confinement
from testbed.workload.layers import _store_layers
from testbed.workload.layout import BUILD_TIMEOUT, _compute_layout

EXIT_USER_ERROR = 3
"""Exit code of a module whose last line of standard error is a message for the user."""


def run_workload_module(names: Sequence[str], module: str, arguments: Sequence[str], timeout: float) -> ModuleResult:
    """Run `python -m module`, which executes the references in `names`, and capture its output."""
    run = run_confined if call_outside(needs_confinement, names) else run_unconfined
    return call_outside(run, module, arguments, env=build_child_env(), timeout=timeout)


def run_builder(arguments: list[str], model: str, data: str, functions: Iterable[str] = ()) -> None:
    """Store a model's layout or layers, given the former command line of the module that did so."""
    module, *values, path = arguments
    if module == "testbed.workload.layers":
        build = partial(_store_layers, deserialise(Workload, json.loads(values[0])), Path(path))
    else:
        build = partial(_compute_layout, model, data, Path(path))
    call_model_code([model, data, *functions], build, BUILD_TIMEOUT)
