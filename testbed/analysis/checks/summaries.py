"""The caveats of a whole sweep, which are derived from the summaries of its configurations."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain
from operator import attrgetter

from testbed.analysis.checks.control import (
    CONTROL_ACTION,
    SCORE_ACTION,
    conclude,
    describe_control,
    describe_control_score,
)
from testbed.analysis.checks.runs import describe_degraded
from testbed.analysis.measures.summary import Summary
from testbed.listing import format_count
from testbed.record.annotations.scale_error import find_scale_caveats
from testbed.record.caveat import Caveat, find_partial, is_repeated, select_caveats, sort_caveats
from testbed.record.caveat_kinds import Merge, get_kind


def merge_caveats(
    configs: Sequence[tuple[Mapping[str, str], Summary]], goal: str, own: Sequence[Caveat] = ()
) -> tuple[Caveat, ...]:
    """Combine the caveats of a sweep's configurations with its `own`. One that is not common to all names its scope."""
    if len(configs) == 1:
        _, summary = configs[0]
        return sort_caveats(add_sweep_caveats(summary, own))
    merged = merge_similar([(values, summary.caveats) for values, summary in configs])
    merged += _merge_degraded(configs)
    merged += _merge_scale_errors(configs)
    merged += _merge_controls(configs, goal)
    return sort_caveats([*merged, *own])


def add_sweep_caveats(summary: Summary, own: Sequence[Caveat]) -> list[Caveat]:
    """Return the caveats of a configuration and those of its sweep, whose count of runs replaces the other."""
    replaced = find_partial(summary.caveats) if find_partial(own) else None
    return [*(caveat for caveat in summary.caveats if caveat != replaced), *own]


def merge_similar(configs: Sequence[tuple[Mapping[str, str], Sequence[Caveat]]]) -> list[Caveat]:
    """Return one of each group of similar caveats, given the axis values and the caveats of each configuration."""
    if len(configs) == 1:
        return list(configs[0][1])
    groups: dict[tuple[object, ...], list[tuple[str, Caveat]]] = {}
    for values, caveats in configs:
        for caveat in caveats:
            merge = get_kind(caveat.kind).merge
            if merge is not Merge.RECOMPUTED:
                key = attrgetter("kind", *merge.value)(caveat)
                groups.setdefault(key, []).append((_format_scope(values), caveat))

    examples = [group[0][1] for group in groups.values()]
    merged = []
    for example, group in zip(examples, groups.values(), strict=True):
        if not is_repeated(example, examples):
            merged.append(_describe_group(group, len(configs), _find_common_start(example, configs)))
    return merged


def _find_common_start(warning: Caveat, configs: Sequence[tuple[Mapping[str, str], Sequence[Caveat]]]) -> str:
    """Return the first sentences of a warning if the configurations without it have them as a note, and else ""."""
    texts = [[caveat.text for caveat in caveats if caveat.kind == warning.kind] for _, caveats in configs]
    for start in chain.from_iterable(texts):
        if warning.text.startswith(f"{start}. ") and all(start in own or warning.text in own for own in texts):
            return f"{start}. "
    return ""


def _format_scope(values: Mapping[str, str]) -> str:
    return ", ".join(f"{axis}={value}" for axis, value in values.items())


def _describe_group(group: Sequence[tuple[str, Caveat]], num_configs: int, common_start: str) -> Caveat:
    """Return the caveat that represents a group, with its scope unless every configuration has it.

    `common_start` holds for every configuration, so the scope follows it.
    """
    scope, caveat = group[0]
    if get_kind(caveat.kind).shows_last:
        scope, caveat = group[-1]
    if caveat.kind == "excluded":  # it counts and lists the runs of one configuration
        caveat = replace(caveat, details=tuple(f"With {own}: {line}" for own, item in group for line in item.details))
    elif sum(other == caveat for _, other in group) >= num_configs:
        return caveat
    if len(group) > 1:
        scope += f" (similarly in {format_count(len(group) - 1, 'other configuration')})"
    return replace(caveat, text=f"{common_start}With {scope}: {caveat.text.removeprefix(common_start)}")


def _merge_degraded(configs: Sequence[tuple[Mapping[str, str], Summary]]) -> Iterator[Caveat]:
    runs = []
    labels = []
    for values, summary in configs:
        runs += [f"{_format_scope(values)}, {run}" for run in summary.degraded]
        labels += _list_degraded_labels(summary)
    return describe_degraded(runs, labels)


def _list_degraded_labels(summary: Summary) -> list[str]:
    return [label for label, count in summary.degraded_counts.items() if count]


def _merge_scale_errors(configs: Sequence[tuple[Mapping[str, str], Summary]]) -> Iterator[Caveat]:
    errors = {}
    labels = {}
    for values, summary in configs:
        for label, error in summary.scale_errors.items():
            name = f"{_format_scope(values)}, {label}"
            errors[name] = error
            labels[name] = label
    for caveat in find_scale_caveats(errors):
        subject = dict.fromkeys(labels[name] for name in caveat.subject)
        yield replace(caveat, subject=tuple(subject))


def _merge_controls(configs: Sequence[tuple[Mapping[str, str], Summary]], goal: str) -> Iterator[Caveat]:
    conclusions: dict[tuple[str, str], list[str]] = {}
    for _, summary in configs:
        rows = summary.algorithms
        if summary.has_target and select_caveats(describe_control(rows, goal)):
            conclusions.setdefault(("faster", CONTROL_ACTION), []).append(conclude(rows, None, summary.gaining_sites))
        if not summary.has_target and any(describe_control_score(rows, summary.metric)):
            conclusion = conclude(rows, summary.metric, summary.gaining_sites)
            conclusions.setdefault(("better", SCORE_ACTION), []).append(conclusion)
    for (quality, action), found in sorted(conclusions.items()):
        text = f"No algorithm is clearly {quality} than the control in {len(found)} of {len(configs)} configurations"
        if found[0] and len(set(found)) == 1:
            text += f", where {found[0]}"
        yield Caveat("control", "warning", text, action=action)
