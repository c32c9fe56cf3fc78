"""Launcher that imports large modules once and then forks a Python program onto several hosts.

It runs in the user's interpreter as `python warm_start.py CONFIG`, so it uses only the standard library. The config
lists the modules to preload, and each host's namespaces, command, environment and output descriptors. The PIDs are
written to standard output.
"""

from __future__ import annotations

import atexit
import builtins
import contextlib
import ctypes
import gc
import importlib
import importlib.machinery
import json
import os
import resource
import sys
import types
from typing import Any

import forked_scripts  # type: ignore[import-not-found]  # sibling of this standalone script
from testbed_stack import reserve_stack  # type: ignore[import-not-found]

LIBC = ctypes.CDLL(None, use_errno=True)
LAUNCHER_FILES = (__file__, forked_scripts.__file__)
SUBMODULES = {"torch": ("torch.distributed", "torch.nn.parallel")}
"""Commonly used submodules to preload as well."""
HOST_CACHES = (("platform", "_uname_cache"), ("tempfile", "tempdir"), ("uuid", "_node"))
"""Module attributes that cache a property of the host."""
REPLACED_MODULES: list[types.ModuleType] = []
"""Former `__main__` modules, whose functions are still running."""


def main(path: str) -> None:
    with open(path) as file:
        config = json.load(file)
    inherited = dict(os.environ)
    gc.disable()  # imports leave little garbage
    for name in config["modules"]:
        for module in (name, *SUBMODULES.get(name, ())):
            with contextlib.suppress(Exception):  # the program's own import will report the error
                importlib.import_module(module)
    os.environ.pop("TESTBED_PACE", None)  # the warm-up must not count as a training step
    if "torch" in sys.modules:
        with contextlib.suppress(Exception):
            train_once(sys.modules["torch"])
    set_by_imports = {name: value for name, value in os.environ.items() if inherited.get(name) != value}
    gc.freeze()  # avoid copy-on-write faults in each child's first collection
    atexit.register(release_triton)
    gc.enable()
    children = []
    for process in config["processes"]:
        pid_namespace, *_ = process["namespaces"]
        if pid_namespace:
            enter_namespace(pid_namespace)
        pid = os.fork()
        if pid == 0:
            set_up_child(process)
            os.environ.update(set_by_imports)
            if config["launcher"]:
                forked_scripts.fork_scripts(run)
            return run(process["command"])
        children.append(pid)
    os.write(1, json.dumps(children).encode())
    os._exit(0)  # reparent the children to init


def release_triton() -> None:
    """Let the final collection free Triton's objects, or its bindings would print each of them as a leak."""
    if "triton" in sys.modules:
        gc.unfreeze()


def train_once(torch: Any) -> None:
    """Run one training step to trigger lazy imports, which cost as much as torch itself."""
    model = torch.nn.Linear(2, 2)
    optimiser = torch.optim.SGD(model.parameters(), lr=0.1)
    torch.nn.functional.cross_entropy(model(torch.randn(2, 2)), torch.tensor([0, 1])).backward()
    optimiser.step()


def set_up_child(process: dict[str, Any]) -> None:
    """Move this process to its host, and set up its limits, output and environment."""
    cwd = os.getcwd()
    for namespace in process["namespaces"][1:]:
        enter_namespace(namespace)
    os.chdir(cwd)  # entering a mount namespace resets the working directory
    if process["memory"] is not None:
        resource.setrlimit(resource.RLIMIT_DATA, (process["memory"], process["memory"]))
    if process["priority"]:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(process["priority"]))
    os.setsid()
    for target, output_fd in enumerate(process["output"], 1):
        os.dup2(output_fd, target)
    for fd in process["close"]:
        os.close(fd)
    os.environ.clear()
    os.environ.update(process["environment"])


def enter_namespace(namespace: str) -> None:
    fd = os.open(namespace, os.O_RDONLY)
    if LIBC.setns(fd, 0):
        raise OSError(ctypes.get_errno(), f"cannot enter {namespace}")
    os.close(fd)


def run(command: list[str]) -> None:
    """Run a script as `python SCRIPT ARGUMENTS` does."""
    reset_process_state()
    script = os.path.join(os.getcwd(), command[0])
    sys.argv[:], sys.path[0] = command, os.path.dirname(os.path.realpath(script))
    sys.orig_argv = [sys.executable, *command]
    sys.excepthook = hide_launcher_frames(sys.excepthook)
    loader = importlib.machinery.SourceFileLoader("__main__", script)
    module = types.ModuleType("__main__")
    vars(module).update(__file__=script, __cached__=None, __loader__=loader, __builtins__=builtins)
    if sys.version_info < (3, 14):  # later versions evaluate annotations on first use
        module.__annotations__ = {}
    REPLACED_MODULES.append(sys.modules["__main__"])
    sys.modules["__main__"] = module
    if "__mp_main__" in sys.modules:  # the name of the script in processes that multiprocessing spawns
        sys.modules["__mp_main__"] = module
    exec(compile(loader.get_data(script), script, "exec", dont_inherit=True), vars(module))


def reset_process_state() -> None:
    """Discard the random state and the facts about the host that a new interpreter would not have inherited."""
    modules: dict[str, Any] = sys.modules
    if "numpy.random" in modules:
        modules["numpy.random"].seed()
    if "torch" in modules:
        modules["torch"].default_generator.seed()
    if "multiprocessing.process" in modules:
        modules["multiprocessing.process"].current_process().authkey = os.urandom(32)
    for name, cache in HOST_CACHES:
        if name in modules:
            setattr(modules[name], cache, None)


def hide_launcher_frames(hook: Any) -> Any:
    """Wrap an exception hook to omit launcher frames from tracebacks."""

    def report(exc_type: Any, error: Any, tb: Any) -> None:
        user_tb = tb
        while user_tb and user_tb.tb_frame.f_code.co_filename in LAUNCHER_FILES:
            user_tb = user_tb.tb_next
        hook(exc_type, error.with_traceback(user_tb or tb), user_tb or tb)

    return report


if __name__ == "__main__":
    reserve_stack(main)
    main(sys.argv[1])
