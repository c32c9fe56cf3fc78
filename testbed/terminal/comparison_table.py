"""The comparison as a table, in colour or as plain text."""

from __future__ import annotations

from rich.box import SIMPLE_HEAD
from rich.table import Table
from rich.text import Text

from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.summary import AlgorithmSummary, Summary
from testbed.analysis.text.headline import (
    NOTHING,
    joules,
    megabytes,
    score_notes,
    seconds,
    short_factor,
    three_digits,
    time_notes,
)
from testbed.analysis.text.scores import format_score_note, format_score_table
from testbed.record.scale_error import format_scale_warning
from testbed.spec.metric import ACCURACY

WHOLE_NAME = 20
"""Characters of an algorithm's name that are never broken. Where a terminal is narrow, ranges over seeds are."""


def table(summary: Summary) -> Table:
    """Return the comparison, fastest first, with notes on lost and degraded runs below it.

    Every row has a second line with details of the first, so that it fits a narrow terminal.
    """
    whole = Table(
        title=Text(f"{summary.experiment}: time to {summary.goal}{_of_what(summary)}"),
        caption=Text("\n".join(_notes(summary))),
        caption_justify="left",
        box=SIMPLE_HEAD,
        padding=0,
        pad_edge=False,
        leading=1,
    )
    longest = max((len(one.algorithm) for one in summary.algorithms), default=0)
    whole.add_column(Text("algorithm"), overflow="fold", no_wrap=longest <= WHOLE_NAME, min_width=10)
    time, final = f"time\nto {summary.short_goal}", f"final\n{summary.metric.name}"
    sent = "MB sent" + ",\nenergy" * _tells_energy(summary)
    epoch = ["s per\nepoch"] * _tells_epochs(summary)
    for heading in (time, *epoch, "speed-up", sent, "rounds,\nsamples", final, "compute/\ntransfer/\nwait"):
        ranges = heading in (time, final)
        whole.add_column(
            Text(heading), justify="right", overflow="fold", no_wrap=not ranges, min_width=8 if ranges else None
        )
    for one in summary.algorithms:
        whole.add_row(*_row(one, summary))
    return whole


def score_table(summary: Summary) -> Table | None:
    """Return both scores of the decentralised methods; None if there are none."""
    if not (rows := format_score_table(summary)):
        return None
    scores = Table(caption=Text(format_score_note(summary)), caption_justify="left", box=SIMPLE_HEAD, pad_edge=False)
    for index, heading in enumerate(rows[0]):
        text = Text(heading.replace(": ", "\n").replace(" (", "\n("))
        scores.add_column(text, justify="right" if index else "left", overflow="fold")
    for row in rows[1:]:
        scores.add_row(*map(Text, row))
    return scores


def _tells_energy(summary: Summary) -> bool:
    return any(one.energy for one in summary.algorithms)


def _tells_epochs(summary: Summary) -> bool:
    return any(one.epoch for one in summary.algorithms)


def _of_what(summary: Summary) -> str:
    """Return what a percentage refers to; other metrics are named by the target itself."""
    return " test accuracy" if summary.metric is ACCURACY else ""


def _row(one: AlgorithmSummary, summary: Summary) -> list[Text]:
    """Return one algorithm's cells, in the order of the headings."""
    metric, final, shares = summary.metric, one.final, one.shares
    end = [NOTHING] if final is None else [metric.shown(final.middle, 1), *score_notes(metric, final, one.seeds)]
    if one.replicas is not None:
        end += [f"worst {metric.shown(one.replicas.worst, 1).removesuffix(' %')}", f"apart {one.replicas.distance:.2g}"]
    energy = [] if one.energy is None else [joules(one.energy.to_target.middle), f"of {joules(one.energy.whole)}"]
    return [
        _cell(Text(one.algorithm, style="bold"), f"{one.seeds} seed{'s' if one.seeds != 1 else ''}"),
        _cell(Text(seconds(one.time.middle, one.limit), style="bold"), *time_notes(one)),
        *[_cell(Text(NOTHING if one.epoch is None else three_digits(one.epoch.middle)))] * _tells_epochs(summary),
        _cell(Text("control" if one.control else short_factor(one.speedup))),
        _cell(Text(megabytes(one.payload_to_target)), "" if one.control else f"of {megabytes(one.payload)}", *energy),
        _cell(Text(_count(one.rounds)), _count(one.samples)),
        _cell(Text(end[0]), *end[1:]),
        _cell(Text(NOTHING if shares is None else "/".join(f"{100 * s:.0f}" for s in shares.values()) + " %")),
    ]


def _cell(first: Text, *more: str) -> Text:
    """Return a cell whose further lines are dimmed."""
    for line in more:
        first = Text.assemble(first, ("\n" + line, "not bold dim"))
    return first


def _count(value: float | None) -> str:
    return NOTHING if value is None else f"{value:,.0f}"


def _speedups_in_words(summary: Summary) -> list[str]:
    """Say what speed-ups refer to, and what the answer below the table has in brackets."""
    if len(summary.ranked) < 2:
        return []
    slowest = ", the slowest" if summary.baseline == summary.ranked[-1].algorithm else ""
    known = any(one.speedup is not None and one.speedup.interval for one in summary.algorithms)
    brackets = "; [in brackets] its 95 % confidence interval" if known else ""
    return [f"Speed-up: over {summary.baseline}{slowest}{brackets}."]


def _notes(summary: Summary) -> list[str]:
    """Return the notes below the table."""
    seeds = max((one.seeds for one in summary.algorithms), default=1)
    notes = [
        "Time: until the first evaluated model reaches the target"
        + (f" and it holds for {summary.sustain} consecutive evaluations" if summary.sustain > 1 else "")
        + (f"; median and {interval_name(seeds)}" if seeds > 1 else "")
        + ". "
        + (
            f"Models are evaluated every {summary.resolution:g} s or every round, whichever is longer."
            if summary.resolution
            else "Programs report when they evaluate one."
        ),
        *["Epoch: all workers together process as many samples as there are."] * _tells_epochs(summary),
        *_speedups_in_words(summary),
        "MB sent: by all nodes until the target, and in the whole run.",
        "Rounds, samples: until the target; each algorithm counts its own rounds.",
        *["Energy: what the devices use until the target, and in the whole run."] * _tells_energy(summary),
        "Compute/transfer/wait: time that workers compute; else have a message of theirs under way; else wait for "
        "others.",
        *["Final results and workers' time are means over seeds, the rest are medians."] * (seeds > 1),
    ]
    if summary.ends:
        notes.append("Runs end before the horizon, so the end and the whole are not the same for all.")
    if any(one.replicas for one in summary.algorithms):
        notes.append("Worst: the score of the worst worker's own model. Apart: the consensus distance.")
    if summary.truth:
        notes.append(f"Simulated times. {summary.truth}.")
    notes += summary.unlike
    notes += [f"{line}." for line in summary.payload_warnings]
    notes += [f"Not counted: {run}" for run in summary.lost]
    notes += [f"Degraded: {run}" for run in summary.degraded]
    if scaling := format_scale_warning(summary.scale_errors):
        notes.append(f"{scaling}.")
    return notes
