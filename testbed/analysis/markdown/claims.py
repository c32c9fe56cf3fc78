"""Published claims and open questions as a page of Markdown: what is claimed, what our runs show, and what was run."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.analysis.measures.rank_agreement import agreement
from testbed.analysis.measures.speedup import Speedup, faster, quicker
from testbed.analysis.measures.summary import Spread, Summary
from testbed.analysis.measures.sweep import Swept, clearly_faster, winner
from testbed.analysis.text.headline import (
    NOTHING,
    factor_in_words,
    score_in_words,
    seconds,
    short_factor,
    three_digits,
)
from testbed.analysis.text.sweep import verdict
from testbed.spec.claim import Claim, Ending, Study
from testbed.spec.sections.execution import TuneSection

ENOUGH = 0.9
"""share of the smallest claimed factor that counts as reproduced."""
CLOSE = 0.02
"""relative difference from a published score that counts as reproduced."""
RULE = f"""A verdict follows from one rule. **Reproduced**: we find at least {ENOUGH:.0%} of the smallest factor that is
claimed, and the factor's 95 % confidence interval lies above one. **Partly reproduced**: significantly faster, but by
less. **Not reproduced**: not significantly faster. With a single seed there is no interval, and the observed times
decide. The rule is applied to the time to the target, and to the time per epoch, which many papers mean. A published
final score is reproduced if ours is within {CLOSE:.0%} of it.

What is compared are this project's own implementations, on small models and emulated networks, in regimes that we
chose. A verdict holds for the baselines' stated settings only, and says little if the control `local` also reaches the
target. It can neither confirm nor refute what a paper has measured with large models, in long training, against its
authors' own baselines."""


@dataclass(frozen=True)
class Finding:
    """What our runs show for one comparison of a claim."""

    other: str
    claimed: Sequence[float]
    """the lowest and the highest claimed factor."""
    found: Speedup | None
    """in time to the target."""
    apart: bool = True
    """Whether the speed-up is significant; used where `found` is a bound or has a single seed."""
    epoch: Speedup | None = None
    """in time per epoch; None where that is not recorded."""

    @property
    def verdict(self) -> str:
        return self._verdict(self.found, self.apart)

    @property
    def epoch_verdict(self) -> str:
        return self._verdict(self.epoch, apart=self.epoch is not None and self.epoch.factor > 1)

    def _verdict(self, found: Speedup | None, apart: bool) -> str:
        if found is None or found.bound == "<":
            return "not reproduced"
        if not (found.interval[0] > 1 if found.interval else apart):
            return "not reproduced"
        return "reproduced" if found.factor >= ENOUGH * self.claimed[0] else "partly reproduced"


@dataclass(frozen=True)
class Studied:
    """An experiment and its results."""

    file: str
    """arguments of `testbed run` that repeat it."""
    swept: Swept
    engine: str
    figure: Path
    """drawn by the experiment's own command."""
    runs: int
    trials: int
    """of learning rates."""
    hours: float
    """of processor time, for runs and trials."""
    digest: str
    """hash of all frozen specs."""
    tune: TuneSection | None

    def beside(self, page: str) -> str:
        """Return the name of the copy of its figure beside that page."""
        return f"{page}-{self.swept.name}.png"


def findings(claim: Claim, summary: Summary) -> list[Finding]:
    """Return a finding for each algorithm that the claim names; all have finished runs."""
    results = {one.algorithm: one for one in summary.algorithms}
    mine = results[claim.algorithm]
    return [
        Finding(
            label,
            claimed,
            faster(mine, results[label]),
            clearly_faster(mine, results[label], summary.resolution),
            quicker(mine, results[label]),
        )
        for label, claimed in claim.faster_than.items()
    ]


def overview(summary: str, outcomes: Sequence[tuple[Claim, Sequence[Finding]]]) -> Iterator[str]:
    """Yield what all of it comes to, and a table for claims about the same rivals: a row for each claim."""
    yield from _paragraph(summary)
    tables: list[dict[str, dict[str, Finding]]] = []
    for claim, found in outcomes:
        if not tables or not {one.other for one in found} & {other for row in tables[-1].values() for other in row}:
            tables.append({})
        tables[-1][claim.claim] = {one.other: one for one in found}
    for rows in tables:
        rivals = list(dict.fromkeys(other for row in rows.values() for other in row))
        cells = [
            [claim, *(_factors(row[other]) if other in row else "" for other in rivals)] for claim, row in rows.items()
        ]
        yield _table(["faster than", *rivals], cells)
    if tables:
        yield "How many times faster to the target, in brackets per epoch. Bold: reproduced.\n"


