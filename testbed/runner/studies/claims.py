"""Claims of papers about algorithms, checked against finished runs: a page with its figures."""

from __future__ import annotations

import logging
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.runner.loading import read_experiment
from testbed.runner.studies.common import MODEL, relative_path, studied_in, write_markdown

if TYPE_CHECKING:
    from testbed.analysis.markdown.claims import Finding, Studied
    from testbed.analysis.measures.summary import Summary
    from testbed.analysis.measures.sweep import Swept
    from testbed.spec.claim import Claim, Ending
    from testbed.spec.experiment import Experiment
    from testbed.spec.sweep import Sweep

HEAD = "# Published claims, and what comes out here\n"
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Judged:
    """The verdicts on the claims in a file."""

    verdicts: list[str]
    """A line for each claim."""
    page: Path


def judge_claims(file: Path, results: Path, engine: str | None = None) -> Judged:
    """Check the claims in a file against finished runs, and write a page named like the file beside the results."""
    from testbed.analysis.markdown.claims import (
        RULE,
        claim_chapter,
        ending_chapter,
        ending_verdict,
        experiments_chapter,
        findings,
        overview,
        ranking_chapter,
        study_chapter,
    )
    from testbed.spec.claim import read_claims

    claims, name = read_claims(file), file.stem
    if engine:  # the explanations are about the runs of the file's own engine
        claims, name = claims.unexplained(), f"{name}-{engine}"
    sweeps = {name: read_experiment(file.parent / name, engine) for name in claims.experiments}
    for claim in claims.claims:
        _require_part(claim, sweeps[claim.experiment], file)  # before anything is written
    for ending in claims.endings:
        _require_algorithms(ending, sweeps[ending.experiment], file)
    unlike: list[str] = []
    studied = {
        one: studied_in(relative_path(file.parent / one), sweep, results, engine, unlike)
        for one, sweep in sweeps.items()
    }
    verdicts, parts = [], [f"{RULE}\n", *(f"Not made alike: {line}.\n" for line in unlike)]
    outcomes: list[tuple[Claim, list[Finding]]] = []
    for claim in claims.claims:
        summary = _part(claim, studied[claim.experiment].swept)
        _require_finalists((claim.algorithm, *claim.faster_than), summary, claim.experiment, file)
        found = findings(claim, summary)
        outcomes.append((claim, found))
        parts += claim_chapter(claim, found, summary)
        verdicts.append(f"{claim.claim}: {', '.join(f'{one.other} {one.verdict}' for one in found)}")
    for ending in claims.endings:
        summary = studied[ending.experiment].swept.parts[0][1]
        _require_finalists(ending.final, summary, ending.experiment, file)
        parts += ending_chapter(ending, summary)
        final = {one.algorithm: one.final for one in summary.algorithms}
        said = [f"{label} {ending_verdict(score, final[label])}" for label, score in ending.final.items()]
        verdicts.append(f"{ending.claim}: {', '.join(said)}")
    for study in claims.studies:
        parts += study_chapter(study, studied[study.experiment])
    parts += ranking_chapter([] if engine else _modelled(studied, file.parent, results))
    shown = {studied[study.experiment].swept.name for study in claims.studies}
    parts += experiments_chapter(list(studied.values()), shown, name)
    page = results / f"{name}.md"
    figures = {one.beside(page.stem): one.figure for one in studied.values()}
    write_markdown(page, HEAD, [*overview(claims.summary, outcomes), *parts], figures, "rename the file of claims")
    for line in unlike:
        log.warning(line)
    return Judged(verdicts, page)


def _require_part(claim: Claim, sweep: Sweep, file: Path) -> None:
    """UserError where the experiment lacks the combination that a claim is about, or an algorithm."""
    wanted = next((part for part in sweep.parts if dict(part.values) == claim.where), None)
    if wanted is None:
        like = dict(sweep.parts[0].values)
        raise UserError(f"{file}: {claim.experiment} has no combination {claim.where}; write `where` like {like}")
    if claim.algorithm in claim.faster_than:
        raise UserError(f"{file}: {claim.algorithm} cannot be faster than itself; correct `faster_than`")
    _require_labels((claim.algorithm, *claim.faster_than), wanted.experiment, claim.experiment, file)


def _require_algorithms(ending: Ending, sweep: Sweep, file: Path) -> None:
    """UserError where the experiment has a matrix, lacks an algorithm, or cannot end with such scores."""
    from testbed.spec.metric import METRICS

    if sweep.swept:
        raise UserError(f"{file}: {ending.experiment} has a matrix; name an experiment without one")
    metric = METRICS[sweep.first.horizon.target[0]]
    lowest, highest = min(ending.final.values()), max(ending.final.values())
    if metric.rises and highest > 1:
        raise UserError(f'{file}: {highest:g} is more than any accuracy; write it like "{min(highest, 100):g} %"')
    if metric.name == "perplexity" and lowest < 1:
        raise UserError(f"{file}: {lowest:g} is less than any perplexity; write that of {ending.experiment}'s target")
    _require_labels(ending.final, sweep.first, ending.experiment, file)


def _require_labels(wanted: Iterable[str], experiment: Experiment, name: str, file: Path) -> None:
    from testbed.spec.parsing.diagnostics import unknown

    labels = [choice.label for choice in experiment.algorithms]
    for label in wanted:
        if label not in labels:
            raise UserError(f"{file}: {unknown(label, f'an algorithm of {name}', labels)}")


def _require_finalists(wanted: Iterable[str], summary: Summary, name: str, file: Path) -> None:
    """UserError where an algorithm has no runs, as others were faster in trials."""
    for label in wanted:
        if label not in [one.algorithm for one in summary.algorithms]:
            raise UserError(f"{file}: {label} was no finalist in {name}; remove `finalists` from its `tune`")


def _part(claim: Claim, swept: Swept) -> Summary:
    return next(summary for values, summary in swept.parts if dict(values) == claim.where)


def _modelled(studied: dict[str, Studied], folder: Path, results: Path) -> list[tuple[Studied, Studied]]:
    """Pair each experiment with its simulated version, if that was run too."""
    pairs = []
    for name, truth in studied.items():
        try:
            sweep = read_experiment(folder / name, MODEL)
        except UserError:  # it cannot be simulated
            continue
        if truth.engine != MODEL and (results / sweep.name).is_dir():
            try:
                pairs.append((truth, studied_in(relative_path(folder / name), sweep, results, MODEL, [])))
            except UserError as refused:  # the page is written without it
                log.warning("not compared with the %s engine: %s", MODEL, refused)
    return pairs
