"""Programs of the user's own, with the hosts and variables that they are given, checked before anything starts."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from testbed.engines.programs.image import is_in, require_place, require_program
from testbed.engines.programs.launch_env import INHERITED, LAUNCHERS, Process, Program, processes
from testbed.errors import UserError
from testbed.images.image import Image, unpacked
from testbed.network.model import Network
from testbed.spec.run import OwnProgram, RunSpec


def prepare(
    programs: Sequence[OwnProgram], run: RunSpec, folder: str, asked: Iterable[str] = (), file: str = ""
) -> list[Program]:
    """Return the programs with all that their processes are given.

    They run in `folder`. `asked` are further variables to pass on, as NAME or NAME=VALUE. UserError if something does
    not exist; it names the `file` with the programs, if there is one.
    """
    image = None if run.container is None else unpacked(run.container.image)
    shell = _variables(asked, image)
    if image is not None:
        require_place(image, shell["PATH"], folder)
    prepared: list[Program] = []
    taken: set[str] = set()
    for number, program in enumerate(programs):
        words = program.words
        try:
            if image is None or is_in(folder, words[0]):
                _require(words[0], shell["PATH"], folder)
            else:
                require_program(image, shell["PATH"], words[0])
            hosts = _hosts(program.on, run.network)
            if not program.on and os.path.basename(words[0]) in LAUNCHERS:
                hosts = hosts[:1]
        except UserError as error:
            raise UserError(f"{file}: programs[{number}]: {error}" if file else str(error)) from None
        found = processes(words, hosts, run, shell)
        if len(programs) > 1:
            found = tuple(_named(process, taken) for process in found)
        prepared.append(Program(found, program.after, program.service))
    return prepared


def _named(process: Process, taken: set[str]) -> Process:
    """Name a process after its host and program, and number what would have the same name."""
    name = plain = f"{process.host} {os.path.basename(process.command[0])}"
    number = 1
    while name in taken:
        number += 1
        name = f"{plain} {number}"
    taken.add(name)
    return replace(process, name=name)


def _hosts(named: Sequence[str], network: Network) -> Sequence[str]:
    from testbed.spec.parsing.diagnostics import unknown

    for name in named:
        if name not in network.hosts:
            raise UserError(unknown(name, "a host of this network", network.hosts))
    if len(set(named)) < len(named):
        raise UserError(f"{', '.join(named)}: a host is named twice; one process runs on each")
    return named or network.workers


def _variables(asked: Iterable[str], image: Image | None) -> Mapping[str, str]:
    if image is None:
        found = {name: os.environ[name] for name in INHERITED if name in os.environ}
    else:
        found = {"HOME": "/root", **image.environment}
    found.setdefault("PATH", os.defpath)
    for written in asked:
        name, assigned, value = written.partition("=")
        if not name or (not assigned and name not in os.environ):
            raise UserError(f"--env {written}: this shell has no such variable; write NAME=VALUE to set one")
        found[name] = value if assigned else os.environ[name]
    return found


def _require(program: str, path: str, folder: str) -> None:
    """Raise UserError if the program is not there or cannot be executed."""
    file = os.path.join(folder, program)
    if shutil.which(file if "/" in program else program, path=path):
        return
    if os.path.isfile(file):
        remedy = f"write: python {program}" if program.endswith(".py") else f"make it so: chmod +x {program}"
        raise UserError(f"{program} is not executable; {remedy}")
    remedy = "write it without quotes" if " " in program else "give its path, or install it"
    raise UserError(f"there is no program {program or 'with an empty name'}; {remedy}")
