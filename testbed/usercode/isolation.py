"""Imports of user code, isolated so that `v1/idea.py` and `v2/idea.py` can each have a `config.py`.

Every referenced file has a `Scope`, which resolves top-level names from its own directory. Before an import in user
code proceeds, the scope puts its version of the package into `sys.modules`. Modules therefore keep their names, which
pickle and dataclasses rely on. Scopes that resolve a package and its imports to the same files share one copy.

User modules are compiled from source, because bytecode misses an edit of equal size within the same second.

Two versions cannot be kept apart if both call a shared function that executes `import config` during training.
"""

import builtins
import importlib
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from copy import copy
from dataclasses import dataclass, field
from functools import cache, partial, wraps
from importlib.abc import MetaPathFinder
from importlib.machinery import ExtensionFileLoader, ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import resolve_name
from pathlib import Path
from types import CodeType, FrameType, ModuleType
from typing import Any

from testbed.usercode.errors import UserCodeError
from testbed.usercode.inputs.variables import watch_variables
from testbed.usercode.loaded_code import note_code
from testbed.usercode.observation import note_import, note_search_path, note_source
from testbed.usercode.search import find_user_package, is_known_library, is_library_path, list_locations

_OWNER = "__testbed_owner__"
"""Key in the builtins of a user module for the scope or package that it belongs to."""


@dataclass(eq=False)
class _Package:
    """One loaded copy of a top-level module or package."""

    spec: ModuleSpec
    locations: list[str]
    scopes: list[Scope] = field(default_factory=list)
    imports: set[_Package] = field(default_factory=set)
    modules: dict[str, ModuleType] = field(default_factory=dict)
    """Its entries of `sys.modules`, kept here while another package has the name."""
    changes_path: bool = False
    """Whether importing it changes `sys.path`, which each scope must then do for itself."""


_active_scope: ContextVar[Scope | None] = ContextVar("active_scope", default=None)
_packages: dict[str, list[_Package]] = {}
_installed: dict[str, _Package] = {}
"""The package that currently has each name in `sys.modules`."""
_displaced: dict[str, dict[str, ModuleType]] = {}
"""Modules that the calling script or notebook imported itself. They may be out of date, so they are not used."""
_workload_modules: dict[tuple[str, bytes], ModuleType] = {}
"""The module of each file that a workload names, by its real path and text. An import of that file gives it too."""
_imported_modules: dict[tuple[str, bytes], ModuleType] = {}
"""The module that the latest import of each file gave."""


class Scope:
    """The search path of one referenced file or module, and the packages that it has imported."""

    def __init__(self, file: Path | None, directories: Sequence[str]) -> None:
        self._file = file
        self._initial_path = set(sys.path)
        self._outer_path: list[str] = []
        self._prefix: list[str] = []
        self._suffix = list(directories)  # last, so that local files cannot shadow libraries
        self._packages: dict[str, _Package] = {}
        self.peers: Sequence[Scope] = ()
        """Scopes that supply the modules which this one lacks."""

    @contextmanager
    def enter(self) -> Iterator[None]:
        """Resolve all imports in the block in this scope, including those that libraries make for user code."""
        _install_hooks()
        try:
            with self._activate():
                for name in list(_packages):
                    if spec := self.find(name):
                        self._select(name, spec)
                yield
        finally:
            if _active_scope.get() is None:
                _restore_displaced()

    @contextmanager
    def _activate(self) -> Iterator[None]:
        """Apply the scope's entries of `sys.path` in the block, and keep those that the block adds to itself."""
        if _active_scope.get() is self:
            yield
            return
        outer = self._outer_path = list(sys.path)
        sys.path[:] = [*self._prefix, *outer, *self._suffix]
        token = _active_scope.set(self)
        try:
            yield
        finally:
            _active_scope.reset(token)
            own = self._list_own_entries()
            first_library = next((index for index, entry in enumerate(sys.path) if is_library_path(entry)), 0)
            leading = sys.path[:first_library]
            self._prefix = [entry for entry in own if leading.count(entry) > outer.count(entry)]
            self._suffix = [entry for entry in own if entry not in self._prefix]
            added_by_libraries = [entry for entry in sys.path if entry not in outer and entry not in own]
            sys.path[:] = [*outer, *added_by_libraries]

    def _list_own_entries(self) -> list[str]:
        """Return the entries of `sys.path` that belong to this scope, while it is active."""
        added = [entry for entry in sys.path if sys.path.count(entry) > self._outer_path.count(entry)]
        return [entry for entry in dict.fromkeys(added) if entry in self._suffix or not is_library_path(entry)]

    def _list_directories(self) -> list[str]:
        """Return the scope's own directories, then those that its functions may have added while it was not active."""
        late = [entry for entry in self._outer_path if entry not in self._initial_path and not is_library_path(entry)]
        return [os.path.abspath(entry) for entry in (*self._list_own_entries(), *late)]

    def find(self, name: str) -> ModuleSpec | None:
        """Return the user's package that a top-level name means in this scope, if any."""
        if name in self._packages:
            return self._packages[name].spec
        with self._activate():
            return find_user_package(name, self._list_directories())

    def _select(self, name: str, spec: ModuleSpec | None = None) -> _Package | None:
        """Put this scope's version of a package into `sys.modules`, and return it."""
        package = self._packages.get(name)
        if package is None and (spec := spec or self.find(name)):
            package = self._find_shared(spec) or _add_package(spec)
        _install(name, package)
        return package

    def _find_shared(self, spec: ModuleSpec) -> _Package | None:
        """Return a loaded copy of a package that is the same as this scope would load."""
        for package in _packages.get(spec.name, ()):
            if package.locations == list_locations(spec) and not package.changes_path:
                imported = _list_reachable(package) - {package}
                if all(self._resolves_to(other) for other in imported):
                    return package
        return None

    def _resolves_to(self, package: _Package) -> bool:
        spec = self.find(package.spec.name)
        return spec is not None and list_locations(spec) == package.locations and not package.changes_path

    def prepare_import(self, name: str, importer: Scope | _Package) -> _Package | None:
        """Select the package that user code is about to import, and bind the name to it. The scope must be active."""
        if isinstance(importer, _Package) and importer.spec.name == name:
            _install(name, importer)
            return importer
        borrowed = self._borrow(name)
        package = self._select(name, borrowed)
        if package is None:
            return None
        if isinstance(importer, _Package):
            importer.imports.add(package)
        if name not in self._packages:
            for reached in _list_reachable(package):
                self._packages.setdefault(reached.spec.name, reached)
                reached.scopes.append(self)
            if self._file is not None:
                directories = self._list_directories()
                root = os.path.dirname(package.locations[0])
                if borrowed or root == os.getcwd():  # other processes would not look there
                    directories.append(root)
                note_search_path(self._file, directories)
        return package

    def _borrow(self, name: str) -> ModuleSpec | None:
        """Return a module that only a peer can find, as when a loss imports from the directory of its model."""
        if not self.peers or self.find(name) or PathFinder.find_spec(name):
            return None
        return _find_unambiguous(name, self.peers, self._file)


