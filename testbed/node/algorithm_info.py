"""Descriptions of algorithms, read from their own files: purpose, roles, hyper-parameters with limits and meaning."""

from __future__ import annotations

import ast
import dataclasses
import inspect
import json
import sys
import typing
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Literal

from testbed.api import Algorithm
from testbed.node.algorithm_loader import NoSuchAlgorithm, algorithm_names, find_algorithm
from testbed.spec.catalogue import is_path
from testbed.spec.parsing.diagnostics import unknown
from testbed.spec.run import AlgorithmChoice
from testbed.spec.sections.algorithms import suggestion
from testbed.spec.serialisation import to_plain

_LIMITS = {"gt": ">", "ge": ">=", "lt": "<", "le": "<=", "multiple_of": "multiple of", "min_length": "length >=",
           "max_length": "length <="}  # fmt: skip


@dataclass(frozen=True)
class Setting:
    """One hyper-parameter."""

    name: str
    type: str
    default: Any
    """As written in an experiment file; None if `required`."""
    required: bool
    limits: tuple[str, ...]
    explanation: str


@dataclass(frozen=True)
class AlgorithmDescription:
    """An algorithm as described by its file."""

    name: str
    """Its name in an experiment's list of algorithms."""
    purpose: str
    roles: tuple[str, ...]
    """All roles, `worker` last."""
    reference: str
    family: str
    status: str
    settings: tuple[Setting, ...]
    text: str
    """The docstring of the file."""


def describe_algorithms(wanted: Sequence[str]) -> list[AlgorithmDescription]:
    """Describe the algorithms and files named; if no algorithm is named, all of the project's and the files.

    NoSuchAlgorithm suggests the name that was probably meant, or says what is wrong with a file.
    """
    names = [name for name in wanted if not is_path(name)]
    known = algorithm_names()
    for name in names:
        if name not in known:
            raise NoSuchAlgorithm(unknown(name, "an algorithm", known) + suggestion(name, Path(), known))
    own = [_describe(name, AlgorithmChoice(name, name)) for name in names or known]
    return own + [_describe_file(name, known) for name in wanted if is_path(name)]


def _describe_file(name: str, known: Sequence[str]) -> AlgorithmDescription:
    path = Path(name)
    try:
        return _describe(name, AlgorithmChoice(path.stem, path.stem, file=str(path.resolve())))
    except NoSuchAlgorithm as error:
        if meant := suggestion(name, Path(), known):
            raise NoSuchAlgorithm(f"{error}.{meant}") from None
        raise


def _describe(name: str, choice: AlgorithmChoice) -> AlgorithmDescription:
    kind = find_algorithm(choice)
    text = inspect.cleandoc(sys.modules[kind.__module__].__doc__ or "")
    return AlgorithmDescription(
        name,
        (inspect.cleandoc(kind.__doc__ or text).splitlines() or [""])[0],
        (*kind.roles, "worker"),
        kind.reference,
        kind.family,
        kind.status,
        _settings(kind),
        text,
    )


def _settings(kind: type[Algorithm[Any]]) -> tuple[Setting, ...]:
    hyper: Any = kind.Hyper
    hints, explained = typing.get_type_hints(hyper, include_extras=True), _explanations(hyper)
    settings = []
    for field in dataclasses.fields(hyper):
        if not field.init:
            continue
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        required = default is dataclasses.MISSING
        hint = hints[field.name]
        settings.append(
            Setting(
                field.name, _type(hint), None if required else to_plain(default), required,
                tuple(_limits(hint)), explained.get(field.name, ""),
            )
        )  # fmt: skip
    return tuple(settings)


def _explanations(hyper: type) -> dict[str, str]:
    """Return the string below each field of a dataclass and of its base classes."""
    explanations: dict[str, str] = {}
    for kind in reversed(hyper.__mro__):
        file = getattr(sys.modules.get(kind.__module__), "__file__", None)
        if not dataclasses.is_dataclass(kind) or file is None:
            continue
        for node in ast.walk(ast.parse(Path(file).read_bytes())):
            if isinstance(node, ast.ClassDef) and node.name == kind.__name__:
                explanations |= _below_fields(node)
    return explanations


def _below_fields(body: ast.ClassDef) -> dict[str, str]:
    explanations: dict[str, str] = {}
    for field, below in zip(body.body, body.body[1:], strict=False):
        if not isinstance(field, ast.AnnAssign) or not isinstance(field.target, ast.Name):
            continue
        if isinstance(below, ast.Expr) and isinstance(below.value, ast.Constant) and isinstance(below.value.value, str):
            explanations[field.target.id] = " ".join(below.value.value.split())
    return explanations


def _type(hint: Any) -> str:
    """Format a type hint as a person would write it, without its limits."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin is Annotated:
        return _type(arguments[0])
    if origin in (typing.Union, UnionType):
        return " | ".join(_type(kind) for kind in arguments)
    if origin is Literal:
        return " | ".join(json.dumps(value) for value in arguments)
    if hint is type(None):
        return "null"
    if hint is Ellipsis:
        return "..."
    name = getattr(origin or hint, "__name__", str(origin or hint))
    return f"{name}[{', '.join(_type(kind) for kind in arguments)}]" if arguments else name


def _limits(hint: Any) -> Iterable[str]:
    """Yield the limits in a type hint, however deep they are nested."""
    if typing.get_origin(hint) is Literal:
        return
    for inner in typing.get_args(hint)[:1] if typing.get_origin(hint) is Annotated else typing.get_args(hint):
        yield from _limits(inner)
    for limit in getattr(hint, "__metadata__", ()):
        for key, sign in _LIMITS.items():
            if (value := getattr(limit, key, None)) not in (None, 0 if key == "min_length" else None):
                yield f"{sign} {value}"
