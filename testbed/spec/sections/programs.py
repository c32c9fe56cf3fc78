"""The `programs` of an experiment file: distributed programs of the user's own, which run on its network unchanged."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Sequence
from typing import Annotated, Any, TypeAlias

from pydantic import BeforeValidator, Field, PlainValidator, TypeAdapter, ValidationInfo, field_validator

from testbed.spec.catalogue import Context
from testbed.spec.folder_names import is_valid_name
from testbed.spec.parsing.diagnostics import refusal, shown
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import Duration
from testbed.spec.run import AlgorithmChoice, OwnProgram
from testbed.spec.sections.algorithms import LABEL, LABEL_RULE


def _hosts(value: Any) -> tuple[str, ...]:
    names = [value] if isinstance(value, str) else value
    if not isinstance(names, (list, tuple)) or names == [] or not all(isinstance(name, str) for name in names):
        raise ValueError(f"{shown(value)} does not name hosts; write them like [w1, w3].")
    return tuple(names)


class ProgramSection(Section):
    """A program, and where and when it starts; see `OwnProgram`."""

    run: Annotated[str, Field(examples=["python train.py"])]
    on: Annotated[tuple[str, ...], PlainValidator(_hosts), Field(examples=["[w1, w3]"])] = ()
    after: Annotated[Duration, Field(examples=["5 s"])] = 0.0
    service: bool = False

    @field_validator("run")
    @classmethod
    def _has_words(cls, run: str) -> str:
        try:
            words = shlex.split(run)
        except ValueError as error:
            raise ValueError(f"{shown(run)} is no command: {str(error).lower()}.") from None
        if not words:
            raise ValueError("an empty command runs nothing; write one like: python train.py")
        return run


def _spelt_out(value: Any) -> Any:
    return {"run": value} if isinstance(value, str) else value


_PROGRAM = TypeAdapter(Annotated[ProgramSection, BeforeValidator(_spelt_out)])
_PROGRAMS = TypeAdapter(list[Annotated[ProgramSection, BeforeValidator(_spelt_out)]])


def _programs(value: Any, info: ValidationInfo) -> tuple[AlgorithmChoice, ...]:
    """Programs that run together are a list. A mapping has several such lists, to be compared, each with its name."""
    folder = str(Context.of(info).folder.resolve())
    if isinstance(value, dict) and value and "run" not in value:
        if wrong := next((name for name in value if not is_valid_name(name, LABEL)), None):
            raise refusal(f"{shown(wrong)} cannot name a folder; {LABEL_RULE}", wrong)
        named = _NAMED.validate_python(value)
    else:
        together = _together(value)
        named = {_name_of(together): together}
    return tuple(AlgorithmChoice(name, name, programs=one, folder=folder) for name, one in named.items())


def _together(value: Any) -> tuple[OwnProgram, ...]:
    if isinstance(value, (str, dict)):
        sections = [_PROGRAM.validate_python(value)]
    elif isinstance(value, list) and value:
        sections = _PROGRAMS.validate_python(value)
    else:
        raise ValueError(f"{shown(value)} is not a list of programs; write one like {SAMPLE}.")
    return tuple(OwnProgram(one.run, one.on, one.after, one.service) for one in sections)


_NAMED = TypeAdapter(dict[str, Annotated[Any, PlainValidator(_together)]])


def _name_of(programs: Sequence[OwnProgram]) -> str:
    """Name programs after the first one that is awaited: "train" for `torchrun train.py`."""
    words = next((one for one in programs if not one.service), programs[0]).words
    script = next((word for word in words if word.endswith(".py")), words[0])
    return re.sub(r"[^\w.-]+|^[^A-Za-z0-9]+", "", os.path.basename(script).removesuffix(".py"))[:64] or "program"


SAMPLE = "[python train.py]"
Programs: TypeAlias = Annotated[tuple[AlgorithmChoice, ...], PlainValidator(_programs), Field(examples=[SAMPLE])]
"""Each runs in the place of an algorithm."""
