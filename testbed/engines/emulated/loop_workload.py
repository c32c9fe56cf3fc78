"""The workload inside a guest, for an algorithm that trains in its own PyTorch loop."""

import os
import sys
from contextlib import chdir
from typing import Any

lazy import torch

from testbed.compute.determinism import enable_determinism
from testbed.paths import get_cache_dir
from testbed.spec.run import RunSpec
from testbed.system.heap import build_frozen_heap
lazy from testbed.usercode.search import list_user_directories
lazy from testbed.workload.datasets.registry import get_data_selection
lazy from testbed.workload.loops.modules import Modules
lazy from testbed.workload.objective import Objective


def describe_workload(run: RunSpec) -> dict[str, Any]:
    """Return what a guest needs to load the same data and code as this process."""
    variables = {"XDG_CACHE_HOME": str(get_cache_dir().parent), **get_data_selection(run.workload.data)}
    return {"variables": variables, "directory": os.getcwd(), "search_path": list_user_directories()}


def load_workload(run: RunSpec, description: dict[str, Any]) -> Objective:
    """Load the workload before the nodes are forked, so that they share its memory and PyTorch's imports."""
    enable_determinism(run.torch.arithmetic)
    os.environ.update(description["variables"])
    sys.path += description["search_path"]
    with build_frozen_heap(), chdir(description["directory"]):
        objective = Objective.from_run(run)
        objective.warm_up()
        module = Modules(objective).build(objective.initial)
        torch.optim.SGD(module.parameters(), lr=0).step()  # the first optimiser imports much of PyTorch
    return objective
