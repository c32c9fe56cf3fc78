"""The `tune` section: a grid of learning rates, or a search with an equal number of trials for each algorithm."""

from typing import Annotated, Any, Literal, Self

from pydantic import AfterValidator, Field, PlainValidator, TypeAdapter, field_validator, model_validator

from testbed.api.search import Range
from testbed.spec.parsing.diagnostics import field_error, value_error
from testbed.spec.parsing.key_aliases import PREFERRED_KEYS
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.units import Percent
from testbed.spec.sections.algorithms import MAX_LR
from testbed.spec.sections.entry_training import OPTIONS
from testbed.spec.sections.seeds import parse_seeds
from testbed.spec.sections.target import TargetKey

LR, MOMENTUM = "lr", "sgd_momentum"
"""Keys of an algorithm entry that override the workload."""
EFFECTIVE_LR = "effective_lr"
"""Key of a search space that stands for lr / (1 - momentum)."""
MAX_TRIALS = 1000
LearningRate = Annotated[float, Field(gt=0, le=MAX_LR, strict=False)]
Momentum = Annotated[float, Field(ge=0, lt=1, strict=False)]


class RangeSection(Section):
    """An interval of values."""

    min: Annotated[int | float, Field(examples=["1"])]
    max: Annotated[int | float, Field(examples=["100"])]
    log: bool | None = None
    """Whether to sample on a logarithmic scale; by default, if `max` is at least ten times a positive `min`."""

    @model_validator(mode="after")
    def _check_bounds(self) -> Self:
        if self.max <= self.min:
            raise field_error(f"must be greater than min ({self.min:g}), got {self.max:g}.", "max")
        if self.log and self.min <= 0:
            raise field_error(f'must be positive on a logarithmic scale, got {self.min:g}; use "log: false".', "min")
        return self


@accepts(list[Any], RangeSection, dict[str, list[Any] | RangeSection])  # the last for optimizer_options
def _parse_values(value: Any) -> Range | tuple[Any, ...]:
    """Parse a range or a list of choices."""
    if isinstance(value, dict):
        section = RangeSection.model_validate(value)
        is_log = 0 < 10 * section.min <= section.max * (1 + 1e-9) if section.log is None else section.log
        return Range(section.min, section.max, is_log)
    if not isinstance(value, list | tuple) or not value:
        raise value_error("a list of values, or a range such as {min: 1, max: 100}", value)
    return tuple(value)


def _parse_numbers(kind: Any) -> PlainValidator:
    """Return a validator for a range or a list of real numbers of the given type."""

    @accepts(list[float], RangeSection)
    def parse(value: Any) -> Range | tuple[float, ...]:
        if not isinstance(values := _parse_values(value), Range):
            return tuple(TypeAdapter(list[kind]).validate_python(list(values)))
        bounds = TypeAdapter(dict[str, kind]).validate_python({"min": values.low, "max": values.high})
        return Range(float(bounds["min"]), float(bounds["max"]), values.log)

    return PlainValidator(parse)


def _check_distinct(rates: Range | tuple[float, ...]) -> Range | tuple[float, ...]:
    """Require learning rates that remain distinct when formatted as directory names."""
    names = [] if isinstance(rates, Range) else [f"{rate:g}" for rate in rates]
    if duplicates := [name for index, name in enumerate(names) if name in names[:index]]:
        raise ValueError(f"duplicate learning rate {duplicates[0]}.")
    return rates


def _flatten_options(space: dict[str, Any]) -> dict[str, Any]:
    """Give each of the optimiser's options in a search space its own key, such as `optimizer_options.eps`."""
    flat: dict[str, Any] = {}
    for key, values in space.items():
        if PREFERRED_KEYS.get(key, key) == OPTIONS and isinstance(values, dict):
            flat |= {f"{OPTIONS}.{option}": item for option, item in values.items()}
        else:
            flat[key] = values
    return flat


class TuneSection(Section):
    """Hyperparameter search for each algorithm, using separate seeds and held-out data."""

    lr: Annotated[
        Any, _parse_numbers(LearningRate), AfterValidator(_check_distinct), Field(examples=["[0.05, 0.1, 0.2]"])
    ] = ()
    """A tuple of learning rates or, with `trials`, also a `Range`. Empty selects a range around the workload's."""
    effective_lr: Annotated[Any, _parse_numbers(LearningRate), Field(examples=["{min: 0.1, max: 1}"])] = ()
    """Values of lr / (1 - momentum) to search instead of `lr`. Their optimum depends little on the momentum."""
    seeds: Annotated[tuple[int, ...], PlainValidator(parse_seeds), Field(examples=["[101, 102]"])] = (1001,)
    engine: Annotated[Literal["virtual", "sim"], Field(examples=["sim"])] = "sim"
    validation: Annotated[Percent, Field(gt=0, le=0.5, examples=["10%"])] = 0.1
    """Fraction of the training data held out for validation, following the 45,000/5,000 CIFAR-10 split of He et al.
    (2016), unless the loader has a validation split.
    """
    finalists: Annotated[int | None, Field(ge=1, examples=["5"])] = None
    """Number of fastest algorithms that advance from tuning to the full experiment; all by default."""
    keep: Annotated[tuple[str, ...], Field(strict=False, examples=["[fedavg, ssgd]"])] = ()
    """Labels of algorithms that advance even if they are not among the `finalists`."""
    target: TargetKey | None = None
    """Target on the validation data; by default, that of the horizon."""
    trials: Annotated[int | None, Field(ge=1, le=MAX_TRIALS, examples=["16"])] = None
    """Number of configurations per algorithm. If None, only the learning rates in `lr` are tried."""
    momentum: Annotated[Any, _parse_numbers(Momentum), Field(examples=["[0, 0.9]"])] = ()
    space: Annotated[
        dict[str, dict[str, Annotated[Any, PlainValidator(_parse_values)]]],
        Field(default_factory=dict, examples=["{fedavg: {local_steps: {min: 1, max: 100}}}"]),
    ]
    """Hyperparameters to search in addition to, or instead of, those that an algorithm declares, by label.

    The values under "*" replace the declared ones in every algorithm that searches the hyperparameter.
    """
    extensions: Annotated[bool, Field(examples=["true"])] = False
    """Whether to search each algorithm's `extension_space` as well. Naming an extension in `space` always does."""

    @field_validator("space", mode="before")
    @classmethod
    def _flatten_options(cls, spaces: Any) -> Any:
        if not isinstance(spaces, dict):
            return spaces
        return {label: _flatten_options(space) if isinstance(space, dict) else space for label, space in spaces.items()}

    @model_validator(mode="after")
    def _check_keep(self) -> Self:
        if self.keep and self.finalists is None:
            raise field_error('has no effect without a limit; add e.g. "finalists: 3", or remove it.', "keep")
        return self

    @model_validator(mode="after")
    def _check_budget(self) -> Self:
        if self.lr and self.effective_lr:
            raise field_error('cannot be combined with "lr"; remove one.', EFFECTIVE_LR)
        if self.trials is not None:
            return self
        searched = [LR] if isinstance(self.lr, Range) else []
        searched += [key for key in (EFFECTIVE_LR, "momentum", "space", "extensions") if getattr(self, key)]
        if searched:
            raise field_error('requires a budget; add e.g. "trials: 16".', searched[0])
        if not self.lr:
            raise field_error('missing required key; use e.g. "lr: [0.05, 0.1, 0.2]", or "trials: 16".', "lr")
        if len(self.lr) < 2:
            raise field_error(f"too few values: expected at least 2, got {len(self.lr)}.", "lr")
        return self
