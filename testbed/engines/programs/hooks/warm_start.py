"""Start one Python program on several hosts, and import what is large only once.

The user's own interpreter runs this file in the guest, so it uses nothing but the standard library:
`python warm_start.py ORDER`, a file that says which modules to import, and for each host its namespaces, command,
environment and output. The processes are forked; their ids go to standard output.
"""

from __future__ import annotations

import contextlib
import ctypes
import gc
import importlib
import json
import os
import resource
import runpy
import socket
import sys
from typing import Any

import forked_scripts  # type: ignore[import-not-found]  # it lies beside this file, which runs by itself

CLONE_NEWUTS = 0x04000000
LIBC = ctypes.CDLL(None, use_errno=True)
OURS = (__file__, forked_scripts.__file__, runpy.__file__, "<frozen runpy>")
OFTEN = {"torch": ("torch.distributed", "torch.nn.parallel")}
"""Parts that most programs import as well."""


def main(path: str) -> None:
    with open(path) as file:
        order = json.load(file)
    for name in order["modules"]:
        for module in (name, *OFTEN.get(name, ())):
            with contextlib.suppress(Exception):  # the program itself will say what is wrong with it
                importlib.import_module(module)
    os.environ.pop("TESTBED_PACE", None)  # what follows is no step of anybody's
    if "torch" in sys.modules:
        with contextlib.suppress(Exception):
            train_once(sys.modules["torch"])
    gc.collect()
    gc.freeze()  # or each child's first collection would copy all memory
    children = []
    for process in order["processes"]:
        numbers, *_ = process["namespaces"]
        if numbers:
            enter(numbers)
        pid = os.fork()
        if pid == 0:
            become(process)
            if order["launcher"]:
                forked_scripts.fork_scripts(run)
            return run(process["command"])
        children.append(pid)
    os.write(1, json.dumps(children).encode())
    os._exit(0)  # the first process of the guest takes over the children


def train_once(torch: Any) -> None:
    """Load what a first training step loads, which is as much again. Random numbers begin where they would have."""
    state = torch.get_rng_state()
    model = torch.nn.Linear(2, 2)
    optimiser = torch.optim.SGD(model.parameters(), lr=0.1)
    torch.nn.functional.cross_entropy(model(torch.randn(2, 2)), torch.tensor([0, 1])).backward()
    optimiser.step()
    torch.set_rng_state(state)


def become(process: dict[str, Any]) -> None:
    """Turn this process into one on another host, with its own environment and output."""
    here = os.getcwd()
    for namespace in process["namespaces"][1:]:
        enter(namespace)
    os.chdir(here)  # entering other mounts leads to their root
    if LIBC.unshare(CLONE_NEWUTS):
        raise OSError(ctypes.get_errno(), "separating the host's name")
    socket.sethostname(process["host"])
    if process["memory"] is not None:
        resource.setrlimit(resource.RLIMIT_DATA, (process["memory"], process["memory"]))
    if process["priority"]:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(process["priority"]))
    os.setsid()
    for number, descriptor in enumerate(process["output"], 1):
        os.dup2(descriptor, number)
    for mine in process["close"]:
        os.close(mine)
    os.environ.clear()
    os.environ.update(process["environment"])


def enter(namespace: str) -> None:
    descriptor = os.open(namespace, os.O_RDONLY)
    if LIBC.setns(descriptor, 0):
        raise OSError(ctypes.get_errno(), f"entering {namespace}")
    os.close(descriptor)


def run(command: list[str]) -> None:
    """Run a script as `python SCRIPT ARGUMENTS` does."""
    if "numpy" in sys.modules:  # or all processes would draw the same numbers
        sys.modules["numpy"].random.seed()
    script = command[0]
    sys.argv[:], sys.path[0] = command, os.path.dirname(os.path.abspath(script))
    sys.excepthook = without_this_file(sys.excepthook)
    runpy.run_path(script, run_name="__main__")


def without_this_file(hook: Any) -> Any:
    """Leave this file and runpy out of tracebacks."""

    def report(kind: Any, error: Any, trace: Any) -> None:
        inner = trace
        while inner and inner.tb_frame.f_code.co_filename in OURS:
            inner = inner.tb_next
        hook(kind, error.with_traceback(inner or trace), inner or trace)

    return report


if __name__ == "__main__":
    main(sys.argv[1])
