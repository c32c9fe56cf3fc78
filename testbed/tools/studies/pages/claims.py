"""The claims page: published claims and open questions, compared with measured results."""

import math
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed.analysis.measures.algorithm_summary import Estimate
from testbed.analysis.measures.inference.significance import (
    compute_epoch_speedup,
    compute_speedup,
    have_enough_seeds,
    is_significantly_faster,
)
from testbed.analysis.measures.inference.speedup import Speedup
from testbed.analysis.measures.summary import Summary
from testbed.analysis.quantities import MISSING, format_number
from testbed.analysis.sweep import SweepSummary, find_winner
from testbed.analysis.text.formatting import (
    Bold,
    escape_markdown,
    format_code,
    format_image,
    format_markdown_table,
    format_text_table,
)
from testbed.analysis.text.outcomes import format_outcome, format_score, format_short_speedup, format_speedup
from testbed.analysis.text.sweep import format_sweep_headline
from testbed.record.caveat import select_caveats
from testbed.spec.sections.tune import TuneSection
from testbed.tools.studies.claim_schema import Claim, QualityClaim, Study
from testbed.tools.studies.rank_agreement import compute_agreement

MIN_SPEEDUP_FRACTION = 0.9
"""Minimum fraction of the smallest claimed speedup for a "reproduced" verdict."""
SCORE_TOLERANCE = 0.02
"""Maximum relative difference from a published score for a "reproduced" verdict."""
VERDICT_RULE = f"""**Reproduced**: the measured speedup is at least {MIN_SPEEDUP_FRACTION:.0%} of the smallest claimed
speedup, and its 95% confidence interval is above one. **Partly reproduced**: the speedup is significant but smaller.
**Not reproduced**: there is no significant speedup. A single seed has no interval, so the observed times are compared.
The rule is applied both to time to target and to time per epoch, which many papers report. A published final score is
reproduced if the measured score is within {SCORE_TOLERANCE:.0%} of it.

The results compare this project's implementations, on small models and emulated networks, in regimes that we chose.
A verdict holds only for the stated baseline settings, and is weak evidence if the `local` baseline also reaches the
target. It can neither confirm nor refute results that a paper obtained with large models, long training and its
authors' baselines."""


@dataclass(frozen=True)
class ClaimResult:
    """Measured speedup over one baseline of a claim."""

    baseline: str
    """Display name of the baseline."""
    claimed: Sequence[float]
    """Lowest and highest claimed speedup."""
    speedup: Speedup | None
    """Speedup in time to target."""
    significant: bool = True
    """Whether the speedup is significant. Used when there is no interval: for a bound or a single seed."""
    epoch: Speedup | None = None
    """Speedup in time per epoch, if recorded."""

    @property
    def verdict(self) -> str:
        return self._classify(self.speedup, self.significant)

    @property
    def epoch_verdict(self) -> str:
        return self._classify(self.epoch, significant=self.epoch is not None and self.epoch.factor > 1)

    def _classify(self, measured: Speedup | None, significant: bool) -> str:
        if measured and measured.interval:
            significant = measured.interval[0] > 1
        if measured is None or measured.bound == "<" or not significant:
            return "not reproduced"
        return "reproduced" if measured.factor >= MIN_SPEEDUP_FRACTION * self.claimed[0] else "partly reproduced"


@dataclass(frozen=True)
class StudySummary:
    """Summary of a finished experiment for a generated page."""

    run_args: str
    """Arguments of `testbed run` that reproduce the experiment."""
    sweep: SweepSummary
    engine: str
    figure: Path
    """Figure written by `testbed run`."""
    num_runs: int
    num_trials: int
    """Number of learning rate trials."""
    hours: float
    """CPU hours used by runs and trials."""
    spec_hash: str
    """Hash of all run specs."""
    tune: TuneSection | None

    def get_figure_name(self, page: str) -> str:
        """Return the file name under which the figure is copied next to `page`."""
        return f"{page}-{self.sweep.name}.png"


def evaluate_claim(claim: Claim, summary: Summary) -> list[ClaimResult]:
    """Evaluate a claim against each of its baselines, all of which must have finished runs."""
    results = {result.algorithm: result for result in summary.algorithms}
    result, findings = results[claim.algorithm], []
    for label, claimed in claim.faster_than.items():
        speedup, per_epoch = compute_speedup(result, results[label]), compute_epoch_speedup(result, results[label])
        is_faster = is_significantly_faster(result, results[label], summary.resolution)
        significant = is_faster and have_enough_seeds(result, results[label])
        findings.append(ClaimResult(summary.get_name(label), claimed, speedup, significant, per_epoch))
    return findings


