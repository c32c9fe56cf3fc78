"""Find algorithms by name or by file, and create them with their hyper-parameters.

Guests import this module too, so it imports little.
"""

from __future__ import annotations

import dataclasses
import importlib.util
import inspect
import sys
import typing
from collections.abc import Iterator, Mapping
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Any

from testbed.api import Algorithm
from testbed.errors import UserError
from testbed.paths import ALGORITHMS
from testbed.spec.catalogue import Catalogue, KnownAlgorithm
from testbed.spec.run import AlgorithmChoice
from testbed.spec.serialisation import from_plain
from testbed.spec.user_code import CannotUse, import_failed, module_of_file

_RESERVED = ("label", "use")
"""Keys that experiment files use beside hyper-parameters."""


class NoSuchAlgorithm(UserError, ValueError):
    """There is no usable algorithm; the message says where, why, and what to do."""


def algorithm_names() -> list[str]:
    """Return the names of all files in `algorithms/`, sorted."""
    return sorted(file.stem for file in ALGORITHMS.glob("*.py") if "." not in file.stem and file.stem != "__init__")


def find_algorithm(choice: AlgorithmChoice) -> type[Algorithm[Any]]:
    """Return the one `Algorithm` that the chosen file defines. NoSuchAlgorithm if there is not exactly one to use."""
    return algorithm_of_file(Path(choice.file)) if choice.file else _algorithm_named(choice.name)


def make_algorithm(choice: AlgorithmChoice) -> Algorithm[Any]:
    """Create an algorithm with its hyper-parameters, which were validated when the experiment file was read."""
    kind = find_algorithm(choice)
    return kind(from_plain(kind.Hyper, choice.hyper))


def catalogue() -> Catalogue:
    """Return every name that an experiment file may use."""
    from testbed.workload.datasets.registry import DATASETS, data_fault
    from testbed.workload.layout import list_shapes, model_bytes, model_fault
    from testbed.workload.models.registry import MODELS
    from testbed.workload.partition.class_counts import metric_fault, partition_fault

    return Catalogue(
        _ProjectAlgorithms(), DATASETS, MODELS, partition_fault, data_fault, model_fault, metric_fault, model_bytes,
        load=lambda path: _known(algorithm_of_file(path)), model_shapes=list_shapes,
    )  # fmt: skip


class _ProjectAlgorithms(Mapping[str, KnownAlgorithm]):
    """The algorithms of `algorithms/`. Each is imported when it is looked up, as some need large libraries."""

    def __getitem__(self, name: str) -> KnownAlgorithm:
        if name not in self:
            raise KeyError(name)
        return _known(_algorithm_named(name))

    def __contains__(self, name: object) -> bool:
        return name in algorithm_names()

    def __iter__(self) -> Iterator[str]:
        return iter(algorithm_names())

    def __len__(self) -> int:
        return len(algorithm_names())


def _known(kind: type[Algorithm[Any]]) -> KnownAlgorithm:
    return KnownAlgorithm(kind.Hyper, kind.roles)


@cache
def _algorithm_named(name: str) -> type[Algorithm[Any]]:
    where = f"algorithms/{name}.py"
    if name not in algorithm_names():
        raise NoSuchAlgorithm(f"there is no {where}")
    try:
        module = _module(ALGORITHMS / f"{name}.py")
    except (Exception, SystemExit) as error:
        raise NoSuchAlgorithm(import_failed(ALGORITHMS / f"{name}.py", error)) from error
    return _only_algorithm(module, where)


def _module(file: Path) -> ModuleType:
    """Import a file of the project's algorithms, even if the user has a package `algorithms` of their own."""
    name = f"{file.parent.name}.{file.stem}"
    if (loaded := sys.modules.get(name)) is not None:
        if loaded.__file__ and Path(loaded.__file__).resolve() == file:
            return loaded
        name = f"testbed.{name}"
    spec = importlib.util.spec_from_file_location(name, file)
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules[name] = module  # where dataclasses look up the names they need
    try:
        spec.loader.exec_module(module)
    except BaseException:
        del sys.modules[name]
        raise
    return module


