"""Merging of the descriptions of a sweep's configurations into one, with ranges for the numbers that differ."""

import re
from collections import Counter
from collections.abc import Iterable, Sequence

NUMBERS = re.compile(r"(?<![\w.-])(\d+(?:,\d{3})*(?:\.\d+)?(?:e-\d+)?(?:\N{EN DASH}\d+(?:\.\d+)?)?)")
"""A number or a range that is not part of a name."""


def merge_descriptions(descriptions: Iterable[str]) -> str:
    """Merge comma-separated descriptions: "mlp, batch 16" and "mlp, batch 64" become "mlp, batch 16-64"."""
    variants = [re.split(r", (?![^(]*\))", text) for text in descriptions]  # not within parentheses
    return ", ".join(merge_phrases(variants))


def merge_phrases(configs: Iterable[Sequence[str]]) -> list[str]:
    """Merge the phrases of each configuration. A last phrase lists those that only some configurations have."""
    common, others = group_phrases(configs)
    if others:
        common.append(f"in some configurations {' or '.join(others)}")
    return common


def group_phrases(configs: Iterable[Sequence[str]]) -> tuple[list[str], list[str]]:
    """Merge phrases that differ only in numbers. Return those that all configurations have, and the others."""
    distinct = list(dict.fromkeys(map(tuple, configs)))
    if len(distinct) == 1:
        return list(distinct[0]), []
    groups: dict[tuple[int, tuple[str, ...]], list[list[str]]] = {}
    for phrases in distinct:
        repeats: Counter[tuple[str, ...]] = Counter()
        for phrase in filter(None, phrases):
            pieces = NUMBERS.split(phrase)
            words = tuple(pieces[::2])
            repeats[words] += 1
            groups.setdefault((repeats[words], words), []).append(pieces[1::2])
    common: list[str] = []
    others: list[str] = []
    for (_, words), variants in groups.items():
        numbers = [_merge_numbers(column) for column in zip(*variants, strict=True)]
        merged = "".join(word + number for word, number in zip(words, [*numbers, ""], strict=True))
        if len(variants) == len(distinct):
            common.append(merged)
        else:
            others.append(merged)
    return common, others


def _merge_numbers(numbers: Iterable[str]) -> str:
    ends = {end for number in numbers for end in number.split("\N{EN DASH}")}
    ordered = sorted(ends, key=lambda end: float(end.replace(",", "")))
    return "\N{EN DASH}".join(dict.fromkeys([ordered[0], ordered[-1]]))
