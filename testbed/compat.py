"""Backward compatibility for renamed modules, attributes and keyword arguments.

An old name resolves to the same object as the new one and emits a `DeprecationWarning`. `compat.json` has four parts:

* `names` maps an old `package.module` or `package.module:attribute` to the new one.
* `members` maps old to new member names, by module and class. A new name `module:function` computes the member.
* `keywords` maps old to new parameter names, by module and function.
* `signatures` gives the `wrapper` that serves old calls of a function whose parameters changed, by module and function.
  A call is old if it does not fit the current parameters, or if it has an argument of one of the listed `types`.

Wrappers are in `testbed.deprecated`. An old name whose replacement takes other arguments maps to one in `names`.

The import hooks also provide `algorithms.NAME`, which the wheel bundles inside this package.
"""

from __future__ import annotations

import json
import sys
import warnings
from collections.abc import Callable, Sequence
from functools import cache, partial, wraps
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import FrameType, ModuleType
from typing import Any

BUILTIN_PACKAGE = "_builtin_algorithms"
"""Name under which the built-in algorithms can be imported even if a user's package is named `algorithms`."""
_PREFIXES = ("testbed.", "algorithms.", f"{BUILTIN_PACKAGE}.")
_USER_IMPORT_HOOK = "testbed.usercode.isolation"
_WRAPPERS = "testbed.deprecated."


@cache
def load_renames() -> dict[str, dict[str, Any]]:
    """Return the contents of `compat.json`."""
    return dict(json.loads(Path(__file__).with_suffix(".json").read_bytes()))


def _warn(old_name: str, new_name: str, stacklevel: int = 3) -> None:
    message = f"{old_name} is deprecated"
    if not new_name.startswith(_WRAPPERS):
        message += f"; use {new_name}"
    if _find_caller_module(stacklevel) == _USER_IMPORT_HOOK:
        stacklevel += 1
    warnings.warn(message.replace(":", "."), DeprecationWarning, stacklevel)


def _find_caller_module(stacklevel: int) -> str:
    """Return the module that a warning by the calling function would point to. Warnings skip importlib's frames."""
    frame: FrameType | None = sys._getframe()
    while frame and stacklevel:
        frame = frame.f_back
        if frame and not frame.f_code.co_filename.startswith("<frozen importlib"):
            stacklevel -= 1
    return str(frame.f_globals.get("__name__")) if frame else ""


def _resolve(old_name: str) -> Any:
    new_name = load_renames()["names"][old_name]
    _warn(old_name, new_name, stacklevel=4)
    module, _, attribute = new_name.partition(":")
    return getattr(import_module(module), attribute) if attribute else import_module(module)


def _get_renamed_attribute(module: str, name: str) -> Any:
    if not name.startswith("_"):
        for old_name in (f"{module}:{name}", f"{module}.{name}"):
            if old_name in load_renames()["names"]:
                return _resolve(old_name)
    raise AttributeError(f"module {module!r} has no attribute {name!r}")


def _add_fallback(module: ModuleType) -> ModuleType:
    vars(module).setdefault("__getattr__", partial(_get_renamed_attribute, module.__name__))
    return module


class _MemberAlias:
    """Descriptor that forwards reads of an old member name."""

    def __init__(self, old_name: str, new_name: str) -> None:
        self._old_name, self._new_name = old_name, new_name

    def __get__(self, instance: object, owner: type) -> Any:
        module, _, name = self._new_name.rpartition(":")
        if not module:
            value = getattr(owner if instance is None else instance, name)
        elif instance is None:
            value = self
        else:
            value = getattr(import_module(module), name)(instance)
        _warn(f"{owner.__name__}.{self._old_name}", self._new_name)
        return value


def _accept_old_keywords(function: Callable[..., Any], renames: dict[str, str]) -> Callable[..., Any]:
    @wraps(function)
    def wrapper(*args: Any, **kwargs: Any) -> Any:
        for name in kwargs.keys() & renames:
            _warn(f"argument {name} of {function.__qualname__}", renames[name])
            kwargs[renames[name]] = kwargs.pop(name)
        return function(*args, **kwargs)

    return wrapper


def _accept_old_calls(function: Callable[..., Any], wrapper: str, types: Sequence[str] = ()) -> Callable[..., Any]:
    from inspect import signature  # slow imports, which guests do not need
    from pkgutil import resolve_name

    def is_old_call(args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
        try:
            signature(function).bind(*args, **kwargs)
        except TypeError:
            return True
        return any(type(value).__name__ in types for value in (*args, *kwargs.values()))

    @wraps(function)
    def dispatch(*args: Any, **kwargs: Any) -> Any:
        if not is_old_call(args, kwargs):
            return function(*args, **kwargs)
        _warn(f"this form of {function.__name__}", f"the parameters ({', '.join(signature(function).parameters)})")
        return resolve_name(wrapper)(*args, **kwargs)

    return dispatch


class CompatLoader(SourceFileLoader):
    """Source loader that adds the old names to a module, using `__getattr__` (PEP 562) for top-level ones."""

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _add_fallback(ModuleType(spec.name))

    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        for class_name, renames in load_renames()["members"].get(self.name, {}).items():
            for old_name, new_name in renames.items():
                setattr(getattr(module, class_name), old_name, _MemberAlias(old_name, new_name))
        for name, entry in load_renames()["signatures"].get(self.name, {}).items():
            setattr(module, name, _accept_old_calls(getattr(module, name), **entry))
        for qualname, renames in load_renames()["keywords"].get(self.name, {}).items():
            class_name, _, name = qualname.rpartition(".")
            owner = getattr(module, class_name) if class_name else module
            setattr(owner, name, _accept_old_keywords(getattr(owner, name), renames))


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
            spec.loader = CompatLoader(fullname, spec.loader.path)
            return spec
        return ModuleSpec(fullname, self) if fullname in load_renames()["names"] else None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = _resolve(module.__name__)


class _BuiltinFinder(MetaPathFinder):
    """Import hook of last resort for the built-in algorithms, so that a user's package and modules take precedence."""

    def __init__(self, directory: Path) -> None:
        self._path = [str(directory)]

    def find_spec(self, fullname: str, path: object, target: object = None) -> ModuleSpec | None:
        if fullname.rpartition(".")[0] in ("algorithms", BUILTIN_PACKAGE):
            return _RenameFinder().find_spec(fullname, self._path)
        return ModuleSpec(fullname, None, is_package=True) if fullname in ("algorithms", BUILTIN_PACKAGE) else None


def install(algorithms: Path) -> None:
    """Install the import hooks. `algorithms` is the directory of the built-in algorithms."""
    sys.meta_path[:] = [_RenameFinder(), *sys.meta_path, _BuiltinFinder(algorithms)]
    for name, module in list(sys.modules.items()):
        if module and name.startswith(_PREFIXES):
            _add_fallback(module)