def _find_unambiguous(name: str, scopes: Sequence[Scope], importer: object) -> ModuleSpec | None:
    """Return what a name means in the scopes that know it, or raise `UserCodeError` if they disagree."""
    specs = {}
    for scope in dict.fromkeys(scopes):
        if spec := scope.find(name):
            specs[list_locations(spec)[0]] = spec
    if len(specs) > 1:
        first, second, *_ = specs
        raise UserCodeError(f"{importer} imports {name}, which may be {first} or {second}; rename one of them")
    return next(iter(specs.values()), None)


def _add_package(spec: ModuleSpec) -> _Package:
    package = _Package(spec, list_locations(spec))
    if spec.submodule_search_locations is not None and not spec.has_location:
        spec.submodule_search_locations = list(package.locations)  # a namespace package would follow sys.path
    _packages.setdefault(spec.name, []).append(package)
    return package


def _list_reachable(package: _Package) -> set[_Package]:
    reached = {package}
    pending = [package]
    while pending:
        new = pending.pop().imports - reached
        reached |= new
        pending += new
    return reached


def _install(name: str, package: _Package | None) -> None:
    """Give a top-level name in `sys.modules` to a package, or to none of the user's."""
    current = _installed.get(name)
    if current is package:
        return
    present = {key: module for key, module in list(sys.modules.items()) if key.partition(".")[0] == name}
    if name in present and any(map(_is_native, present.values())):
        _require_same_location(present[name], package)
        return
    for key in present:
        del sys.modules[key]
    if current is not None:
        current.modules = present
        del _installed[name]
    elif present:
        _displaced[name] = present
    if package is not None:
        sys.modules.update(package.modules)
        _installed[name] = package


def _is_native(module: ModuleType) -> bool:
    return isinstance(getattr(module, "__dict__", {}).get("__loader__"), ExtensionFileLoader)


def _require_same_location(module: ModuleType, package: _Package | None) -> None:
    """Refuse a second version of a package with compiled extensions, which a process can load only once."""
    if package is None or module.__spec__ is None:
        return
    loaded = list_locations(module.__spec__)[0]
    if loaded != package.locations[0]:
        problem = f"{loaded} and {package.locations[0]} have the same name and contain compiled code"
        raise UserCodeError(f"{problem}; rename one of them")


def _restore_displaced() -> None:
    while _displaced:
        name, modules = _displaced.popitem()
        _install(name, None)
        sys.modules.update(modules)


def unload_packages() -> None:
    """Forget the user's packages, so that they are imported again."""
    for name in list(_installed):
        _install(name, None)
    _restore_displaced()
    _packages.clear()
    _workload_modules.clear()
    _imported_modules.clear()
    importlib.invalidate_caches()