def _factors(finding: Finding) -> str:
    """Write both factors, and those in bold that reproduce the claim."""
    pairs = (finding.found, finding.verdict), (finding.epoch, finding.epoch_verdict)
    to_target, per_epoch = (
        f"**{short_factor(factor)}**" if outcome == "reproduced" else short_factor(factor) for factor, outcome in pairs
    )
    return f"{to_target} ({per_epoch})" if finding.epoch else to_target


def _claimed(finding: Finding) -> str:
    low, high = finding.claimed
    return f"{low:g}x" if low == high else f"{low:g} to {high:g}x"


def claim_chapter(claim: Claim, found: Sequence[Finding], summary: Summary) -> Iterator[str]:
    """Yield what is claimed, what was found, and why."""
    where = ", ".join(f"{axis} {value}" for axis, value in claim.where.items())
    here = f" Here: {where}." if where else ""
    yield f"## {claim.claim}\n\n{claim.source}.{here}\n"
    times = {one.algorithm: seconds(one.time.middle, one.limit) for one in summary.algorithms}
    rows = []
    for finding in found:
        rows.append(
            [finding.other, _claimed(finding), factor_in_words(finding.found), times[finding.other], finding.verdict]
        )
    yield _table([f"{claim.algorithm} against", "claimed", "found", f"its time to {summary.goal}", "verdict"], rows)
    paces = {one.algorithm: f"{three_digits(one.epoch.middle)} s" for one in summary.algorithms if one.epoch}
    if known := [finding for finding in found if finding.epoch]:
        rows = [[one.other, factor_in_words(one.epoch), paces[one.other], one.epoch_verdict] for one in known]
        yield _table([f"{claim.algorithm} against", "found per epoch", "its time per epoch", "verdict"], rows)
    shares = [f"{one.algorithm} {100 * one.shares['compute']:.0f} %" for one in summary.algorithms if one.shares]
    pace = f", and {paces[claim.algorithm]} per epoch" if claim.algorithm in paces else ""
    yield f"{claim.algorithm} itself takes {times[claim.algorithm]}{pace}."
    yield "Workers compute for this share of their time:"
    yield f"{', '.join(shares)}.\n"
    yield from _paragraph(claim.why)


def ending_verdict(published: float, found: Spread | None) -> str:
    """Say whether a score is as published."""
    return "reproduced" if found and abs(found.middle / published - 1) <= CLOSE else "not reproduced"


def ending_chapter(ending: Ending, summary: Summary) -> Iterator[str]:
    """Yield how good models are said to be at the end, how good ours are, and why."""
    yield f"## {ending.claim}\n\n{ending.source}.\n"
    results = {one.algorithm: one for one in summary.algorithms}
    rows = []
    for label, published in ending.final.items():
        found = results[label].final
        ours = score_in_words(summary.metric, found, results[label].seeds)
        rows.append([label, summary.metric.shown(published), ours, ending_verdict(published, found)])
    yield _table(["algorithm", f"published {summary.metric.name}", "found", "verdict"], rows)
    yield from _paragraph(ending.why)


def study_chapter(study: Study, studied: Studied) -> Iterator[str]:
    """Yield a question, its answer, and the numbers behind it."""
    yield f"## {study.question}\n"
    yield from _paragraph(study.answer)
    yield _times(studied.swept)


