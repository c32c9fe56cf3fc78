"""Experiments next to each other: their curves on the same axes, one table, and the settings that differ."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import cycle
from typing import TypeAlias

from testbed.analysis.figures.styles import COLOURS
from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.text.headline import NOTHING, score_notes, seconds, three_digits, time_notes
from testbed.record.provenance.collect import provenance_differences
from testbed.record.run_dir import RunFolder
from testbed.record.spec_diff import changed_settings, summary
from testbed.spec.metric import METRICS
from testbed.spec.run import RunSpec
from testbed.web.chart import Chart, Stroke, draw, strokes
from testbed.web.link_diff import diff_links
from testbed.web.runs import Run
from testbed.web.summary import Curve, Digest

DASHES = ("", "6 4", "2 3", "12 3 2 3", "14 5", "6 3 2 3 2 3", "1 5", "3 8")
"""of the first experiments' lines, in pixels."""
MOST_VALUES = 4
"""that a cell lists of a setting with many, such as links' rates."""
_LINK_KEYS = ("network.links", "network.sites.lan")
_ALGORITHM_KEYS = ("workload", "horizon.evaluate_every")
"""Settings that do not apply to programs, whose specs hold placeholders for them."""


@dataclass(frozen=True)
class Experiment:
    """One of those compared."""

    path: str
    """of its folder, below the served one; empty for that itself."""
    name: str
    runs: tuple[Run, ...]
    digest: Digest
    curves: tuple[Curve, ...]
    """of its records, or as far as its runs have come."""
    spec: RunSpec | None
    """of any of its runs."""
    under_way: tuple[str, ...]
    """how far commands are that carry out runs of it."""
    report: str
    """its file; empty while there is none."""

    @property
    def algorithms(self) -> list[str]:
        """The fastest first, then those without a finished run."""
        ranked = [one.algorithm for one in self.digest.summary.algorithms] if self.digest.summary else []
        return list(dict.fromkeys([*ranked, *(run.folder.parent.name for run in self.runs)]))


Cell: TypeAlias = tuple[str, str]
"""A number, and the range that goes on a second line."""


def charts(experiments: Sequence[Experiment], only: str = "") -> list[Chart]:
    """All curves on the same axes, of one algorithm or of all; a chart for each metric.

    Colours identify algorithms, with or without a filter, and dashes identify experiments. Colours identify
    experiments only if these have a single algorithm, or if one is selected and the dash patterns run out.
    """
    by_label, by_experiment = _assign_strokes(experiments), strokes(one.name for one in experiments)
    labels = {label for label in by_label if only in ("", label)}
    colour_experiments = len(by_label) == 1 or (len(labels) == 1 and len(experiments) > len(DASHES))
    drawn: dict[str, list[tuple[Stroke, Curve]]] = defaultdict(list)
    goals: dict[str, set[float]] = defaultdict(set)
    for one, dashes in zip(experiments, cycle(DASHES), strict=False):
        for curve in one.curves:
            if curve.label in labels and one.spec is not None:
                stroke = by_label[curve.label]
                if len(experiments) > 1:
                    apart = by_experiment[one.name] if colour_experiments else replace(stroke, dashes=dashes)
                    stroke = replace(apart, name=f"{curve.label}, {one.name}")
                drawn[one.spec.horizon.metric].append((stroke, curve))
                goals[one.spec.horizon.metric].add(one.spec.horizon.target)
    return [
        draw(METRICS[name].words, curves, METRICS[name], goals[name], max(curve.times[-1] for _, curve in curves))
        for name, curves in drawn.items()
    ]


def _assign_strokes(experiments: Sequence[Experiment]) -> dict[str, Stroke]:
    """Give each algorithm its colour from the first experiment that has it, or a free one if that is taken."""
    assigned: dict[str, Stroke] = {}
    for experiment in experiments:
        taken = {stroke.colour for stroke in assigned.values()}
        added = {
            label: stroke
            for label, stroke in strokes(experiment.algorithms, experiment.digest.controls).items()
            if label not in assigned
        }
        reserved = taken | {stroke.colour for stroke in added.values()}
        free = (colour for colour in COLOURS if colour not in reserved)
        for label, stroke in added.items():
            assigned[label] = replace(stroke, colour=next(free, stroke.colour)) if stroke.colour in taken else stroke
    return assigned


def describe_workload(spec: RunSpec) -> str:
    """Name the model and the dataset of a run. Those of a program are unknown."""
    return "custom programs" if spec.algorithm.programs else f"{spec.workload.model} on {spec.workload.data}"


def headings(one: Experiment) -> tuple[str, ...]:
    """Of an experiment's columns in the table."""
    if one.digest.summary is None:
        return ("time to target", "time per epoch", "at the end", "runs")
    goal, metric = one.digest.summary.goal, one.digest.summary.metric
    return (f"time to {goal}", "time per epoch", f"final {metric.name}", "runs that reach it")


def table(experiments: Sequence[Experiment]) -> dict[str, list[Cell]]:
    """A row for each algorithm, in the first experiment's order, with the cells of all experiments."""
    labels = dict.fromkeys(label for one in experiments for label in one.algorithms)
    return {label: [cell for one in experiments for cell in _numbers(one.digest, label)] for label in labels}