def find_imported_module(path: Path, text: bytes) -> ModuleType | None:
    """Return the module that user code got by importing a file, if it has done so."""
    return _imported_modules.get((os.path.realpath(path), text))


def offer_module(path: Path, text: bytes, module: ModuleType) -> None:
    """Make later imports of a workload's file give its module, so that they have its classes."""
    _workload_modules[os.path.realpath(path), text] = module


def make_builtins(owner: Scope | _Package) -> dict[str, Any]:
    """Return the builtins of a user module, which route its imports through its scope, even inside functions."""
    return {"display": _display, **vars(builtins), "__import__": partial(_import, owner), _OWNER: owner}


def _display(*values: object, **options: object) -> None:
    """Replace IPython's built-in function for code from a notebook, which runs in other processes."""
    for value in values:
        print(repr(value))


@contextmanager
def _prepare_import(owner: Scope | _Package, module: str) -> Iterator[_Package | None]:
    """Activate the right scope for an import by the code of `owner`, and yield the user's package, if it is one."""
    name = module.partition(".")[0]
    scope = _active_scope.get()
    if scope is None and isinstance(owner, Scope):
        scope = owner
    elif scope is None:  # a function of a package, which several scopes may share
        assert isinstance(owner, _Package)
        _find_unambiguous(name, owner.scopes, owner.locations[0])
        scope = next((other for other in owner.scopes if other.find(name)), owner.scopes[0])
    with scope._activate():
        yield scope.prepare_import(name, owner)


def _import(
    owner: Scope | _Package, name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0
) -> ModuleType:
    target = (globals.get("__package__") or "") if level else name
    if is_known_library(target.partition(".")[0]):
        return builtins.__import__(name, globals, locals, fromlist, level)
    with _prepare_import(owner, target) as package:
        if package is not None and not level:
            note_import(name)
        return builtins.__import__(name, globals, locals, fromlist, level)


def _find_owner() -> Scope | _Package | None:
    """Return the owner of the nearest user code on the call stack, or else the active scope."""
    frame: FrameType | None = sys._getframe()
    while frame is not None:
        if _OWNER in frame.f_builtins:
            return frame.f_builtins[_OWNER]  # type: ignore[no-any-return]
        frame = frame.f_back
    return _active_scope.get()


class _UserLoader(SourceFileLoader):
    """Loader of the modules in a user's package."""

    def __init__(self, name: str, path: str, package: _Package) -> None:
        super().__init__(name, os.path.abspath(path))
        self._package = package

    def get_code(self, fullname: str) -> CodeType:
        note_source(self.path)
        text = self.get_data(self.path)
        note_code(self.path, text)
        return self.source_to_code(text, self.path)

    def exec_module(self, module: ModuleType) -> None:
        key = os.path.realpath(self.path), self.get_data(self.path)
        if key in _workload_modules and not self.is_package(self.name):
            self.get_code(self.name)  # for the manifest
            sys.modules[self.name] = _imported_modules[key] = _workload_modules[key]
            return
        vars(module)["__builtins__"] = make_builtins(self._package)
        search_path = set(sys.path)
        super().exec_module(module)
        _imported_modules[key] = module
        if not all(map(is_library_path, set(sys.path) - search_path)):
            self._package.changes_path = True


class _UserFinder(MetaPathFinder):
    """Import hook that loads the user's packages with `_UserLoader`."""

    finds_user_code = True

    def find_spec(self, fullname: str, path: Sequence[str] | None, target: object = None) -> ModuleSpec | None:
        name = fullname.partition(".")[0]
        if path is not None:
            package = _installed.get(name)
            spec = PathFinder.find_spec(fullname, path) if package else None
        elif not is_known_library(name) and (owner := _find_owner()):
            with _prepare_import(owner, name) as package:
                spec = copy(package.spec) if package else None
        else:
            if name not in sys.modules:  # other code is about to take the name
                _install(name, None)
            return None
        if package is None or spec is None:
            return None
        note_import(fullname)
        if isinstance(spec.loader, SourceFileLoader):
            spec.loader = _UserLoader(fullname, spec.loader.path, package)
        return spec


@cache
def _install_hooks() -> None:
    watch_variables()
    sys.meta_path.insert(0, _UserFinder())
    import_module = importlib.import_module

    @wraps(import_module)
    def import_in_scope(name: str, package: str | None = None) -> ModuleType:
        """Unlike the import statement, `import_module` would take whichever version is in `sys.modules`."""
        module = resolve_name(name, package) if package else name
        if is_known_library(module.partition(".")[0]) or (owner := _find_owner()) is None:
            return import_module(name, package)
        with _prepare_import(owner, module) as user_package:
            if user_package is not None:
                note_import(module)
            return import_module(name, package)

    importlib.import_module = import_in_scope
