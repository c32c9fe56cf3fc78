"""Stock Mininet, imported with workarounds for current versions of Python.

Mininet imports distutils only to compare two version numbers of Open vSwitch. Python 3.12 no longer has it, and
setuptools' replacement is slow to import. Mininet also raises resource limits at startup, which makes every program
it spawns close about 16,000 file descriptors.
"""

from __future__ import annotations

import os
import string
import sys
import types


class _Version(tuple[int, ...]):
    """A dotted version number that compares numerically."""

    def __new__(cls, text: str) -> _Version:
        return super().__new__(cls, (int(part) for part in text.split(".")))


def _import_mininet() -> None:
    if "mininet.node" in sys.modules:
        return
    names = ("distutils", "distutils.version")
    saved_modules = {name: sys.modules.get(name) for name in names}
    package, version = (types.ModuleType(name) for name in names)
    version.StrictVersion = _Version  # type: ignore[attr-defined]
    package.version = version  # type: ignore[attr-defined]
    sys.modules.update(zip(names, (package, version), strict=True))
    try:
        import mininet.node  # noqa: F401
    finally:
        for name, module in saved_modules.items():
            if module is None:
                del sys.modules[name]
            else:
                sys.modules[name] = module


_import_mininet()

import mininet.net  # noqa: E402
from mininet.cli import CLI  # noqa: E402
from mininet.link import Intf, Link  # noqa: E402
from mininet.net import Mininet  # noqa: E402
from mininet.node import Node  # noqa: E402

mininet.net.fixLimits = lambda: None
mininet.net.numCores = os.cpu_count  # the original runs grep, which the host may lack
# The CLI recognises a node name at the start of a command only if it consists of these characters.
CLI.identchars = string.ascii_letters + string.digits + "_-."

__all__ = ["CLI", "Intf", "Link", "Mininet", "Node"]
