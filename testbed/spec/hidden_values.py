"""The values in a run's spec that results must not hold: credentials, and variables that are passed by name.

A run that is about to execute has the values, and its stored spec has their digests. Older specs have the values too.
"""

import os
import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Any

from testbed.spec.run import AlgorithmConfig, ProgramSpec, RunSpec
from testbed.usercode.credentials import MASK, are_different, hash_value, is_credential, is_digest, is_secret_setting
from testbed.usercode.hidden_globals import PRIVATE_VALUES
from testbed.usercode.inputs.variables import is_machine_variable

Converter = Callable[[str, str], str]
"""Function from a variable's name and value to the text that replaces the value."""
_CHANGED = "<another value>"
_ASSIGNMENT = re.compile(
    r"""(?<![\w./=$-])(?P<name>[A-Z][A-Z0-9_]*)=
    (?P<value>'[^'\s][^']*' | "[^"$`\\\s][^"$`\\]*" | [^\s'"$`\\;&|<>()]+)""",
    re.VERBOSE,
)
"""A variable that a command line sets to a literal, as in `API_KEY=abc python train.py`."""
_WORD = r"""'[^']*' | "[^"$`\\]*" | [^\s'"$`\\;&|<>()-][^\s'"$`\\;&|<>()]*"""
_OPTION = re.compile(
    rf"""(?<![^\s'"])(?P<name>--?[A-Za-z][\w.-]*(?=[\s=]) | \+{{0,2}}[a-z][\w.]*(?==))
    (?:=|\s+)(?=(?P<value>{_WORD}))""",
    re.VERBOSE,
)
"""An option with a literal value, as in `--token abc`, `--token=abc` or Hydra's `wandb.api_key=abc`."""
_ARGUMENT = re.compile(r"""(?P<name>)(?P<value>[^\s'"$`\\;&|<>()=]+)""")
"""Any word, which may be a URL with a password."""
_WHOLE_ARGUMENT = re.compile(rf"(?P<name>)(?P<value>{_WORD})", re.VERBOSE)
"""A word with its quotes, which may be a connection string."""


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
    """Mask the credentials in a command line: in its variables, its options and its URLs."""
    return _convert_command(command, lambda name, value: MASK)


def list_hidden_values(run: RunSpec) -> list[str]:
    """Return the hidden values of a run that are not digests."""
    values: dict[str, list[str]] = {}
    _convert_run(run, partial(_collect, values))
    return [value for value in chain(*values.values()) if not is_digest(value) and value != MASK]


def mask_hyperparameters(run: RunSpec) -> RunSpec:
    """Return a run with `MASK` instead of the credentials among its hyperparameters."""
    return _set_hyper(run, convert_setting(run.algorithm.hyper, lambda name, value: MASK))


def protect_hyperparameters(config: AlgorithmConfig) -> None:
    """Mask the credentials among an algorithm's hyperparameters in the output and the errors of this process."""
    values: dict[str, list[str]] = {}
    convert_setting(config.hyper, partial(_collect, values))
    PRIVATE_VALUES.update(*values.values())


def convert_setting(value: Any, convert: Converter, name: str = "") -> Any:
    """Convert the credentials in a hyperparameter, or in a mapping or a list of them."""
    if isinstance(value, dict):
        return {key: convert_setting(item, convert, str(key)) for key, item in value.items()}
    if type(value) in (list, tuple):
        return type(value)(convert_setting(item, convert, name) for item in value)
    if isinstance(value, str) and _is_hidden_setting(name, value):
        return convert(name, value)
    return value


def mask_differences(old: RunSpec, new: RunSpec) -> tuple[RunSpec, RunSpec]:
    """Mask the hidden values of two runs, with placeholders that differ only if the values are known to."""
    if len(old.algorithm.programs) != len(new.algorithm.programs):
        return mask_hidden_values(old), mask_hidden_values(new)
    old_values: dict[str, list[str]] = {}
    convert_setting(old.algorithm.hyper, partial(_collect, old_values))
    new = _set_hyper(new, convert_setting(new.algorithm.hyper, partial(_compare, old_values)))
    old = mask_hyperparameters(old)
    pairs = list(map(_mask_pair, old.algorithm.programs, new.algorithm.programs, strict=False))
    return _set_programs(old, [pair[0] for pair in pairs]), _set_programs(new, [pair[1] for pair in pairs])


