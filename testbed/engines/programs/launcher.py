"""Guest-side launching of one process per host.

Importing PyTorch takes about ten seconds in a guest, mostly in file lookups, so Python programs are forked from a
process that has preloaded their large modules.
"""

import ast
import json
import os
import re
import subprocess
from collections.abc import Sequence
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

from testbed.engines.images.symlinks import resolve_in_root, which
from testbed.engines.mininet.namespaces import use_pid_namespace
from testbed.engines.programs import host_setup
from testbed.engines.programs.charging import add_hook_env
from testbed.engines.programs.host_setup import (
    HOOKS_DIR,
    build_host_env,
    configure_accelerate,
    ensure_dir,
    get_host_namespaces,
    make_preexec_fn,
)
from testbed.engines.programs.launch_env import Process
from testbed.engines.virtual.containers import IMAGE_DIR, get_namespaces, make_chroot_fn

LARGE_MODULES = ("numpy", "pandas", "scipy", "sklearn", "torch", "torchvision", "transformers")
"""Modules that are slow to import and do not read the rank or host name at import time."""
IMPORT_SETTINGS = re.compile(r"environ(\[.*\] = |\.(setdefault|update)\()|putenv\(|load_dotenv\(|sys\.path\.insert\(")
"""Code that may change how later imports behave."""
LAUNCHER_MODULES = {
    "torchrun": ("torch", "torch.distributed.run"),
    "flower-superlink": ("numpy", "flwr.superlink.cli"),
    "flower-supernode": ("numpy", "flwr.supernode.cli"),
}
"""Launchers whose Python subprocesses can be forked, with the modules to preload for them."""


class ChildProcess(NamedTuple):
    """A running process and the read ends of its output pipes."""

    name: str
    pid: int
    stdout_fd: int
    stderr_fd: int


def start_processes(processes: Sequence[Process], preload: bool = True) -> list[ChildProcess]:
    """Start each process on its host, such that they are scheduled in the given order.

    If `preload` is set, this may block while it imports modules.
    """
    for process in processes:
        configure_accelerate(process.host, process.environment)
    processes = [replace(process, command=adapt_command(process)) for process in processes]
    command = resolve_command(processes[0])
    modules = []
    if preload and (len(processes) > 1 or get_launcher_modules(command)):
        modules = find_preloads(command)
    reverse = processes[::-1]  # lowering a SCHED_FIFO priority moves a task to the front of its new queue
    children = _start_warm(reverse, modules) if modules else []
    if not children:  # nothing to preload, or preloading failed
        children = [_spawn(process) for process in reverse]
    return children[::-1]


def adapt_command(process: Process) -> tuple[str, ...]:
    """Return the command, with `--cpu` added to an `accelerate launch` that will not read the host's configuration."""
    program, *arguments = process.command
    env = process.environment
    if os.path.basename(program) != "accelerate" or arguments[:1] != ["launch"] or env["ACCELERATE_USE_CPU"] != "true":
        return process.command
    if not {"HOME", "HF_HOME", "XDG_CACHE_HOME"} & set(env):
        return process.command
    return (program, "launch", "--cpu", "--main_process_ip", env["MASTER_ADDR"], *arguments[1:])


def resolve_command(process: Process) -> Sequence[str]:
    """Return the command, with a known launcher rewritten as `python /path/to/launcher ...`."""
    root = str(IMAGE_DIR) if get_namespaces(process.host) else ""
    program = which(root, process.command[0], process.environment["PATH"])
    if program is None or os.path.basename(program) not in LAUNCHER_MODULES:
        return process.command
    shebang = Path(resolve_in_root(root, program)).read_bytes().partition(b"\n")[0].decode(errors="replace")
    return [shebang[2:].strip(), program, *process.command[1:]] if shebang.startswith("#!") else process.command


def find_preloads(command: Sequence[str]) -> list[str]:
    """Return the large modules imported by a Python command, including any scripts passed to a launcher."""
    if len(command) < 2 or not re.fullmatch(r"python[\d.]*", os.path.basename(command[0])):
        return []
    preloads = get_launcher_modules(command)
    scripts = [arg for arg in command[2:] if arg.endswith(".py")] if preloads else command[1:2]
    try:
        tree = ast.parse(b"\n".join(_read_source(script) for script in scripts))
    except OSError, SyntaxError, ValueError:  # an option, or an error that Python will report
        return [*preloads]
    if _configures_imports(tree):
        return []
    imported = _list_imports(tree)
    script_dirs = [Path(script).parent for script in scripts]
    if any((directory / name).with_suffix(".py").exists() for directory in script_dirs for name in LARGE_MODULES):
        return []  # a local module shadows the installed one
    return [*preloads, *(name for name in LARGE_MODULES if name in imported)]