def render_overview(summary: str, outcomes: Sequence[tuple[Claim, Sequence[ClaimResult]]]) -> Iterator[str]:
    """Yield the summary and one table per group of consecutive claims that share baselines."""
    yield from _render_paragraph(summary)
    tables: list[dict[str, dict[str, ClaimResult]]] = []
    for claim, findings in outcomes:
        by_baseline = {finding.baseline: finding for finding in findings}
        if not tables or all(by_baseline.keys().isdisjoint(row) for row in tables[-1].values()):
            tables.append({})
        tables[-1][claim.claim] = by_baseline
    for rows in tables:
        baselines = list(dict.fromkeys(other for row in rows.values() for other in row))
        cells = [
            [escape_markdown(claim), *(_format_speedups(row[other]) if other in row else "" for other in baselines)]
            for claim, row in rows.items()
        ]
        yield format_markdown_table(["faster than", *map(escape_markdown, baselines)], cells)
    if tables:
        yield "Speedup in time to target (time per epoch in parentheses). Bold: reproduced.\n"


def _format_speedups(finding: ClaimResult) -> str:
    """Format both speedups, in bold if they reproduce the claim."""
    pairs = (finding.speedup, finding.verdict), (finding.epoch, finding.epoch_verdict)
    to_target, per_epoch = (
        f"**{format_short_speedup(factor)}**" if outcome == "reproduced" else format_short_speedup(factor)
        for factor, outcome in pairs
    )
    return f"{to_target} ({per_epoch})" if finding.epoch else to_target


def format_claimed(finding: ClaimResult) -> str:
    """Format the claimed speedup, such as "1.9x" or "1.43 to 2.79x"."""
    low, high = finding.claimed
    return f"{low:g}x" if low == high else f"{low:g} to {high:g}x"


def render_claim(claim: Claim, findings: Sequence[ClaimResult], summary: Summary) -> Iterator[str]:
    """Yield the section on a speedup claim: source, measurements and discussion."""
    values = ", ".join(f"{axis} {value}" for axis, value in claim.where.items())
    setting = f" Setting: {values}." if values else ""
    yield f"## {escape_markdown(claim.claim)}\n\n{escape_markdown(f'{claim.source}.{setting}')}\n"
    name, summary = summary.get_name(claim.algorithm), summary.with_display_names()
    times = {row.algorithm: format_outcome(row) for row in summary.algorithms}
    rows = [
        [row.baseline, format_claimed(row), format_speedup(row.speedup), times[row.baseline], row.verdict]
        for row in findings
    ]
    heading = f"{name} vs"
    yield format_text_table([heading, "claimed", "measured", f"baseline time to {summary.goal}", "verdict"], rows)
    epochs = _format_epochs(summary)
    if epoch_findings := [finding for finding in findings if finding.epoch]:
        rows = [
            [row.baseline, format_speedup(row.epoch), epochs[row.baseline], row.epoch_verdict] for row in epoch_findings
        ]
        yield format_text_table([heading, "speedup per epoch", "baseline time per epoch", "verdict"], rows)
    phases = {row.algorithm: row.phase_fractions for row in summary.algorithms}
    utilisation = [f"{label} {fractions['compute']:.0%}" for label, fractions in phases.items() if fractions]
    per_epoch = f", and {epochs[name]} per epoch" if name in epochs else ""
    yield escape_markdown(f"{name} takes {times[name]}{per_epoch}.")
    yield f"Compute utilisation:\n{escape_markdown(', '.join(utilisation))}.\n"
    yield from _render_paragraph(claim.explanation)


def evaluate_final_score(published: float, measured: Estimate | None) -> str:
    """Return the verdict on a published final score."""
    return "reproduced" if measured and abs(measured.value / published - 1) <= SCORE_TOLERANCE else "not reproduced"


def render_final_scores(claim: QualityClaim, summary: Summary) -> Iterator[str]:
    """Yield the section that compares published and measured final scores."""
    yield f"## {escape_markdown(claim.claim)}\n\n{escape_markdown(claim.source)}.\n"
    results = {result.algorithm: result for result in summary.algorithms}
    rows = []
    for label, published in claim.final.items():
        measured = results[label].final
        score = format_score(summary.metric, measured, results[label].num_seeds, summary.target)
        verdict = evaluate_final_score(published, measured)
        rows.append([summary.get_name(label), summary.metric.format_value(published), score, verdict])
    yield format_text_table(["algorithm", f"published {summary.metric.name}", "measured", "verdict"], rows)
    yield from _render_paragraph(claim.explanation)


def render_study(study: Study, summary: StudySummary) -> Iterator[str]:
    """Yield the section on an open question, with its answer and measurements."""
    yield f"## {escape_markdown(study.question)}\n"
    yield from _render_paragraph(study.answer)
    yield _format_times(summary.sweep)


