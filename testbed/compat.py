"""Import support for renamed modules, functions, classes and constants.

`compat.json` maps each old name to its replacement, as `package.module` or `package.module:attribute`. An old name
resolves to the same object as the new one and emits a `DeprecationWarning`. The table is loaded lazily.
"""

from __future__ import annotations

import json
import sys
import warnings
from collections.abc import Sequence
from functools import cache, partial
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import ModuleType
from typing import Any

_PREFIXES = ("testbed.", "algorithms.")


@cache
def load_renames() -> dict[str, str]:
    """Return the mapping from old to new names."""
    return dict(json.loads(Path(__file__).with_suffix(".json").read_bytes()))


def _resolve(old_name: str) -> Any:
    new_name = load_renames()[old_name]
    warnings.warn(f"{old_name} is deprecated; use {new_name}".replace(":", "."), DeprecationWarning, stacklevel=3)
    module, _, attribute = new_name.partition(":")
    return getattr(import_module(module), attribute) if attribute else import_module(module)


def _get_renamed_attribute(module: str, name: str) -> Any:
    if not name.startswith("_"):
        for old_name in (f"{module}:{name}", f"{module}.{name}"):
            if old_name in load_renames():
                return _resolve(old_name)
    raise AttributeError(f"module {module!r} has no attribute {name!r}")


def _add_fallback(module: ModuleType) -> ModuleType:
    vars(module).setdefault("__getattr__", partial(_get_renamed_attribute, module.__name__))
    return module


class _FallbackLoader(SourceFileLoader):
    """Source loader that gives each module a `__getattr__` for its renamed attributes (PEP 562)."""

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _add_fallback(ModuleType(spec.name))


class _RenameFinder(MetaPathFinder, Loader):
    """Import hook that redirects old module names."""

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        if not fullname.startswith(_PREFIXES):
            return None
        parent = fullname.rpartition(".")[0]
        spec = PathFinder.find_spec(fullname, path)
        # Loading a source file under an aliased package would create a second copy of the module.
        if (
            spec
            and type(spec.loader) is SourceFileLoader
            and getattr(sys.modules.get(parent), "__name__", "") == parent
        ):
            spec.loader = _FallbackLoader(fullname, spec.loader.path)
            return spec
        return ModuleSpec(fullname, self) if fullname in load_renames() else None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = _resolve(module.__name__)


def install() -> None:
    """Install the import hook."""
    sys.meta_path.insert(0, _RenameFinder())
    for name, module in list(sys.modules.items()):
        if module and name.startswith(_PREFIXES):
            _add_fallback(module)
