"""Validation of user programs, and resolution of their hosts and environment."""

import os
import shutil
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from testbed.engines.images.image import Image, prepare_image
from testbed.engines.programs.extension_cache import get_extension_dir
from testbed.engines.programs.image import is_local_program, require_program, validate_workdir
from testbed.engines.programs.launch_env import (
    CHARGE_COMMAND,
    CUDA_ENV,
    INHERITED_VARS,
    MPI_LAUNCHERS,
    TIMING_ENV,
    Process,
    Program,
    build_processes,
)
from testbed.errors import UserError
from testbed.network.model import Network
from testbed.spec.run import ProgramSpec, RunSpec
from testbed.usercode.credentials import MASK, is_digest
lazy from testbed.spec.parsing.diagnostics import format_unknown


def prepare_programs(
    programs: Sequence[ProgramSpec], run: RunSpec, cwd: str, extra_env: Iterable[str] = (), file: str = ""
) -> list[Program]:
    """Validate programs and expand each into its processes.

    Args:
        programs: Programs in start order.
        run: The run that provides the network and the container image.
        cwd: Working directory of the programs.
        extra_env: Additional variables, as NAME or NAME=VALUE. They override those of a program.
        file: Source of the programs, for error messages.

    Raises:
        UserError: If an executable, host or variable does not exist.
    """
    image = None if run.container is None else prepare_image(run.container.image)
    extra_env = tuple(extra_env)
    common_env = _build_env(extra_env, image)
    if image is not None:
        validate_workdir(image, common_env["PATH"], cwd)
    result: list[Program] = []
    used_names: set[str] = set()
    for index, program in enumerate(programs):
        try:
            env = _build_program_env(program, extra_env, image)
            if program.timing_only and run.engine == "live":
                raise UserError("timing_only needs virtual time; use --engine virtual")
            processes = build_processes(program.command, _resolve_hosts(program.on, run.network), run, env)
            for name in dict.fromkeys(process.command[0] for process in processes):
                if name == CHARGE_COMMAND:
                    pass  # installed when the hosts start
                elif image is None or is_local_program(cwd, name):
                    _require_executable(name, env["PATH"], cwd)
                else:
                    require_program(image, env["PATH"], name)
        except UserError as error:
            raise UserError(f"{file}: programs[{index}]: {error}" if file else str(error)) from None
        if not program.on and any(os.path.basename(word) in MPI_LAUNCHERS for word in program.argv):
            processes = processes[:1]
        if len(programs) > 1:
            processes = tuple(_assign_name(process, used_names) for process in processes)
        result.append(Program(processes, program.after, program.service))
    return result


def _assign_name(process: Process, used_names: set[str]) -> Process:
    """Name a process after its host and executable, adding a number to duplicates."""
    name = base = f"{process.host} {os.path.basename(process.command[0])}"
    suffix = 1
    while name in used_names:
        suffix += 1
        name = f"{base} {suffix}"
    used_names.add(name)
    return replace(process, name=name)


def _resolve_hosts(names: Sequence[str], network: Network) -> Sequence[str]:
    names = [network.resolve_name(name) for name in names]
    for name in names:
        if name not in network.hosts:
            raise UserError(format_unknown(name, "a host of this network", network.hosts))
    if len(set(names)) < len(names):
        raise UserError(f"{', '.join(names)}: duplicate host; list each host once")
    return names or network.workers


def _build_program_env(program: ProgramSpec, extra_env: Sequence[str], image: Image | None) -> Mapping[str, str]:
    overridden = {entry.partition("=")[0] for entry in extra_env}
    entries = [entry for entry in program.env if entry not in overridden]
    for entry in entries:
        name, has_value, value = entry.partition("=")
        if not has_value and name not in os.environ:
            raise UserError(f"env: {name} is passed by name, but is not set; run: export {name}=VALUE")
        if value == MASK or is_digest(value):  # copied from results
            raise UserError(f"env: the value of {name} was not stored; replace {value} with it")
    env = dict(_build_env((*entries, *extra_env), image))
    if program.cuda_as_cpu:
        env |= CUDA_ENV
    if program.timing_only:
        env |= TIMING_ENV
    return env


def _build_env(extra_env: Iterable[str], image: Image | None) -> Mapping[str, str]:
    if image is None:
        env = {name: os.environ[name] for name in INHERITED_VARS if name in os.environ}
        env["TORCH_EXTENSIONS_DIR"] = str(get_extension_dir())  # HOME is private and discarded
    else:
        env = {"HOME": "/root", **image.environment}
    env.setdefault("PATH", os.defpath)
    for entry in extra_env:
        name, separator, value = entry.partition("=")
        if not name or (not separator and name not in os.environ):
            raise UserError(f"--env {entry}: variable is not set; use NAME=VALUE")
        env[name] = value if separator else os.environ[name]
    return env


def _require_executable(program: str, path: str, cwd: str) -> None:
    """Raise UserError if the program is missing or not executable."""
    file = os.path.join(cwd, program)
    if shutil.which(file if "/" in program else program, path=path):
        return
    if os.path.isfile(file):
        hint = f"use: python {program}" if program.endswith(".py") else f"run: chmod +x {program}"
        raise UserError(f"{program} is not executable; {hint}")
    hint = "remove the quotes, or put sh -c before them" if " " in program else "give its path, or install it"
    raise UserError(f"{program or '(empty name)'}: command not found; {hint}")
