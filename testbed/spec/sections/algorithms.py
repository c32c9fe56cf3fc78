"""The `algorithms` of an experiment, with hyper-parameters checked against what each algorithm declares."""

from __future__ import annotations

import dataclasses
import functools
import operator
import re
import types
import typing
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Annotated, Any

from pydantic import Field, PydanticUserError, ValidationError, create_model
from pydantic_core import InitErrorDetails

from testbed.spec.catalogue import Context, KnownAlgorithm, is_path
from testbed.spec.folder_names import is_valid_name
from testbed.spec.parsing.diagnostics import Place, finding, nearest, prefixed, refusal, reworded, shown, unknown
from testbed.spec.parsing.section import Section
from testbed.spec.run import AlgorithmChoice
from testbed.spec.serialisation import to_plain

LABEL = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
"""Labels and experiment names are also names of folders."""
LABEL_RULE = 'use up to 64 letters, digits, ".", "_" and "-", and start with a letter or a digit.'
MOST_LR = 1e6
_LISTS = (tuple, set, frozenset)
_SHAPE = 'write a name, or a name with its settings, like "fedavg: {local_steps: 10}".'


def choices(value: Any, context: Context) -> tuple[AlgorithmChoice, ...]:
    """The algorithms in file order; a ValidationError lists everything that is wrong with them."""
    if isinstance(value, str):
        value = [value]
    if not isinstance(value, list) or not value:
        raise ValueError(f'{shown(value)} is not a list of algorithms; write it like "[ssgd, fedavg]".')
    chosen: list[AlgorithmChoice] = []
    errors: list[InitErrorDetails] = []
    for number, entry in enumerate(value):
        try:
            choice = _choice(entry, context)
            if any(choice.label == other.label for other in chosen):
                raise refusal(_duplicate_label(choice))
            chosen.append(choice)
        except ValidationError as error:
            errors += [reworded(e, (number,)) for e in error.errors(include_url=False)]
    if errors:
        raise ValidationError.from_exception_data("algorithms", errors)
    return tuple(chosen)


def _choice(entry: Any, context: Context) -> AlgorithmChoice:
    place: Place
    if isinstance(entry, str):
        name, settings, place = entry, {}, ()
    elif isinstance(entry, dict) and "use" in entry:
        name, settings, place = entry["use"], {k: v for k, v in entry.items() if k != "use"}, ()
    elif isinstance(entry, dict) and len(entry) == 1:
        ((name, inner),) = entry.items()
        if "{" in name:  # YAML takes the next colon for that of the name
            raise refusal(f"a colon is missing after the name; {_SHAPE}")
        settings, place = {} if inner is None else inner, (name,)
    else:
        flat = isinstance(entry, dict) and None in entry.values()
        fault = "settings must be indented further than the name" if flat else f"{shown(entry)} is not an algorithm"
        raise refusal(f"{fault}; {_SHAPE}")
    try:
        if not isinstance(name, str):
            raise refusal(unknown(str(name), "an algorithm", context.catalogue.algorithms))
        bare, known = _find(name, context)
        if not isinstance(settings, dict):
            raise refusal(f"{shown(settings)} is not a mapping of settings; {_SHAPE}")
        return _with_settings(bare, dict(settings), known)
    except ValidationError as error:
        raise prefixed(error, *place) from None


def _find(name: str, context: Context) -> tuple[AlgorithmChoice, KnownAlgorithm]:
    """The algorithm with that name or path, without settings."""
    algorithms = context.catalogue.algorithms
    if not is_path(name):
        if name not in algorithms:
            raise refusal(unknown(name, "an algorithm", algorithms) + suggestion(name, context.folder, algorithms))
        try:
            return AlgorithmChoice(name, name), algorithms[name]
        except ValueError as error:
            raise refusal(f"{error}.") from None
    stem = Path(name).stem
    try:
        file = (context.folder / name).resolve()
        return AlgorithmChoice(stem, stem, file=str(file)), context.catalogue.load(file)
    except (ValueError, OSError, RuntimeError) as error:  # the last two: not a valid path, or a loop of symbolic links
        raise refusal(f"{error}.{suggestion(name, context.folder, algorithms)}") from None