@cache
def algorithm_of_file(path: Path) -> type[Algorithm[Any]]:
    """Return the one `Algorithm` in a file, which is run once per process. NoSuchAlgorithm if it cannot be used."""
    try:
        return _only_algorithm(module_of_file(path), str(path))
    except CannotUse as error:
        raise NoSuchAlgorithm(str(error)) from error


def _only_algorithm(module: ModuleType, where: str) -> type[Algorithm[Any]]:
    own = [v for v in vars(module).values() if isinstance(v, type) and v.__module__ == module.__name__]
    kinds = list(dict.fromkeys(kind for kind in own if issubclass(kind, Algorithm)))
    if len(kinds) != 1:
        names = f": {', '.join(kind.__name__ for kind in kinds)}" if kinds else ""
        raise NoSuchAlgorithm(
            f"{where}: defines {len(kinds) or 'no'} subclasses of testbed.api.Algorithm{names}; it should define one"
        )
    fault = _role_fault(kinds[0]) or _hyper_fault(kinds[0])
    if fault:
        raise NoSuchAlgorithm(f"{where}: {kinds[0].__name__}{fault}")
    return kinds[0]


def _role_fault(kind: type[Algorithm[Any]]) -> str:
    """Return what is wrong with the roles of a class, and the remedy; empty if nothing is."""
    try:
        inspect.signature(kind).bind(None)
    except TypeError:
        return '.__init__ does not take the hyper-parameters alone; write "def __init__(self, hyper)"'
    roles: Any = kind.roles
    if not isinstance(roles, tuple) or not all(isinstance(role, str) for role in roles):
        return f'.roles is {roles!r}; write a tuple of names, like roles = ("server",)'
    if "worker" in roles:
        return '.roles names "worker", which every algorithm has; leave it out'
    if len(set(roles)) < len(roles):
        return f".roles is {roles!r}; name each role once"
    if stray := [role for role in kind.site_roles if role not in roles]:
        return f".site_roles names {stray[0]!r}, which .roles does not; add it there"
    for role in ("worker", *roles):
        method = getattr(kind, role, None)
        remedy = f'write "async def {role}(self, node: Node) -> None"'
        if method is None or getattr(method, "__isabstractmethod__", False):
            return f' has no method for the role "{role}"; {remedy}'
        if not inspect.iscoroutinefunction(method):
            return f".{role} is not a coroutine; {remedy}"
        try:
            inspect.signature(method).bind(None, None)
        except TypeError:
            return f".{role} does not take the node alone; {remedy}"
    return ""


def _hyper_fault(kind: type[Algorithm[Any]]) -> str:
    """Return what is wrong with the hyper-parameters of a class, and the remedy; empty if nothing is."""
    hyper: Any = kind.Hyper
    made = vars(hyper).get("__dataclass_params__") if isinstance(hyper, type) else None
    if made is None:  # a subclass that is not decorated itself would lose its own fields
        return '.Hyper is not a dataclass; write "@dataclass(frozen=True)" above it'
    if not made.frozen:
        return '.Hyper is not frozen; write "@dataclass(frozen=True)" above it'
    promised = [typing.get_args(base)[0] for base in _original_bases(kind) if typing.get_origin(base) is Algorithm]
    if any(isinstance(other, type) and other is not hyper for other in promised):
        return f' is an Algorithm[{promised[0].__name__}]; write "Hyper = {promised[0].__name__}" in it too'
    for field in dataclasses.fields(hyper):
        if field.name in _RESERVED:
            return f'.Hyper.{field.name}: experiment files use the key "{field.name}" for something else; rename it'
    try:
        typing.get_type_hints(hyper)
    except Exception as error:
        return f".Hyper has a type that cannot be read: {error}; import or correct it"
    return ""


def _original_bases(kind: type) -> tuple[Any, ...]:
    return tuple(vars(kind).get("__orig_bases__", ()))