def _mask_pair(old: ProgramSpec, new: ProgramSpec) -> tuple[ProgramSpec, ProgramSpec]:
    # A variable may be passed by name in one run, and have a value in the other.
    values: dict[str, list[str]] = {}
    for program in (old, new):
        _convert_program(program, partial(_collect, values))
    hidden = frozenset({*values, *(entry for entry in (*old.env, *new.env) if "=" not in entry)})
    old_values: dict[str, list[str]] = {}
    _convert_program(old, partial(_collect, old_values), hidden)
    old = _convert_program(old, lambda name, value: MASK, hidden)
    new = _convert_program(new, partial(_compare, old_values), hidden)
    return _mask_unset(old), _mask_unset(new)


def _collect(values: dict[str, list[str]], name: str, value: str) -> str:
    values.setdefault(name, []).append(value)
    return value


def _compare(old_values: dict[str, list[str]], name: str, value: str) -> str:
    """Return the placeholder of a new value, given the remaining old ones of each name."""
    if not old_values.get(name):
        return MASK
    old_value = old_values[name].pop(0)
    return _CHANGED if MASK not in (old_value, value) and are_different(old_value, value) else MASK


def _mask_unset(program: ProgramSpec) -> ProgramSpec:
    """Treat variables that are not set as unchanged, so that results can be read without them."""
    env = [entry if "=" in entry else f"{entry}={MASK}" for entry in program.env]
    return replace(program, env=tuple(env))


def _set_programs(run: RunSpec, programs: list[ProgramSpec]) -> RunSpec:
    if tuple(programs) == run.algorithm.programs:
        return run
    return replace(run, algorithm=replace(run.algorithm, programs=tuple(programs)))


def _set_hyper(run: RunSpec, hyper: dict[str, Any]) -> RunSpec:
    return run if hyper == run.algorithm.hyper else replace(run, algorithm=replace(run.algorithm, hyper=hyper))


def _convert_run(run: RunSpec, convert: Converter) -> RunSpec:
    run = _set_hyper(run, convert_setting(run.algorithm.hyper, convert))
    return _set_programs(run, [_convert_program(program, convert) for program in run.algorithm.programs])


def _convert_program(program: ProgramSpec, convert: Converter, hidden: frozenset[str] = frozenset()) -> ProgramSpec:
    """Convert a program's hidden values, and those of the further variables in `hidden`."""
    env = []
    for entry in program.env:
        name, has_value, value = entry.partition("=")
        if not has_value and _is_passed_setting(name):
            env.append(f"{name}={convert(name, os.environ[name])}")
        elif has_value and (name in hidden or _is_hidden(name, value)):
            env.append(f"{name}={convert(name, value)}")
        else:
            env.append(entry)
    return replace(program, run=_convert_command(program.run, convert), env=tuple(env))


def _is_passed_setting(name: str) -> bool:
    """Return whether a variable that is passed by name has a value to hide and compare, unlike a job's number."""
    return name in os.environ and (not is_machine_variable(name) or is_credential(name, os.environ[name]))


def _convert_command(command: str, convert: Converter) -> str:
    """Convert each credential in a command line once, although several patterns may match it."""
    spans: dict[tuple[int, int], tuple[str, str]] = {}
    for pattern, is_hidden in (
        (_ASSIGNMENT, _is_hidden),
        (_OPTION, _is_hidden_setting),
        (_ARGUMENT, _is_hidden_setting),
        (_WHOLE_ARGUMENT, _is_hidden_setting),
    ):
        for match in pattern.finditer(command):
            start, end = match.span("value")
            value = match["value"][1:-1] if match["value"].startswith(("'", '"')) else match["value"]
            if is_hidden(match["name"], value) and all(end <= first or start >= last for first, last in spans):
                spans[start, end] = match["name"], value
    # Values are compared in the order of their conversion, and a digest may match another pattern than its value did.
    for (start, end), (name, value) in sorted(spans.items(), reverse=True):
        command = command[:start] + convert(name, value) + command[end:]
    return command


def _is_hidden_setting(name: str, value: str) -> bool:
    return is_digest(value) or value == MASK or is_secret_setting(name, value)


def _is_hidden(name: str, value: str) -> bool:
    return is_digest(value) or is_credential(name, value)