def suggestion(name: str, folder: Path, algorithms: Collection[str]) -> str:
    """What an unusable name or path was probably meant to be: a sentence after a space, or nothing.

    Paths are relative to `folder`.
    """
    stem = Path(name).stem
    if is_path(name) and stem in algorithms:
        return f' For the algorithm of the project, write "{stem}".'
    written = name if is_path(name) else f"./{name}"
    with suppress(OSError, ValueError):  # what cannot be a path is no file
        if (folder / f"{written}.py").is_file():
            return f' For the file, write "{written}.py".'
        if is_path(name) and not (folder / name).exists():
            similar = nearest(stem, sorted(file.stem for file in (folder / name).parent.glob("*.py")))
            return f' Did you mean "{Path(name).with_name(f"{similar}.py")}"?' if similar else ""
    return ""


def _with_settings(bare: AlgorithmChoice, settings: dict[str, Any], known: KnownAlgorithm) -> AlgorithmChoice:
    errors: list[InitErrorDetails] = []
    written = "label" in settings
    label = settings.pop("label", bare.name)
    if not isinstance(label, str) or not is_valid_name(label, LABEL):
        rule = LABEL_RULE if written else f"give the algorithm a label, like {{use: {bare.file}, label: mine}}."
        errors.append(finding(("label",) if written else (), f"{shown(label)} cannot name a folder; {rule}"))
    given: dict[str, Any] = {}
    lr = None
    if "lr" in settings and "lr" not in {field.name for field in dataclasses.fields(known.hyper)}:
        lr = settings.pop("lr")
        if type(lr) not in (int, float) or not 0 < lr <= MOST_LR:
            fault = f"{shown(lr)} is not a learning rate; write a number like 0.1, or omit it to use the workload's."
            errors.append(finding(("lr",), fault))
    try:
        given = given_hyper(known.hyper, settings)
    except ValidationError as error:
        errors += [reworded(e) for e in error.errors(include_url=False)]
    if errors:
        raise ValidationError.from_exception_data(bare.name, errors)
    return dataclasses.replace(bare, label=label, hyper=given, lr=None if lr is None else float(lr))


def given_hyper(hyper: type, settings: dict[str, Any]) -> dict[str, Any]:
    """`settings` as plain values of the types that the dataclass `hyper` declares, without defaults.

    A ValidationError names each unknown key, wrong type and value out of range, and what `__post_init__` raises.
    """
    try:
        model = _model(hyper)
    except (PydanticUserError, NameError, TypeError, RuntimeError) as error:
        reason = str(error).splitlines()[0]
        message = f"its {hyper.__name__} has a type that a file cannot express ({reason}); use numbers, words, lists."
        raise refusal(message) from None
    section = model.model_validate(settings)
    values = {name: getattr(section, name) for name in model.model_fields if name in section.model_fields_set}
    try:
        hyper(**values)
    except Exception as error:  # whatever __post_init__ raises
        raise refusal(f"{error or type(error).__name__}.") from None
    return dict(to_plain(values))


class _HyperSection(Section):
    allows_null = True
    key_kind = "a hyper-parameter"


@functools.cache
def _model(hyper: type) -> type[_HyperSection]:
    """A section class with the fields of the dataclass."""
    hints = typing.get_type_hints(hyper, include_extras=True)
    fields: dict[str, Any] = {}
    for field in dataclasses.fields(hyper):
        if not field.init:
            continue
        kind = _as_written(hints[field.name])
        if field.default_factory is not dataclasses.MISSING:
            fields[field.name] = (kind, Field(default_factory=field.default_factory))
        else:
            fields[field.name] = (kind, ... if field.default is dataclasses.MISSING else field.default)
    section = create_model("Hyper", __base__=_HyperSection, **fields)
    section.model_rebuild()  # now, so that a type without a form in files is noticed here
    return section


def _as_written(hint: Any) -> Any:
    """The type, with every collection in it accepted as a list, since YAML has no tuples or sets."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if origin is Annotated:
        return Annotated[_as_written(arguments[0]), *arguments[1:]]
    if origin in (typing.Union, types.UnionType):
        return functools.reduce(operator.or_, map(_as_written, arguments))
    if arguments and origin in (*_LISTS, list, dict):
        hint = origin[tuple(map(_as_written, arguments))]
    return Annotated[hint, Field(strict=False)] if (origin or hint) in _LISTS else hint


def _duplicate_label(choice: AlgorithmChoice) -> str:
    remedy = f"{{use: {choice.file or choice.name}, label: {choice.name}-2}}"
    return f'the label "{choice.label}" is already used by an entry above; give one of them another, like {remedy}.'
