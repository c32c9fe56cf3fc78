"""Expand the `matrix` of an experiment file, which lists the values that some of its fields are to take.

    matrix:
      network.links.rate: [5 Mbit/s, 50 Mbit/s]
      compute.slowdown: {equal: 1, mixed: [1, 1, 2, 4]}      names for values that are not scalars
      training:                                              a name for fields that change together
        short: {workload.lr: 0.2, horizon.target: 80 %}
        long: {workload.lr: 0.1, horizon.target: 85 %}

Every combination is an experiment of its own, as if the file had these values.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import product
from math import prod
from typing import Any

from testbed.spec.importers.site_names import tidy
from testbed.spec.parsing.diagnostics import Fault, Place, SpecError, dotted, shown
from testbed.spec.parsing.yaml_loader import Document

KEY = "matrix"
MOST_CELLS = 1000
LONGEST_NAME = 230
"""bytes of a combination's folder name; file systems allow 255, and trials of learning rates append to it."""
_FIXED = {
    KEY: "a matrix cannot contain another; write its fields here",
    "name": "all combinations share one folder; leave it out, each gets a name of its own",
    "engine": "all combinations run on one engine; choose another on the command line: --engine sim",
}
_STEP = re.compile(r"([^.\[\]]+)|\[(\d+)\]")
_PATH = re.compile(r"[^.\[\]]+(\.[^.\[\]]+|\[\d+\])*")
_UNSAFE = re.compile(r"[^A-Za-z0-9._%+]+")


@dataclass(frozen=True)
class Cell:
    """One combination of the matrix."""

    values: Mapping[str, str]
    """The value of each axis: {"rate": "5 Mbit/s"}; empty if the file has no matrix."""
    document: Document

    @property
    def name(self) -> str:
        """The name of its folder: "rate=5-Mbit-s,slowdown=mixed"."""
        return folder_name(self.values)


def folder_name(values: Mapping[str, str]) -> str:
    """The name of the folder of a combination with these values, without what file systems may not take."""
    return ",".join(f"{_fit(axis)}={_fit(value)}" for axis, value in values.items())


@dataclass(frozen=True)
class _Value:
    name: str
    sets: tuple[tuple[str, Any, int], ...]
    """The path, the content and the line of every field that it sets."""


def cells(document: Document) -> list[Cell]:
    """All combinations, the last axis varying fastest; the document itself if it has no matrix.

    SpecError names the faulty line.
    """
    if not isinstance(document.value, dict) or KEY not in document.value:
        return [Cell({}, document)]
    matrix, rest = document.value[KEY], {key: value for key, value in document.value.items() if key != KEY}
    if matrix == {}:
        raise _refused(document, (), 'is empty; write it like "{network.links.rate: [5 Mbit/s, 50 Mbit/s]}".')
    if not isinstance(matrix, dict):
        raise _refused(document, (), 'is not a mapping; write it like "{network.links.rate: [5 Mbit/s, 50 Mbit/s]}".')
    axes = {path: _values(document, path, values) for path, values in matrix.items()}
    if (count := prod(map(len, axes.values()))) > MOST_CELLS:
        raise _refused(document, (), f"expands to {count:,} experiments; the maximum is {MOST_CELLS:,}.")
    names, combinations = _axis_names(list(axes)), []
    for chosen in product(*axes.values()):
        cell = replace(document, value=rest)
        for axis, value in zip(axes, chosen, strict=True):
            for path, content, line in value.sets:
                cell = _with(document, cell, axis, path, content, line)
        combinations.append(Cell({name: value.name for name, value in zip(names, chosen, strict=True)}, cell))
    if len({cell.name for cell in combinations}) < len(combinations):
        raise _refused(document, (), "has values that result in the same folder name; give them different names.")
    if (longest := max(len(cell.name.encode()) for cell in combinations)) > LONGEST_NAME:
        fault = f"needs folder names of {longest} bytes, and the maximum is {LONGEST_NAME}"
        raise _refused(document, (), f'{fault}; name the values, like "{{mixed: [1, 1, 2, 4]}}".')
    return combinations


