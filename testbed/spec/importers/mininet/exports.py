"""The files that a Mininet script wrote, packed for its controller."""

import base64
import hashlib
import os
from pathlib import Path

from testbed.network.controller import Controller, Exports
from testbed.spec.importers.mininet.topo import Topo
from testbed.usercode.ast_digest import hash_file

MAX_EXPORT_SIZE = 10_000_000
"""Maximum size in bytes of an exported file, which every run holds in memory."""


def pack_exports(topo: Topo, controller: Controller) -> Exports | None:
    """Return the files that a script wrote, or None if the controller is not the user's own."""
    if not controller.files:
        return None
    home = Path(controller.files[0]).parent.resolve()
    origin = topo.path.resolve().parent
    roots = ((home / controller.project).resolve(), origin)
    files = []
    for path, content in sorted(topo.written.items()):
        if len(content) <= MAX_EXPORT_SIZE:
            moves_with_project = any(map(Path(path).is_relative_to, roots))
            name = os.path.relpath(path, home) if moves_with_project else path
            files.append((name, base64.b64encode(content).decode()))
    inputs = sorted(hash_file(Path(path)) for path in topo.inputs if _is_input(path))
    return Exports(os.path.relpath(origin, home), _hash(files), _hash((inputs, topo.arguments)), tuple(files))


def _is_input(path: str) -> bool:
    if path.startswith(("/proc/", "/sys/")) or path.endswith(".pyc"):
        return False
    return os.path.isfile(path) and os.access(path, os.R_OK)


def _hash(value: object) -> str:
    return hashlib.sha256(repr(value).encode()).hexdigest()[:16]
