"""Import of stock Mininet on current versions of Python.

Mininet imports distutils only to compare two version numbers of Open vSwitch. Python no longer has it, and
setuptools' replacement is slow to import.
"""

import sys
import types


class _Version(tuple[int, ...]):
    """A dotted version number that compares numerically."""

    def __new__(cls, text: str) -> _Version:
        return super().__new__(cls, (int(part) for part in text.split(".")))


def import_mininet() -> None:
    """Import `mininet.node`, after which the other modules of Mininet can be imported as usual."""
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