def describe_intervals(experiments: Sequence[Experiment]) -> str:
    """Return the note that explains the second lines of the table; empty if no algorithm has several seeds."""
    summaries = [one.digest.summary for one in experiments if one.digest.summary]
    seeds = max((one.seeds for summary in summaries for one in summary.algorithms), default=0)
    return f"Median times and mean scores, with {interval_name(seeds)}." if seeds > 1 else ""


def _numbers(digest: Digest, label: str) -> list[Cell]:
    summary = digest.summary
    found = [one for one in summary.algorithms if one.algorithm == label] if summary is not None else []
    if summary is None or not found:
        return [(NOTHING, "")] * 4
    one, metric, final = found[0], summary.metric, found[0].final
    return [
        (seconds(one.time.middle, one.limit), "; ".join(time_notes(one))),
        (f"{three_digits(one.epoch.middle)} s" if one.epoch else NOTHING, ""),
        (metric.shown(final.middle, 1), "".join(score_notes(metric, final, one.seeds))) if final else (NOTHING, ""),
        (f"{one.reached} of {one.seeds}", ""),
    ]


def settings(experiments: Sequence[Experiment]) -> dict[str, list[str]]:
    """The settings that differ, as experiment files name them, with each experiment's value."""
    first, *others = experiments
    changed = [_changed(first, other) for other in others]
    rows = {}
    for name in dict.fromkeys(name for its in changed for name in its):
        own = next(its[name][0] for its in changed if name in its)
        rows[name] = [own, *(its[name][1] if name in its else own for its in changed)]
        for column, experiment in enumerate(experiments):
            if name != "workload" and name.startswith(_ALGORITHM_KEYS) and _runs_only_programs(experiment):
                rows[name][column] = NOTHING
    specs = [one.spec for one in experiments if one.spec is not None]
    if len(specs) == len(experiments):
        rows = {name: cells for name, cells in rows.items() if not name.startswith(_LINK_KEYS)} | diff_links(specs)
    return rows


def _changed(first: Experiment, other: Experiment) -> dict[str, tuple[str, str]]:
    """Both values of each setting that differs, by its name."""
    found: dict[str, tuple[str, str]] = {}
    for name, of in (
        ("algorithms", lambda one: ", ".join(sorted(one.algorithms))),
        ("seeds", _seeds),
        ("target", _target),
    ):
        if of(first) != of(other):
            found[name] = of(first), of(other)
    specs, theirs = first.digest.specs, other.digest.specs
    shared = [label for label in specs if label in theirs]
    pairs = [(label, specs[label], theirs[label]) for label in shared]
    if not pairs and first.spec is not None and other.spec is not None:
        pairs = [("", first.spec, replace(other.spec, algorithm=first.spec.algorithm))]
    by_label = {label: dict(_settings(old, replace(new, seed=old.seed))) for label, old, new in pairs}
    for label, its in by_label.items():
        for name, values in its.items():
            everywhere = all(one.get(name) == values for one in by_label.values())
            found[name if everywhere else f"{name} ({label})"] = values
    if first.spec and other.spec and (_runs_only_programs(first) or _runs_only_programs(other)):
        found = {name: values for name, values in found.items() if not name.startswith(_ALGORITHM_KEYS)}
        if describe_workload(first.spec) != describe_workload(other.spec):
            found["workload"] = describe_workload(first.spec), describe_workload(other.spec)
    return found


def _runs_only_programs(experiment: Experiment) -> bool:
    return all(spec.algorithm.programs for spec in (experiment.spec, *experiment.digest.specs.values()) if spec)


def _settings(old: RunSpec, new: RunSpec) -> Iterator[tuple[str, tuple[str, str]]]:
    by_name: dict[str, list[tuple[str, str]]] = {}
    for change in changed_settings(old, new):
        pair = (change.old, change.new) if change.old or change.new else ("from a file", "from a different file")
        by_name.setdefault(change.name, []).append(pair)
    for name, values in by_name.items():
        before, after = (list(dict.fromkeys(side)) for side in zip(*values, strict=True))
        yield name, (_listed(before), _listed(after))


def _listed(values: Sequence[str]) -> str:
    return ", ".join(values[:MOST_VALUES]) + (", ..." if len(values) > MOST_VALUES else "")


def _seeds(one: Experiment) -> str:
    return ", ".join(map(str, sorted({int(run.folder.name.partition("=")[2]) for run in one.runs})))


def _target(one: Experiment) -> str:
    return "" if one.spec is None else METRICS[one.spec.horizon.metric].goal(one.spec.horizon.target)


def other_code(experiments: Sequence[Experiment]) -> list[str]:
    """A line for each experiment whose latest run was made by other code than the first one's."""
    made = {}
    for one in experiments:
        done = [run for run in one.runs if run.ended]
        if done and one.spec is not None:
            made[one.name] = RunFolder(max(done, key=lambda run: run.changed).folder).provenance(one.spec)
    lines = []
    for path, provenance in list(made.items())[1:]:
        first = next(iter(made))
        if changes := provenance_differences(made[first], provenance):
            lines.append(f"{path} was made by other code than {first}: {summary(changes)}")
    return lines
