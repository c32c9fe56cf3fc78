"""The values in a run's programs that results must not hold: credentials, and variables that are passed by name.

A run that is about to execute has the values, and its stored spec has their digests. Older specs have the values too.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from dataclasses import replace
from typing import TypeAlias

from testbed.spec.run import ProgramSpec, RunSpec
from testbed.usercode.credentials import MASK, are_different, hash_value, is_credential, is_digest

Converter: TypeAlias = Callable[[str, str], str]
"""Function from a variable's name and value to the text that replaces the value."""
_CHANGED = "<another value>"
_ASSIGNMENT = re.compile(
    r"""(?<![\w./=$-])(?P<name>[A-Z][A-Z0-9_]*)=
    (?P<value>'[^'\s][^']*' | "[^"$`\\\s][^"$`\\]*" | [^\s'"$`\\;&|<>()]+)""",
    re.VERBOSE,
)
"""A variable that a command line sets to a literal, as in `API_KEY=abc python train.py`."""


def hash_hidden_values(run: RunSpec) -> RunSpec:
    """Return a run with digests instead of its hidden values. The seeds of a program share their salts."""

    def convert(name: str, value: str) -> str:
        if is_digest(value) or value == MASK:
            return value
        return hash_value(value, f"{run.algorithm.folder} {run.experiment} {run.algorithm.label} {name}")

    return _convert_run(run, convert)


def mask_hidden_values(run: RunSpec) -> RunSpec:
    """Return a run with `MASK` instead of its hidden values, for display."""
    return _convert_run(run, lambda name, value: MASK)


def mask_assignments(command: str) -> str:
    """Mask the credentials that a command line assigns to variables."""
    return _convert_command(command, lambda name, value: MASK)


def list_hidden_values(run: RunSpec) -> list[str]:
    """Return the hidden values of a run that are not digests."""
    pairs = [pair for program in run.algorithm.programs for pair in _list_variables(program)]
    return [value for _, value in pairs if not is_digest(value)]


def mask_differences(old: RunSpec, new: RunSpec) -> tuple[RunSpec, RunSpec]:
    """Mask the hidden values of two runs, with placeholders that differ only if the values are known to."""
    if len(old.algorithm.programs) != len(new.algorithm.programs):
        return mask_hidden_values(old), mask_hidden_values(new)
    pairs = list(map(_mask_pair, old.algorithm.programs, new.algorithm.programs))
    return _set_programs(old, [pair[0] for pair in pairs]), _set_programs(new, [pair[1] for pair in pairs])


def _mask_pair(old: ProgramSpec, new: ProgramSpec) -> tuple[ProgramSpec, ProgramSpec]:
    # A variable may be passed by name in one run, and have a value in the other.
    names = {name for program in (old, new) for name, _ in _list_variables(program)}
    names |= {entry for entry in (*old.env, *new.env) if "=" not in entry}
    hidden = frozenset(names)
    old_values: dict[str, list[str]] = {}
    for name, value in _list_variables(old, hidden):
        old_values.setdefault(name, []).append(value)

    def compare(name: str, value: str) -> str:
        if not old_values.get(name):
            return MASK
        old_value = old_values[name].pop(0)
        return _CHANGED if are_different(old_value, value) else MASK

    old = _convert_program(old, lambda name, value: MASK, hidden)
    new = _convert_program(new, compare, hidden)
    return _mask_unset(old), _mask_unset(new)


def _mask_unset(program: ProgramSpec) -> ProgramSpec:
    """Treat variables that are not set as unchanged, so that results can be read without them."""
    env = [entry if "=" in entry else f"{entry}={MASK}" for entry in program.env]
    return replace(program, env=tuple(env))


def _list_variables(program: ProgramSpec, hidden: frozenset[str] = frozenset()) -> list[tuple[str, str]]:
    variables = []

    def collect(name: str, value: str) -> str:
        variables.append((name, value))
        return value

    _convert_program(program, collect, hidden)
    return variables


def _set_programs(run: RunSpec, programs: list[ProgramSpec]) -> RunSpec:
    if tuple(programs) == run.algorithm.programs:
        return run
    return replace(run, algorithm=replace(run.algorithm, programs=tuple(programs)))


def _convert_run(run: RunSpec, convert: Converter) -> RunSpec:
    return _set_programs(run, [_convert_program(program, convert) for program in run.algorithm.programs])


def _convert_program(program: ProgramSpec, convert: Converter, hidden: frozenset[str] = frozenset()) -> ProgramSpec:
    """Convert a program's hidden values, and those of the further variables in `hidden`."""
    env = []
    for entry in program.env:
        name, has_value, value = entry.partition("=")
        if not has_value and name in os.environ:
            env.append(f"{name}={convert(name, os.environ[name])}")
        elif has_value and (name in hidden or _is_hidden(name, value)):
            env.append(f"{name}={convert(name, value)}")
        else:
            env.append(entry)
    return replace(program, run=_convert_command(program.run, convert), env=tuple(env))


def _convert_command(command: str, convert: Converter) -> str:
    def substitute(match: re.Match[str]) -> str:
        name = match["name"]
        value = match["value"]
        if value.startswith(("'", '"')):
            value = value[1:-1]
        if not _is_hidden(name, value):
            return match[0]
        return f"{name}={convert(name, value)}"

    return _ASSIGNMENT.sub(substitute, command)


def _is_hidden(name: str, value: str) -> bool:
    return is_digest(value) or is_credential(name, value)
