"""The `horizon.target` key, such as `80%` or `{loss: 0.5}`."""

from __future__ import annotations

import re
from decimal import Decimal, InvalidOperation
from typing import Annotated, Any, ClassVar, TypeAlias

from pydantic import Field, PlainValidator, ValidationError

from testbed.spec.metric import METRICS
from testbed.spec.parsing.diagnostics import format_unknown, quote, value_error
from testbed.spec.parsing.section import Section
from testbed.spec.parsing.units import PERCENTAGE, Percent, parse_quantity


class _TargetSection(Section):
    key_kind: ClassVar[str] = "a metric"

    accuracy: Annotated[Percent, Field(gt=0, examples=["80%"])] = 0.0
    worst: Annotated[Percent, Field(gt=0, examples=["70%"])] = 0.0
    """Lowest per-worker accuracy."""
    loss: Annotated[float, Field(gt=0, examples=["0.5"])] = 0.0
    perplexity: Annotated[float, Field(gt=1, examples=["6"])] = 0.0


def _parse_target(value: Any) -> tuple[str, float]:
    """Parse a target into a metric name and a value."""
    if not isinstance(value, dict):
        accuracy = parse_quantity(value, PERCENTAGE)
        if accuracy == 0:
            raise ValueError(f"must be greater than 0, got {quote(value)}.")
        return "accuracy", accuracy
    if len(value) != 1:
        raise value_error('a single target such as "80%" or {loss: 0.5}', value)
    ((metric, target),) = _TargetSection.model_validate(value).model_dump(exclude_unset=True).items()
    return metric, target


TargetKey: TypeAlias = Annotated[tuple[str, float], PlainValidator(_parse_target), Field(examples=["80%"])]

_METRIC_AND_VALUE = re.compile(r"\{?\s*([A-Za-z_]+)(?:\s*[:=]\s*|\s+)(.+?)\s*\}?")


def parse_target_option(text: str, metric: str) -> tuple[str, float]:
    """Parse a command-line target such as "75%", "0.75", "loss 0.5" or "perplexity: 6".

    `metric` is the default if the text does not name one.

    Raises:
        ValueError: If the metric or the value is invalid.
    """
    match = _METRIC_AND_VALUE.fullmatch(text.strip())
    name, value = (match[1], match[2]) if match else (metric, text.strip())
    if name not in METRICS:
        raise ValueError(format_unknown(name, "a metric", METRICS))
    if not match and value.endswith("%") and not METRICS[name].higher_is_better:
        name = "accuracy"
    try:
        number = Decimal(value)
    except InvalidOperation:
        target: Any = value
    else:
        is_fraction = METRICS[name].higher_is_better and number.is_finite() and 0 < number < 1
        target = f"{100 * number:f}%" if is_fraction else value if METRICS[name].higher_is_better else float(number)
    try:
        return _parse_target({name: target})
    except ValidationError as error:
        raise ValueError(str(error.errors()[0]["msg"])) from None
