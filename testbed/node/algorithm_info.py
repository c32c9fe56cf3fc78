"""Algorithm metadata extracted from source files: summary, roles and hyperparameters."""

import ast
import dataclasses
import inspect
import json
import sys
import typing
from annotationlib import Format, get_annotations
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import lru_cache
from pathlib import Path
from types import UnionType
from typing import Annotated, Any, Literal

from testbed.node.algorithm_loader import AlgorithmLoadError, find_algorithm, list_algorithm_names
from testbed.spec.catalogue import is_path
from testbed.spec.parsing.diagnostics import format_unknown
from testbed.spec.run import AlgorithmConfig
from testbed.spec.sections.algorithms import suggest_algorithm
from testbed.spec.serialisation import read_hints, serialise
from testbed.usercode.confinement.execution import confine_user_code

_OPERATORS = {"gt": ">", "ge": ">=", "lt": "<", "le": "<=", "multiple_of": "multiple of", "min_length": "length >=",
              "max_length": "length <="}  # fmt: skip
_JSON_KEYS = {"constraints": "limits", "description": "explanation", "summary": "purpose", "hparams": "settings"}
"""JSON output keys that differ from their field names."""


@dataclass(frozen=True)
class HyperparameterInfo:
    """Hyperparameter metadata."""

    name: str
    type: str
    default: Any
    """Default value in experiment-file notation, or None if `required`."""
    required: bool
    constraints: tuple[str, ...]
    description: str
    extension: bool = False
    """Whether it changes the algorithm beyond its paper."""


@dataclass(frozen=True)
class AlgorithmDescription:
    """Algorithm metadata."""

    name: str
    """Name used in experiment files."""
    summary: str
    roles: tuple[str, ...]
    """All roles, `worker` last."""
    reference: str
    family: str
    status: str
    hparams: tuple[HyperparameterInfo, ...]
    text: str
    """Module docstring."""
    fault_tolerance: str = "none"

    def to_dict(self) -> dict[str, Any]:
        """Convert to a dictionary for JSON output. Only extensions have the key `extension`."""
        return dataclasses.asdict(
            self, dict_factory=lambda items: {_JSON_KEYS.get(k, k): v for k, v in items if v or k != "extension"}
        )


@confine_user_code
def describe_algorithms(requested: Sequence[str]) -> list[AlgorithmDescription]:
    """Describe the given algorithms and algorithm files.

    All built-in algorithms are included unless `requested` names at least one.

    Raises:
        AlgorithmLoadError: If a name is unknown or a file is invalid.
    """
    names = [name for name in requested if not is_path(name)]
    available = list_algorithm_names()
    for name in names:
        if name not in available:
            hint = suggest_algorithm(name, Path(), available)
            raise AlgorithmLoadError(format_unknown(name, "an algorithm", available) + hint)
    builtin = [_describe(name, AlgorithmConfig(name, name)) for name in names or available]
    return builtin + [_describe_file(name, available) for name in requested if is_path(name)]


def _describe_file(name: str, available: Sequence[str]) -> AlgorithmDescription:
    path = Path(name)
    try:
        return _describe(name, AlgorithmConfig(path.stem, path.stem, file=str(path.resolve())))
    except AlgorithmLoadError as error:
        if hint := suggest_algorithm(name, Path(), available):
            raise AlgorithmLoadError(f"{error}.{hint}") from None
        raise


@confine_user_code
def summarise_algorithm(name: str) -> str:
    """Return the summary of an algorithm in `algorithms/`."""
    return read_summary(find_algorithm(AlgorithmConfig(name, name)))


def read_summary(cls: type) -> str:
    """Return the first line of an algorithm's docstring, or else of its module's."""
    doc = cls.__doc__ or sys.modules[cls.__module__].__doc__ or ""
    return inspect.cleandoc(doc).partition("\n")[0]


def _describe(name: str, config: AlgorithmConfig) -> AlgorithmDescription:
    cls = find_algorithm(config)
    module_doc = inspect.cleandoc(sys.modules[cls.__module__].__doc__ or "")
    summary = read_summary(cls)
    roles = (*cls.roles, "worker")
    hyperparameters = tuple(
        dataclasses.replace(item, extension=cls.is_extension(item.name))
        for item in _describe_hyperparameters(cls.Hyper)
    )
    return AlgorithmDescription(
        name, summary, roles, cls.reference, cls.family, cls.status, hyperparameters, module_doc, cls.fault_tolerance
    )


def _describe_hyperparameters(hparams_cls: Any) -> Iterable[HyperparameterInfo]:
    hints, field_docs = read_hints(hparams_cls), read_field_docs(hparams_cls)
    for field in sorted(dataclasses.fields(hparams_cls), key=lambda field: bool(field.kw_only)):  # shared options last
        if not field.init:
            continue
        default = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        required = default is dataclasses.MISSING
        default = None if required else serialise(default)
        hint, doc = hints[field.name], field_docs.get(field.name, "")
        yield HyperparameterInfo(field.name, _format_type(hint), default, required, tuple(_iter_constraints(hint)), doc)


def read_field_docs(hparams_cls: type) -> dict[str, str]:
    """Return the field docstrings of a dataclass or a section, including inherited fields."""
    docs: dict[str, str] = {}
    for cls in reversed(hparams_cls.__mro__):
        file = getattr(sys.modules.get(cls.__module__), "__file__", None)
        if file is None or not get_annotations(cls, format=Format.FORWARDREF) or cls.__module__.startswith("pydantic"):
            continue
        docs |= _parse_classes(Path(file).read_bytes()).get(cls.__name__, {})
    return docs


@lru_cache(maxsize=256)
def _parse_classes(source: bytes) -> dict[str, dict[str, str]]:
    """Return the field docstrings of each class in a source file."""
    docs: dict[str, dict[str, str]] = {}
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ClassDef):
            docs.setdefault(node.name, {}).update(_parse_field_docs(node))
    return docs


def _parse_field_docs(class_def: ast.ClassDef) -> dict[str, str]:
    docs: dict[str, str] = {}
    for field, statement in zip(class_def.body, class_def.body[1:], strict=False):
        match field, statement:
            case ast.AnnAssign(target=ast.Name(id=name)), ast.Expr(value=ast.Constant(value=str(doc))):
                docs[name] = " ".join(doc.split())
    return docs


def _format_type(hint: Any) -> str:
    """Format a type hint for display, omitting its constraints."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin is Annotated:
        return _format_type(arguments[0])
    if origin in (typing.Union, UnionType):
        return " | ".join(_format_type(arg) for arg in arguments)
    if origin is Literal:
        return " | ".join(json.dumps(value) for value in arguments)
    if hint is type(None):
        return "null"
    if hint is Ellipsis:
        return "..."
    name = getattr(origin or hint, "__name__", str(origin or hint))
    return f"{name}[{', '.join(_format_type(arg) for arg in arguments)}]" if arguments else name


def _iter_constraints(hint: Any) -> Iterable[str]:
    """Yield the constraints of a type hint, recursively."""
    if typing.get_origin(hint) is Literal:
        return
    for inner in typing.get_args(hint)[:1] if typing.get_origin(hint) is Annotated else typing.get_args(hint):
        yield from _iter_constraints(inner)
    for constraint in getattr(hint, "__metadata__", ()):
        for key, operator in _OPERATORS.items():
            if (value := getattr(constraint, key, None)) not in (None, 0 if key == "min_length" else None):
                yield f"{operator} {value}"
