"""In the guest: start a process on each host. Python programs that import the same large modules share the import.

Importing PyTorch takes a guest some ten seconds, and most of that is looking for files.
"""

from __future__ import annotations

import ast
import json
import os
import re
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import nullcontext
from pathlib import Path
from typing import NamedTuple

from testbed.emulation.namespaces import forking_apart
from testbed.engines.programs.host_setup import HOOKS, PRIORITY, entrances, folder, own_clock, own_variables, settling
from testbed.engines.programs.launch_env import Process
from testbed.engines.virtual.containers import IMAGE, namespaces, visiting
from testbed.images.symlinks import inside, which

LARGE = ("numpy", "pandas", "scipy", "sklearn", "torch", "torchvision", "transformers")
"""Modules that take long to import, and do not yet look at who or where they are."""
SPANS = "spans"
"""Folder of a file for each host, with the monotonic times at which its training steps began and ended."""
FORKING = {
    "torchrun": ("torch", "torch.distributed.run"),
    "flower-superlink": ("numpy", "flwr.superlink.cli"),
    "flower-supernode": ("numpy", "flwr.supernode.cli"),
}
"""Programs that start Python processes, which can be forked instead, and modules that all of them import."""


class Started(NamedTuple):
    """A process, and the ends of its output to read from."""

    name: str
    pid: int
    output: int
    errors: int


def start(processes: Sequence[Process]) -> list[Started]:
    """Start all processes, each on its host. The first one is also the first to run."""
    command = as_script(processes[0])
    modules = shared_imports(command) if len(processes) > 1 or launches(command) else []
    last_first = processes[::-1]  # who comes down to the priority of programs is put before all others that have it
    return ((modules and _start_warm(last_first, modules)) or [_start_one(each) for each in last_first])[::-1]


def as_script(process: Process) -> Sequence[str]:
    """Return the command; that of a launcher, which is a Python script itself, as `python /path/torchrun ...`."""
    root = str(IMAGE) if namespaces(process.host) else ""
    program = which(root, process.command[0], process.environment["PATH"])
    if program is None or os.path.basename(program) not in FORKING:
        return process.command
    first = Path(inside(root, program)).read_bytes().partition(b"\n")[0].decode(errors="replace")
    return [first[2:].strip(), program, *process.command[1:]] if first.startswith("#!") else process.command


def shared_imports(command: Sequence[str]) -> list[str]:
    """Return the large modules that a script imports, if the command is that of a Python script.

    For a launcher these are its own, and those of the scripts that it is given.
    """
    if len(command) < 2 or not re.fullmatch(r"python[\d.]*", os.path.basename(command[0])):
        return []
    own = launches(command)
    scripts = [word for word in command[2:] if word.endswith(".py")] if own else command[1:2]
    try:
        tree = ast.parse(b"\n".join(_source(script) for script in scripts))
    except (OSError, SyntaxError, ValueError):  # an option, or something that Python itself will explain
        return [*own]
    imported = [alias.name for node in ast.walk(tree) if isinstance(node, ast.Import) for alias in node.names]
    imported += [node.module for node in ast.walk(tree) if isinstance(node, ast.ImportFrom) and node.module]
    return [*own, *(name for name in LARGE if name in {each.partition(".")[0] for each in imported})]


def _source(script: str) -> bytes:
    """Return the source code of a script, which may lie in the image."""
    return Path(script if os.path.exists(script) else inside(str(IMAGE), script)).read_bytes()


def launches(command: Sequence[str]) -> Sequence[str]:
    """Return the modules of a launcher; none if the command, as `as_script` gives it, is not that of one."""
    return FORKING.get(os.path.basename(command[1]), ()) if len(command) > 1 else ()


def _start_one(process: Process) -> Started:
    (output, out), (errors, err) = os.pipe(), os.pipe()
    numbers, *_ = entrances(process.host)
    with forking_apart(numbers) if numbers else nullcontext():
        child = subprocess.Popen(
            process.command, env=_environment(process), start_new_session=True,
            preexec_fn=settling(process),  # noqa: PLW1509 there are no other threads
            stdin=subprocess.DEVNULL, stdout=out, stderr=err,
        )  # fmt: skip
    os.close(out)
    os.close(err)
    child.returncode = 0  # whoever follows the process waits for it
    return Started(process.name, child.pid, output, errors)


def _start_warm(processes: Sequence[Process], modules: list[str]) -> list[Started]:
    """Let the user's interpreter import the modules, and fork a process for each host; none if it cannot do that."""
    pipes = [(os.pipe(), os.pipe()) for _ in processes]
    writing = [end for pair in pipes for _, end in pair]
    listed = [
        {
            "host": process.host, "namespaces": entrances(process.host), "command": as_script(process)[1:],
            "environment": _environment(process), "output": [out, err], "close": writing,
            "priority": own_clock() * PRIORITY, "memory": process.memory,
        }
        for process, ((_, out), (_, err)) in zip(processes, pipes, strict=True)
    ]  # fmt: skip
    order = folder("start") / "order.json"
    command = as_script(processes[0])
    order.write_text(json.dumps({"modules": modules, "launcher": bool(launches(command)), "processes": listed}))
    first = next((process for process in processes if process.pace is not None), processes[0])
    warm = subprocess.run(
        [command[0], str(HOOKS / "warm_start.py"), str(order)], env=_environment(first), pass_fds=writing,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False,
        preexec_fn=visiting(first.host),
    )  # fmt: skip
    for end in writing:
        os.close(end)
    if warm.returncode:
        return []
    pids = json.loads(warm.stdout.rpartition(b"\n")[2])  # a module may print something
    return [
        Started(process.name, pid, output, errors)
        for process, pid, ((output, _), (errors, _)) in zip(processes, pids, pipes, strict=True)
    ]


def _environment(process: Process) -> dict[str, str]:
    environment = process.environment | own_variables(process.host, process.environment["PATH"])
    if process.pace is None:
        return environment
    now = time.monotonic()
    slow = [(now + begin, factor) for begin, factor in process.pace.slow]
    pace = {"steps": process.pace.steps, "slow": slow, "spans": str(folder(SPANS) / process.host)}
    file = folder("pace") / process.host
    file.write_text(json.dumps(pace))
    path = [str(HOOKS), *filter(None, [environment.get("PYTHONPATH")])]
    return environment | {"TESTBED_PACE": str(file), "PYTHONPATH": ":".join(path)}


def training_steps() -> Iterator[tuple[str, float, float]]:
    """Yield the host of each of PyTorch's training steps so far, and when it began and ended."""
    for file in sorted(folder(SPANS).iterdir()):
        for line in file.read_text().splitlines():
            begin, end = line.split()
            yield file.name, float(begin), float(end)
