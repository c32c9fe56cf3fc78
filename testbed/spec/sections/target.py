"""The target that algorithms are to reach: `target: 80 %` or `target: {loss: 0.5}`."""

from __future__ import annotations

import re
from decimal import Decimal, InvalidOperation
from typing import Annotated, Any, ClassVar, TypeAlias

from pydantic import Field, PlainValidator, ValidationError

from testbed.spec.metric import METRICS
from testbed.spec.parsing.diagnostics import shown, unknown
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import SHARE, Percent, parse


class _Target(Section):
    key_kind: ClassVar[str] = "a metric"

    accuracy: Annotated[Percent, Field(gt=0, examples=["80 %"])] = 0.0
    worst: Annotated[Percent, Field(gt=0, examples=["70 %"])] = 0.0
    """accuracy for the worker that the model serves worst."""
    loss: Annotated[float, Field(gt=0, examples=["0.5"])] = 0.0
    perplexity: Annotated[float, Field(gt=1, examples=["6"])] = 0.0


def _goal(value: Any) -> tuple[str, float]:
    """The metric and its target value."""
    if not isinstance(value, dict):
        share = parse(value, SHARE)
        if share == 0:
            raise ValueError(f'{shown(value)} must be more than 0; write it like "80 %".')
        return "accuracy", share
    if len(value) != 1:
        raise ValueError(f'{shown(value)} is not one target; write "80 %", or one like "{{loss: 0.5}}".')
    ((metric, target),) = _Target.model_validate(value).model_dump(exclude_unset=True).items()
    return metric, target


Goal: TypeAlias = Annotated[tuple[str, float], PlainValidator(_goal), Field(examples=["80 %"])]

_NAMED = re.compile(r"\{?\s*([A-Za-z_]+)(?:\s*[:=]\s*|\s+)(.+?)\s*\}?")


def read_goal(text: str, metric: str) -> tuple[str, float]:
    """Read a target from a command line: "75 %", "0.75", "loss 0.5", "perplexity: 6".

    Where none is named, it is of the experiment's own `metric`. ValueError says what to write instead.
    """
    named = _NAMED.fullmatch(text.strip())
    name, value = (named[1], named[2]) if named else (metric, text.strip())
    if name not in METRICS:
        raise ValueError(unknown(name, "a metric", METRICS))
    if not named and value.endswith("%") and not METRICS[name].rises:
        name = "accuracy"
    try:
        number = Decimal(value)
    except InvalidOperation:
        checked: Any = value
    else:
        share = METRICS[name].rises and number.is_finite() and 0 < number < 1
        checked = f"{100 * number:f} %" if share else value if METRICS[name].rises else float(number)
    try:
        return _goal({name: checked})
    except ValidationError as error:
        raise ValueError(str(error.errors()[0]["msg"])) from None
