"""The `seeds` of an experiment: a list, one number, a range, or `auto`."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Annotated, Any, Self

from pydantic import Field

from testbed.spec.parsing.diagnostics import Issue, KeyPath, find_closest, quote, raise_issues, value_error
from testbed.spec.parsing.section import Section, accepts
from testbed.spec.parsing.spelling import is_keyword
from testbed.spec.parsing.units import Percent

MAX_NUM_SEEDS = 10_000
MAX_SEED = 2**63 - 1
"""Largest seed that fits the int64 columns of the result tables."""
_SEED_RULE = 'use non-negative integers, e.g. "[1, 2]" or "1..3".'
_RANGE = re.compile(r"(\d{1,18})\s*\.\.\s*(\d{1,18})")
MAX_LIKELY_COUNT = 100
"""Largest single seed that may have been meant as a number of seeds."""
MIN_AUTO_SEEDS = 4
"""Number of seeds with which `seeds: auto` starts. Its test can establish nothing with fewer."""


@dataclass(frozen=True)
class StoppingRule:
    """When `seeds: auto` stops adding seeds, unless a lead is established first."""

    max_seeds: int = 30
    """Maximum number of seeds per algorithm."""
    margin: float = 0.1
    """Relative difference in time to target below which two algorithms tie."""


class AutoSeeds(tuple[int, ...]):
    """The seeds that `seeds: auto` has chosen so far. Replacing them with a plain tuple fixes an experiment's seeds."""

    rule: StoppingRule
    counts: Mapping[str, int]
    """Number of seeds by label, counted from the first. An algorithm that is not listed has all of them."""

    @classmethod
    def build(cls, seeds: Iterable[int], rule: StoppingRule, counts: Mapping[str, int]) -> Self:
        """Return the seeds together with their rule and counts."""
        auto = cls(seeds)
        auto.rule = rule
        auto.counts = counts
        return auto


class RuleSection(Section):
    """The budget and the tie margin of `seeds: auto`."""

    max_seeds: Annotated[int, Field(ge=MIN_AUTO_SEEDS, le=MAX_NUM_SEEDS, examples=["30"])] = StoppingRule.max_seeds
    """Maximum number of seeds per algorithm."""
    margin: Annotated[Percent, Field(examples=["10%"])] = StoppingRule.margin
    """Relative difference in time to target below which two algorithms tie."""


class AutoSection(Section):
    """Seeds that are added until a lead or a tie is established."""

    auto: Annotated[RuleSection, Field(examples=["{max_seeds: 30, margin: 10%}"])]

    @classmethod
    def format_unknown_key(cls, key: str) -> str:
        """Return the error message for an unknown key, which shows where the settings belong."""
        return f'{quote(key)} is not a known key; use e.g. "seeds: {cls.format_example()}".'


@accepts(int, list[int], str, AutoSection)
def parse_experiment_seeds(value: Any) -> tuple[int, ...]:
    """Parse the seeds of an experiment: `auto`, `{auto: {...}}`, or anything that `parse_seeds` accepts."""
    if is_keyword(value, "auto"):
        value = {"auto": {}}
    if not isinstance(value, dict):
        if isinstance(value, str) and find_closest(value.casefold(), ["auto"]):
            raise ValueError(f'invalid seeds {quote(value)}; did you mean "auto"?')
        return parse_seeds(value)
    section = AutoSection.model_validate(value).auto
    return AutoSeeds.build(range(1, MIN_AUTO_SEEDS + 1), StoppingRule(section.max_seeds, section.margin), {})


def format_count_hint(value: Any) -> str:
    """Return a hint if the value of `seeds` is one seed that looks like a number of seeds, or else an empty string."""
    if type(value) is not int or not 1 < value <= MAX_LIKELY_COUNT:
        return ""
    return f"seeds: {value} runs only seed {value}; use 1..{value} for {value} seeds, or [{value}] for this one"


@accepts(int, list[int], str)
def parse_seeds(value: Any) -> tuple[int, ...]:
    """Parse a list of seeds, a single seed, or an inclusive range such as `1..3`."""
    if isinstance(value, str) and (match := _RANGE.fullmatch(value.strip())):
        first, last = int(match[1]), int(match[2])
        if not 0 <= last - first < MAX_NUM_SEEDS:
            raise value_error(f'a range of 1 to {MAX_NUM_SEEDS} seeds such as "1..3"', value)
        return tuple(range(first, last + 1))
    entries = value if isinstance(value, list) else [value]
    if len(entries) > MAX_NUM_SEEDS:
        raise ValueError(f"expected at most {MAX_NUM_SEEDS} seeds, got {len(entries)}.")
    seen: set[int] = set()
    issues: list[Issue] = []
    for index, seed in enumerate(entries):
        loc: KeyPath = (index,) if isinstance(value, list) else ()
        if isinstance(seed, bool) or not isinstance(seed, int) or seed < 0:
            issues.append((loc, f"invalid seed {quote(seed)}; {_SEED_RULE}"))
        elif seed > MAX_SEED:
            issues.append((loc, f"must be at most {MAX_SEED}, got {quote(seed)}."))
        elif seed in seen:
            issues.append((loc, f"duplicate seed {seed}."))
        else:
            seen.add(seed)
    raise_issues(issues if entries else [((), f"at least one seed is required; {_SEED_RULE}")])
    return tuple(entries)
