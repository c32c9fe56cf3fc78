"""Start-up hook that installs compute charging, the CUDA mapping and timing-only mode when a program imports PyTorch.

It runs in every Python process of a user's program, so it imports as little as possible.
"""

from __future__ import annotations

import importlib.machinery
import importlib.util
import os
import sys

TYPE_CHECKING = False  # avoids importing `typing`
if TYPE_CHECKING:
    from typing import Any

SCHEDULE_ENV_VAR = "TESTBED_PACE"
"""Environment variable with the directory of the compute model; see `testbed_compute.device`."""
CUDA_ENV_VAR = "TESTBED_CUDA_AS_CPU"
"""Environment variable that enables `testbed_cuda`."""
TIMING_ENV_VAR = "TESTBED_TIMING_ONLY"
"""Environment variable that enables `testbed_timing`."""
HOST_RANK_ENV_VAR = "TESTBED_HOST_RANK"
"""Environment variable with the values of RANK and WORLD_SIZE that the testbed has set."""
MPI_RANK_VARS = (
    ("OMPI_COMM_WORLD_RANK", "OMPI_COMM_WORLD_SIZE", "OMPI_COMM_WORLD_LOCAL_RANK", "OMPI_COMM_WORLD_LOCAL_SIZE"),
    ("PMI_RANK", "PMI_SIZE", "MPI_LOCALRANKID", "MPI_LOCALNRANKS"),
)
"""Global and local rank and size in Open MPI and in MPICH."""
DEEP_IMPORTS = ("torch", "torch._dynamo", "torch._inductor.lowering", "torch.distributed.tensor.experimental")
"""Modules that are imported on a reserved stack even if they have no hook; see `testbed_stack`."""


class TorchImportHook:
    """Import hook that calls hooks, given as `module:function`, after the module that they extend has been executed.

    It stays on `sys.meta_path`, because a spec may be looked up without being loaded.
    """

    def __init__(self, hooks: dict[str, list[str]]) -> None:
        self._hooks = hooks

    def find_spec(self, name: str, path: Any, target: Any = None) -> Any:
        if name not in self._hooks:
            return None
        finders = [finder for finder in sys.meta_path if hasattr(finder, "find_spec")]
        specs = (finder.find_spec(name, path, target) for finder in finders[finders.index(self) + 1 :])
        spec = next(filter(None, specs), None)
        if spec is not None and spec.loader is not None:
            from testbed_stack import reserve_stack  # type: ignore[import-not-found]

            load = spec.loader.exec_module

            def load_and_hook(module: Any) -> None:
                load(module)
                for hook in self._hooks.pop(module.__name__, ()):
                    hook_module, _, function = hook.partition(":")
                    getattr(importlib.import_module(hook_module), function)()

            reserve_stack(load_and_hook)
            spec.loader.exec_module = load_and_hook  # type: ignore[method-assign]
        return spec


def install_hooks() -> None:
    """Register the hooks that the environment enables."""
    hooks: dict[str, list[str]] = {name: [] for name in DEEP_IMPORTS}
    if os.environ.get(SCHEDULE_ENV_VAR):
        hooks["torch"] = ["testbed_compute.backward:install", "testbed_compute.flops:install"]
        hooks["torch.distributed.pipelining.stage"] = ["testbed_compute.pipelining:install"]
        hooks["accelerate.accelerator"] = ["testbed_accelerate:install"]
    if os.environ.get(CUDA_ENV_VAR):
        hooks["torch"].append("testbed_cuda:install")
        hooks.setdefault("torch.distributed.pipelining.stage", []).append("testbed_cuda:map_pipelining")
        hooks["torch.distributed.fsdp"] = ["testbed_cuda:map_fsdp"]
        hooks["torch.distributed.run"] = ["testbed_cuda:map_torchrun"]
    if os.environ.get(TIMING_ENV_VAR):
        hooks["torch"].append("testbed_timing.operators:install")
        hooks["torch.nn.attention.flex_attention"] = ["testbed_timing.attention:map_flex_attention"]
        hooks.setdefault("torch.distributed.fsdp", []).append("testbed_timing.log:watch_offloading")
        if os.environ.get(CUDA_ENV_VAR):
            hooks["torch"].append("testbed_timing.cuda:install")
    if any(hooks.values()):
        sys.meta_path.insert(0, TorchImportHook(hooks))


def adopt_mpi_rank() -> None:
    """Under an MPI launcher, replace the host's rank with that of the process, unless the program has set its own."""
    env = os.environ
    if env.get(HOST_RANK_ENV_VAR) != f"{env.get('RANK')}/{env.get('WORLD_SIZE')}":
        return
    for names in MPI_RANK_VARS:
        if all(name in env for name in names):
            env["RANK"], env["WORLD_SIZE"], env["LOCAL_RANK"], env["LOCAL_WORLD_SIZE"] = (env[name] for name in names)
            del env[HOST_RANK_ENV_VAR]  # a launcher in this process assigns the ranks of its children
            return


def run_shadowed_module() -> None:
    """Run the `sitecustomize` module that this one shadows, if any."""
    hook_dir = os.path.dirname(os.path.abspath(__file__))
    search_path = [path for path in sys.path if os.path.abspath(path) != hook_dir]
    spec = importlib.machinery.PathFinder.find_spec("sitecustomize", search_path)
    if spec is not None and spec.loader is not None:
        spec.loader.exec_module(importlib.util.module_from_spec(spec))


adopt_mpi_rank()
install_hooks()
run_shadowed_module()