def experiments_chapter(every: Sequence[Studied], shown: Collection[str], page: str) -> Iterator[str]:
    """Yield what was run, with which learning rates, and how to repeat it. `shown` are sweeps whose times are above."""
    runs, hours = sum(one.runs + one.trials for one in every), math.fsum(one.hours for one in every)
    yield f"## What was run\n\n{runs:,} runs, trials of learning rates included, in {hours:.1f} hours of a processor.\n"
    for one in every:
        yield f"### {one.swept.name}\n"
        if one.swept.name not in shown:
            yield f"{verdict(one.swept)} Numbers in bold are clear winners.\n\n{_times(one.swept)}"
        if one.swept.truth:
            yield f"{one.swept.truth}.\n"
        yield from (f"{line}.\n" for line in one.swept.caveats)
        yield f"![{one.swept.name}: time to target]({one.beside(page)})\n"
        trials = f" and {one.trials:,} trials on the {one.tune.engine} engine" if one.tune else ""
        yield f"{one.runs:,} runs on the {one.engine} engine{trials}, {one.hours:.1f} hours of a processor; specs"
        yield f"{one.digest}."
        yield f"Again: `testbed run {one.file}`.\n"
        yield from _rates(one)


def ranking_chapter(pairs: Sequence[tuple[Studied, Studied]]) -> Iterator[str]:
    """Yield how often the simulated network ranks algorithms like the emulated one; nothing without pairs of sweeps."""
    if not pairs:
        return
    yield "## Does a simulated network put the algorithms in the same order?\n"
    rows = []
    for truth, model in pairs:
        agreed = agreement(truth.swept, model.swept)
        first, order = f"{agreed.same_first} of {agreed.firsts}", f"{agreed.same_order} of {agreed.pairs}"
        rows.append([truth.swept.name, first, order, f"{model.hours:.1f} h instead of {truth.hours:.1f} h"])
    yield _table(["experiment", "same winner", "same order of two", "processor time"], rows)
    yield f"The {pairs[0][1].engine} engine against {pairs[0][0].engine}. Only what is certain there counts: where"
    yield "the confidence interval of the speed-up excludes one.\n"


def _times(swept: Swept) -> str:
    """Return a table of times to target, a row for each combination, and one of times per epoch if they are known."""
    rows, paces = [], []
    for values, summary in swept.parts:
        times = {one.algorithm: seconds(one.time.middle, one.limit) for one in summary.algorithms}
        first = winner(summary)
        cells = [f"**{times[label]}**" if label == first else times.get(label, NOTHING) for label in swept.algorithms]
        rows.append([*values.values(), *cells])
        pace = {one.algorithm: f"{three_digits(one.epoch.middle)} s" for one in summary.algorithms if one.epoch}
        paces.append([*values.values(), *(pace.get(label, NOTHING) for label in swept.algorithms)])
    head = [*swept.axes, *swept.algorithms]
    epochs = any(one.epoch for _, summary in swept.parts for one in summary.algorithms)
    return _table(head, rows) + (f"\nTime per epoch:\n\n{_table(head, paces)}" if epochs else "")


def _rates(studied: Studied) -> Iterator[str]:
    """Yield the learning rates that were chosen, and how."""
    if (tune := studied.tune) is None:
        return
    swept, tried, seeds = studied.swept, ", ".join(f"{rate:g}" for rate in tune.lr), ", ".join(map(str, tune.seeds))
    yield f"Learning rates: every algorithm tried {tried} with seed {seeds} on the {tune.engine} engine, in each"
    yield "combination. The one that reached the target first is taken; where none did, the one whose last model is"
    yield f"best. {judged(tune)}\n"
    rows = [
        [*values.values(), *(f"{rates[label]:g}" if label in rates else NOTHING for label in swept.algorithms)]
        for (values, _), rates in zip(swept.parts, swept.rates, strict=True)
    ]
    yield _table([*swept.axes, *swept.algorithms], rows)


def judged(tune: TuneSection) -> str:
    """Say which samples the trials were judged by."""
    if not tune.validation:
        trials = "These trials were judged by the test samples that the results are about, as version 0.1.0 did it"
        return f"{trials}, which may flatter every algorithm a little."
    trials = f"These trials were judged by {100 * tune.validation:g} % of the training data, which they held out"
    return f"{trials}; the test set had no part in the choice."


def _paragraph(words: str) -> Iterator[str]:
    """Yield a text from the claims file, if there is one."""
    if words:
        yield f"{words.strip()}\n"


def _table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "".join(f"| {' | '.join(cells)} |\n" for cells in lines)
