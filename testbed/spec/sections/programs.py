"""The `programs` section: external distributed programs that run unmodified on the emulated network."""

import os
import re
import shlex
from collections.abc import Sequence
from datetime import UTC, date, datetime
from typing import Annotated, Any

from pydantic import BeforeValidator, Field, PlainValidator, TypeAdapter, ValidationInfo, field_validator

from testbed.spec.catalogue import Context
from testbed.spec.hidden_values import mask_assignments
from testbed.spec.parsing.diagnostics import field_error, format_expected, quote, value_error
from testbed.spec.parsing.directory_names import is_valid_name
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.units import Duration
from testbed.spec.run import AlgorithmConfig, ProgramSpec
from testbed.spec.sections.algorithms import LABEL, LABEL_RULE

METRICS_EXAMPLE = "'val loss (?P<loss>[0-9.]+)'"


def _parse_hosts(value: Any) -> tuple[str, ...]:
    names = [value] if isinstance(value, str) else value
    if not isinstance(names, (list, tuple)) or names == [] or not all(isinstance(name, str) for name in names):
        raise value_error("a host or a list of hosts such as [w1, w3]", value)
    return tuple(names)


def _parse_env(value: Any) -> tuple[str, ...]:
    """Parse a mapping, or a list as for `--env`. A variable without a value is passed by name, as in Docker Compose."""
    if isinstance(value, dict):
        return tuple(_format_variable(name, item, name) for name, item in value.items())
    if not isinstance(value, list):
        raise ValueError("expected a mapping such as {LOGLEVEL: INFO}, or a list of names such as [HF_TOKEN].")
    entries = []
    for index, entry in enumerate(value):
        if not isinstance(entry, str):
            raise field_error(format_expected("NAME or NAME=VALUE", entry), index)
        name, has_value, text = entry.partition("=")
        entries.append(_format_variable(name, text if has_value else None, index))
    return tuple(entries)


def _format_variable(name: str, value: Any, key: str | int) -> str:
    if not re.fullmatch(r"[\w.-]+" if value is None else r"[^=\0]+", name):
        raise field_error(f"invalid variable name {quote(name)}.", key)
    if value is None:
        return name
    if not isinstance(value, (str, int, float)) or "\0" in str(value):
        raise field_error(format_expected("a string or a number", value), key)
    if isinstance(value, bool):
        return f"{name}={str(value).lower()}"
    return f"{name}={value}"


@accepts(str)
def parse_date(value: Any) -> str:
    """Parse a date with an optional time, which is in UTC unless it has an offset, and return it in ISO 8601."""
    try:
        when = datetime.fromisoformat(str(value).replace("Z", "+00:00") if isinstance(value, (str, date)) else "")
    except ValueError:
        raise value_error("a date such as 2027-01-31 or 2027-01-31T12:00", value) from None
    if not 1971 <= when.year <= 2200:
        raise value_error("a date between 1971 and 2200", str(value))
    return when.replace(tzinfo=when.tzinfo or UTC).astimezone(UTC).isoformat()


class ProgramSection(Section):
    """YAML schema of an external program."""

    run: Annotated[str, Field(examples=["python train.py"])]
    on: Annotated[tuple[str, ...], PlainValidator(_parse_hosts), Field(examples=["[w1, w3]"])] = ()
    after: Annotated[Duration, Field(examples=["5 s"])] = 0.0
    service: bool = False
    cuda_as_cpu: bool = False
    timing_only: bool = False
    env: Annotated[tuple[str, ...], PlainValidator(_parse_env), Field(examples=["{LOGLEVEL: INFO}"])] = ()
    metrics: Annotated[str, Field(examples=[METRICS_EXAMPLE])] = ""
    date: Annotated[str, PlainValidator(parse_date), Field(examples=["2027-01-31"])] = ""

    @field_validator("metrics")
    @classmethod
    def _check_pattern(cls, pattern: str) -> str:
        try:
            names = re.compile(pattern).groupindex
        except (re.error, OverflowError) as error:
            raise ValueError(f"invalid regular expression: {error}; use e.g. {METRICS_EXAMPLE}.") from None
        if not names:
            raise ValueError(f"the regular expression has no named group; use e.g. {METRICS_EXAMPLE}.")
        return pattern

    @field_validator("run")
    @classmethod
    def _check_command(cls, run: str) -> str:
        try:
            argv = shlex.split(run)
        except ValueError as error:
            raise ValueError(f"invalid command {quote(run)}: {str(error).lower()}.") from None
        if not argv:
            raise ValueError('empty command; use e.g. "python train.py".')
        return run


def _expand_shorthand(value: Any) -> Any:
    return {"run": value} if isinstance(value, str) else value


_Input = str | ProgramSection | list[str | ProgramSection]
_PROGRAM = TypeAdapter(Annotated[ProgramSection, BeforeValidator(_expand_shorthand)])
_PROGRAMS = TypeAdapter(list[Annotated[ProgramSection, BeforeValidator(_expand_shorthand)]])


@accepts(_Input, dict[str, _Input])
def _parse_programs(value: Any, info: ValidationInfo) -> tuple[AlgorithmConfig, ...]:
    """Parse a group of programs that run together, or a mapping from labels to groups to compare."""
    cwd = str(Context.get(info).base_dir.resolve())
    if isinstance(value, dict) and value and "run" not in value:
        if invalid := next((name for name in value if not is_valid_name(name, LABEL)), None):
            raise field_error(f"invalid label {quote(invalid)}; {LABEL_RULE}", invalid)
        groups = _GROUPS.validate_python(value)
    else:
        group = _parse_group(value)
        groups = {_derive_label(group): group}
    return tuple(AlgorithmConfig(name, name, programs=group, folder=cwd) for name, group in groups.items())


def _parse_group(value: Any) -> tuple[ProgramSpec, ...]:
    if isinstance(value, (str, dict)):
        sections = [_PROGRAM.validate_python(value)]
    elif isinstance(value, list) and value:
        sections = _PROGRAMS.validate_python(value)
    else:
        raise value_error(f"a list of programs such as {EXAMPLE}", value)
    if len({program.date for program in sections} - {""}) > 1:
        raise ValueError('programs that run together share a clock; give "date" only once.')
    return tuple(ProgramSpec(**dict(program)) for program in sections)


_GROUPS = TypeAdapter(dict[str, Annotated[Any, PlainValidator(_parse_group)]])


def mentions_timing_only(value: Any) -> bool:
    """Return whether a `programs` section, which has yet to be validated, has a timing-only program."""
    if isinstance(value, dict):
        return value.get("timing_only") is True or any(map(mentions_timing_only, value.values()))
    return isinstance(value, list) and any(map(mentions_timing_only, value))


def _derive_label(programs: Sequence[ProgramSpec]) -> str:
    """Derive a label from the first non-service program, such as "train" for `torchrun train.py`."""
    argv = next((program for program in programs if not program.service), programs[0]).argv
    argv = [word for word in argv if mask_assignments(word) == word] or ["program"]
    script = next((arg for arg in argv if arg.endswith(".py")), argv[0])
    return re.sub(r"[^\w.-]+|^[^A-Za-z0-9]+", "", os.path.basename(script).removesuffix(".py"))[:64] or "program"


EXAMPLE = "[python train.py]"
Programs = Annotated[tuple[AlgorithmConfig, ...], PlainValidator(_parse_programs), Field(examples=[EXAMPLE])]
"""Program groups, each of which is run like an algorithm."""