def _list_imports(tree: ast.AST) -> set[str]:
    """Return the top-level packages that the code imports."""
    imports = [alias.name for node in ast.walk(tree) if isinstance(node, ast.Import) for alias in node.names]
    imports += [node.module for node in ast.walk(tree) if isinstance(node, ast.ImportFrom) and node.module]
    return {module.partition(".")[0] for module in imports}


def _configures_imports(tree: ast.Module) -> bool:
    """Return whether a script changes its environment or module search path before it imports a large module."""
    changed = False
    for statement in tree.body:
        if not isinstance(statement, (ast.FunctionDef, ast.ClassDef)):
            changed = changed or bool(IMPORT_SETTINGS.search(ast.unparse(statement)))
        if changed and _list_imports(statement) & set(LARGE_MODULES):
            return True
    return False


def _read_source(script: str) -> bytes:
    """Read a script from the working directory or the image."""
    return Path(script if os.path.exists(script) else resolve_in_root(str(IMAGE_DIR), script)).read_bytes()


def get_launcher_modules(command: Sequence[str]) -> Sequence[str]:
    """Return the modules to preload if a resolved command runs a known launcher."""
    return LAUNCHER_MODULES.get(os.path.basename(command[1]), ()) if len(command) > 1 else ()


def _spawn(process: Process) -> ChildProcess:
    (stdout_fd, out), (stderr_fd, err) = os.pipe(), os.pipe()
    pid_namespace, *_ = get_host_namespaces(process.host)
    with use_pid_namespace(pid_namespace) if pid_namespace else nullcontext():
        child = subprocess.Popen(
            process.command, env=_build_env(process), start_new_session=True,
            preexec_fn=make_preexec_fn(process),  # noqa: PLW1509 there are no other threads
            stdin=subprocess.DEVNULL, stdout=out, stderr=err,
        )  # fmt: skip
    os.close(out)
    os.close(err)
    child.returncode = 0  # the session reaps the process, not Popen
    return ChildProcess(process.name, child.pid, stdout_fd, stderr_fd)


def _start_warm(processes: Sequence[Process], modules: list[str]) -> list[ChildProcess]:
    """Preload modules in the user's interpreter and fork one process per host. Return an empty list on failure."""
    pipes = [(os.pipe(), os.pipe()) for _ in processes]
    write_fds = [fd for pair in pipes for _, fd in pair]
    priority = host_setup.PRIORITY if host_setup.is_virtual_time() else 0
    entries = [
        {
            "host": process.host, "namespaces": get_host_namespaces(process.host), "memory": process.memory,
            "command": resolve_command(process)[1:], "environment": _build_env(process), "output": [out, err],
            "close": write_fds, "priority": priority,
        }
        for process, ((_, out), (_, err)) in zip(processes, pipes, strict=True)
    ]  # fmt: skip
    config_path = ensure_dir("start") / "launch.json"
    command = resolve_command(processes[0])
    is_launcher = bool(get_launcher_modules(command))
    config_path.write_text(json.dumps({"modules": modules, "launcher": is_launcher, "processes": entries}))
    first = processes[0]
    env = _build_env(first)
    result = subprocess.run(
        [command[0], str(HOOKS_DIR / "warm_start.py"), str(config_path)], env=env, pass_fds=write_fds,
        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, check=False,
        preexec_fn=make_chroot_fn(first.host),
    )  # fmt: skip
    for fd in write_fds:
        os.close(fd)
    if result.returncode:
        return []
    pids = json.loads(result.stdout.rpartition(b"\n")[2])  # a module may print something
    return [
        ChildProcess(process.name, pid, stdout_fd, stderr_fd)
        for process, pid, ((stdout_fd, _), (stderr_fd, _)) in zip(processes, pids, pipes, strict=True)
    ]


def _build_env(process: Process) -> dict[str, str]:
    env = process.environment
    return add_hook_env(env | build_host_env(process.host, env["PATH"], env))