def _values(document: Document, path: str, values: Any) -> list[_Value]:
    """The values of one axis. Those that are not scalars need a name."""
    if not _PATH.fullmatch(path):
        raise _refused(document, (path,), 'is not the path of a field; write it like "network.links[0].rate".')
    _refuse_fixed(document, path, (path,))
    if values in ([], {}):
        raise _refused(document, (path,), "has no values; write them like [1, 2].")
    if isinstance(values, dict):
        read = _fields if "." not in path and all(map(_names_fields, values.values())) else _one
        return [_Value(tidy(name) or "-", tuple(read(document, path, name))) for name in values]
    if not isinstance(values, list):
        raise _refused(document, (path,), f"{shown(values)} is not a list of values; write it like [1, 2].")
    for number, value in enumerate(values):
        if value is None or isinstance(value, (dict, list)):
            fault = f'{shown(value)} needs a name here; write it like "{{mixed: [1, 1, 2, 4]}}".'
            raise _refused(document, (path, number), fault)
    return [_Value(shown(value).strip('"'), _one(document, path, number)) for number, value in enumerate(values)]


def _refuse_fixed(document: Document, path: str, place: Place) -> None:
    if path in _FIXED:
        raise _refused(document, place, f"cannot vary: {_FIXED[path]}.")


def _one(document: Document, path: str, key: Any) -> tuple[tuple[str, Any, int]]:
    """The field that the axis is called after."""
    return ((path, document.value[KEY][path][key], document.line((KEY, path, key))),)


def _names_fields(content: Any) -> bool:
    """Whether it is a mapping of paths: no key of the file has a dot."""
    return isinstance(content, dict) and any("." in str(path) for path in content)


def _fields(document: Document, axis: str, name: Any) -> Iterator[tuple[str, Any, int]]:
    """The fields that change together under this name."""
    for path, content in document.value[KEY][axis][name].items():
        place = (axis, name, path)
        if not _PATH.fullmatch(path):
            raise _refused(document, place, 'is not the path of a field; write it like "network.links[0].rate".')
        _refuse_fixed(document, path, place)
        yield path, content, document.line((KEY, *place))


def _axis_names(paths: Sequence[str]) -> list[str]:
    """The last part of each path, or the whole path if another ends with the same part."""
    last = [path.rpartition(".")[2] for path in paths]
    return [short if last.count(short) == 1 else path for short, path in zip(last, paths, strict=True)]


def _with(file: Document, cell: Document, axis: str, path: str, content: Any, line: int) -> Document:
    """The cell with the content at the path; messages name the line that this has in the matrix."""
    place: Place = tuple(word or int(number) for word, number in _STEP.findall(path))
    whole = dict(cell.value)
    into: Any = whole
    for depth, step in enumerate(place[:-1], 1):
        inner = into.get(step, {}) if isinstance(into, dict) else into[step]
        if isinstance(inner, dict) and isinstance(place[depth], str):
            into[step] = dict(inner)
        elif isinstance(inner, list) and isinstance(place[depth], int) and int(place[depth]) < len(inner):
            into[step] = list(inner)
        else:
            fault = f"{dotted(place[:depth])} is {shown(inner)} in this file, so it has no {dotted(place[depth:][:1])}"
            raise _refused(file, (axis,), f"{fault}; write that out, or name another field.")
        into = into[step]
    into[place[-1]] = content
    size = len(place)
    keys = {at: line for at, line in cell.keys.items() if at[:size] != place} | {place: line}
    values = {at: line for at, line in cell.values.items() if at[:size] != place} | {place: line}
    return replace(cell, value=whole, keys=keys, values=values)


def _fit(words: str) -> str:
    """The words as a part of a folder's name."""
    return _UNSAFE.sub("-", words).strip("-") or re.sub(r"\W+", "-", words).strip("-") or "-"


def _refused(document: Document, place: Place, message: str) -> SpecError:
    return SpecError([Fault(document.file, document.line((KEY, *place)), (KEY, *place), message)])