def render_experiments(studies: Sequence[StudySummary], tabulated: Collection[str], page: str) -> Iterator[str]:
    """Yield the setup and reproduction command of each experiment, and its times unless it is in `tabulated`."""
    runs, hours = (
        sum(study.num_runs + study.num_trials for study in studies),
        math.fsum(study.hours for study in studies),
    )
    yield f"## Experiments\n\n{runs:,} runs, including tuning trials, in {hours:.1f} CPU hours.\n"
    for study in studies:
        yield f"### {escape_markdown(study.sweep.name)}\n"
        headline = "" if study.sweep.name in tabulated else format_sweep_headline(study.sweep)
        if headline:
            yield f"{escape_markdown(headline)} Numbers in bold are clear winners.\n"
            yield _format_times(study.sweep)
        yield from (
            f"{escape_markdown(str(caveat))}.\n" for caveat in select_caveats(study.sweep.caveats, headline=headline)
        )
        yield format_image(f"{study.sweep.name}: time to target", study.get_figure_name(page)) + "\n"
        trials = f" and {study.num_trials:,} trials on the {study.tune.engine} engine" if study.tune else ""
        yield f"{study.num_runs:,} runs on the {study.engine} engine{trials}, {study.hours:.1f} CPU hours;"
        yield f"spec hash {study.spec_hash}.\nTo reproduce: {format_code(f'testbed run {study.run_args}')}.\n"
        yield from _render_tuning(study)


def render_rank_agreement(pairs: Sequence[tuple[StudySummary, StudySummary]]) -> Iterator[str]:
    """Yield the section on rank agreement for pairs of emulated and simulated sweeps, if any."""
    if not pairs:
        return
    yield "## Rank agreement between simulation and emulation\n"
    rows = []
    for emulated, simulated in pairs:
        counts = compute_agreement(emulated.sweep, simulated.sweep)
        first, order = f"{counts.same_winner} of {counts.num_winners}", f"{counts.same_order} of {counts.num_pairs}"
        rows.append([emulated.sweep.name, first, order, f"{simulated.hours:.1f} h instead of {emulated.hours:.1f} h"])
    yield format_text_table(["experiment", "same winner", "same pairwise order", "CPU time"], rows)
    yield f"The {pairs[0][1].engine} engine is compared with the {pairs[0][0].engine} engine. A pair is included only"
    yield "if the confidence interval of its emulated speedup excludes one.\n"


def _format_times(sweep: SweepSummary) -> str:
    """Format tables of time to target and, if recorded, time per epoch, with one row per configuration."""
    sweep, rows, epoch_rows = sweep.with_display_names(), [], []
    for values, summary in sweep.configs:
        times = {result.algorithm: format_outcome(result) for result in summary.algorithms}
        winner = find_winner(summary)
        cells = [Bold(times[label]) if label == winner else times.get(label, MISSING) for label in sweep.algorithms]
        rows.append([*values.values(), *cells])
        per_epoch = _format_epochs(summary)
        epoch_rows.append([*values.values(), *(per_epoch.get(label, MISSING) for label in sweep.algorithms)])
    header = [*sweep.axes, *sweep.algorithms]
    has_epochs = any(result.epoch for _, summary in sweep.configs for result in summary.algorithms)
    epoch_table = f"\nTime per epoch:\n\n{format_text_table(header, epoch_rows)}" if has_epochs else ""
    return format_text_table(header, rows) + epoch_table


def _render_tuning(summary: StudySummary) -> Iterator[str]:
    """Yield the tuning method and the selected learning rates."""
    if (tune := summary.tune) is None:
        return
    sweep, seeds = summary.sweep.with_display_names(), ", ".join(map(str, tune.seeds))
    if tune.trials is None:
        method = "Learning rates were tuned over " + ", ".join(f"{rate:g}" for rate in tune.lr)
    else:
        method = f"Hyperparameters were tuned in {tune.trials} trials (`trials.csv` lists them, and any repeats)"
    yield f"{method} with seed {seeds} on the {tune.engine} engine, per algorithm and"
    yield "sweep configuration. The criterion was time to target, or else the score at the end of the curve."
    yield f"{describe_validation(tune)}\n"
    rows = [
        [*values.values(), *(f"{rates[label]:g}" if label in rates else MISSING for label in sweep.algorithms)]
        for (values, _), rates in zip(sweep.configs, sweep.learning_rates, strict=True)
    ]
    yield format_text_table([*sweep.axes, *sweep.algorithms], rows)


def describe_validation(tune: TuneSection) -> str:
    """Describe the data on which the tuning trials were evaluated."""
    return (
        f"Trials were evaluated on a held-out {100 * tune.validation:g}% of the training data, or on the loader's "
        "validation split if it has one, and not on the test set."
    )


def _render_paragraph(text: str) -> Iterator[str]:
    """Yield `text` as a paragraph unless it is empty."""
    if text:
        yield f"{text.strip()}\n"


def _format_epochs(summary: Summary) -> dict[str, str]:
    return {result.algorithm: f"{format_number(result.epoch.value)} s" for result in summary.algorithms if result.epoch}
