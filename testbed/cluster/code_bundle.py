"""The user's own code that a run needs, packed for other machines.

There each lot has a folder that stays the same from run to run, so that caches made from it (arrays of a data set,
sizes of a model) are reused, and rebuilt only if the code has changed.
"""

from __future__ import annotations

import hashlib
import os
import platform
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypeAlias

from testbed.atomic_write import write_whole
from testbed.paths import cache_folder
from testbed.record.provenance.user_code import code_of_function, with_imports
from testbed.spec.run import RunSpec
from testbed.spec.user_code import FILES, is_user_code

Files: TypeAlias = Mapping[str, bytes]
"""Contents of files by their paths, relative to the folder from which Python imports them."""


@dataclass(frozen=True)
class Lot:
    """A file that a run names, with the neighbouring files that it imports."""

    name: str
    """As given in the run: a path, `path:function` or `module:function`."""
    path: str
    """The path in the name; empty for a module."""
    files: Files
    place: str
    """The name of its folder on other machines, unique among files of all machines."""


def pack(run: RunSpec) -> list[Lot]:
    """Pack all code of the user's own that the run needs."""
    load, algorithm = run.workload, run.algorithm.file
    names = {algorithm: algorithm} if algorithm else {}
    for name in (load.data, load.model):
        if is_user_code(name):
            where = name.rpartition(":")[0]
            names[name] = where if where.endswith(FILES) else ""
    return [
        Lot(name, path, with_imports(Path(path)) if path else code_of_function(name), _place(name))
        for name, path in names.items()
    ]


def unpack(run: RunSpec, lots: Sequence[Lot]) -> RunSpec:
    """Write the lots to this machine, and return the run with its files' names here."""
    here = {lot.name: _unpacked(lot) for lot in lots}
    load = run.workload
    load = replace(load, data=here.get(load.data, load.data), model=here.get(load.model, load.model))
    return replace(run, workload=load, algorithm=replace(run.algorithm, file=here.get(run.algorithm.file, "")))


def _place(name: str) -> str:
    return hashlib.sha256(f"{platform.node()}:{name}".encode()).hexdigest()[:16]


def _unpacked(lot: Lot) -> str:
    """Write the lot's files, and return its name on this machine."""
    folder = cache_folder() / "travelled" / lot.place
    for name, text in lot.files.items():
        file = folder / name
        if not file.exists() or file.read_bytes() != text:
            write_whole(file, text)
    if lot.path:
        return str(folder / Path(lot.path).name) + lot.name.removeprefix(lot.path)
    sys.path.append(str(folder))  # for this process, and for those that it starts
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (os.environ.get("PYTHONPATH"), str(folder))))
    return lot.name
