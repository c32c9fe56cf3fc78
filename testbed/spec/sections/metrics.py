"""The `workload.metrics` key, such as `[auc, {function: ./custom.py:recall, direction: max}]`."""

from typing import Annotated, Any, Literal

from pydantic import BeforeValidator, Field, PlainValidator, ValidationInfo

from testbed.spec.catalogue import Context
from testbed.spec.metric import CUSTOM_KEY, METRICS, OPTIONAL_METRICS, MetricConfig
from testbed.spec.parsing.diagnostics import field_error, format_unknown, quote
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.spelling import match_choice
from testbed.spec.user_code import format_unknown_name, is_user_code, resolve_reference

RESERVED_NAMES = (
    "accuracy", "worst", "loss", "perplexity", "algorithm", "seed", "time", "node", "worker", "version", "samples",
    "distance", "score", "sent", "rounds", "energy", "test_samples",
)  # fmt: skip
"""Standard columns of the `metrics` table and of the tables derived from it."""


class CustomMetricSection(Section):
    """User-defined metric."""

    function: Annotated[str, Field(examples=["./custom.py:recall"])]
    direction: Annotated[Literal["max", "min"], Field(examples=["max"])]
    """Whether higher or lower values are better."""
    name: Annotated[str, Field(examples=["recall"])] = ""
    """Name in targets and tables. Defaults to the name of the function."""


@accepts(str, CustomMetricSection)
def _parse_metric(value: Any, info: ValidationInfo) -> MetricConfig:
    if isinstance(value, str):
        if is_user_code(value):
            raise ValueError(f"a custom metric needs a direction; use {{function: {value}, direction: max}} (or min).")
        value = match_choice(value, METRICS)
        if value not in METRICS:
            hint = "For a custom metric, use e.g. {function: ./custom.py:recall, direction: max}."
            raise ValueError(f"{format_unknown(value, 'a metric', OPTIONAL_METRICS)} {hint}")
        return MetricConfig(value)
    section = CustomMetricSection.model_validate(value)
    if not is_user_code(section.function):
        raise field_error(
            format_unknown_name(f"./{section.function}".replace("././", "./"), "a function", ()), "function"
        )
    if section.function.startswith("sklearn."):
        problem = "metrics are called with (outputs, targets), but scikit-learn expects (y_true, y_pred)"
        raise field_error(f"{problem}; call it from a function of your own.", "function")
    name = section.name or section.function.rpartition(":")[2]
    config = MetricConfig(name, resolve_reference(section.function, Context.get(info).base_dir), section.direction)
    if name in RESERVED_NAMES or not CUSTOM_KEY.fullmatch(config.key):
        problem = "is a standard column" if name in RESERVED_NAMES else "is not an identifier"
        raise field_error(f'{quote(name)} {problem}; choose another name, e.g. "name: my_metric".', "name")
    return config


@accepts(str, CustomMetricSection, dict[str, CustomMetricSection])
def _to_list(value: Any) -> Any:
    """Accept a single metric, and a mapping from names to custom metrics."""
    if isinstance(value, dict) and value and all(isinstance(entry, dict) for entry in value.values()):
        return [{"name": name, **entry} for name, entry in value.items()]
    return value if isinstance(value, list) else [value]


MetricsKey = Annotated[
    list[Annotated[MetricConfig, PlainValidator(_parse_metric)]],
    BeforeValidator(_to_list),
    Field(examples=["[auc, f1]"]),
]
