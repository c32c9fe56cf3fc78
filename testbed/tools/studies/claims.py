"""Evaluation of published claims against finished runs (`testbed claims`)."""

import logging
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from testbed.errors import UserError
from testbed.record.symlinks import check_paths
from testbed.runner.loading import read_experiment
from testbed.spec.metric import METRICS
from testbed.spec.parsing.diagnostics import format_unknown
from testbed.tools.studies.claim_schema import read_claims
from testbed.tools.studies.common import SIM_ENGINE, shorten_path, summarise_study, write_markdown
lazy from testbed.analysis.measures.summary import Summary
lazy from testbed.spec.loader.experiment import Experiment
lazy from testbed.spec.loader.sweep import Sweep
lazy from testbed.tools.studies.claim_schema import Claim, QualityClaim
lazy from testbed.tools.studies.pages import claims as markdown
lazy from testbed.tools.studies.pages.claim_grid import combine_verdicts, evaluate_grid, render_grid_claim
lazy from testbed.tools.studies.pages.claims import ClaimResult, StudySummary

TITLE = "# Reproduction of published claims\n"
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class ClaimsResult:
    """Result of evaluating a claims file."""

    verdicts: list[str]
    """One summary line per claim."""
    page: Path


def evaluate_claims(file: Path, results: Path, engine: str | None = None) -> ClaimsResult:
    """Evaluate a claims file and write a Markdown page of the same name to the results directory."""
    claims, name = read_claims(file), file.stem
    if engine:  # the explanations apply only to the original engine
        claims, name = claims.strip_explanations(), f"{name}-{engine}"
    sweeps = {name: read_experiment(file.parent / name, engine, results=results) for name in claims.experiments}
    for path, sweep in sweeps.items():
        if not all(config.experiment.horizon.has_target for config in sweep.configs):
            raise UserError(f"{file}: claims compare times to a target, but {path} has none; add horizon.target")
    for claim in claims.claims:
        _check_speedup_claim(claim, sweeps[claim.experiment], file)  # before anything is written
    for score_claim in claims.endings:
        _check_score_claim(score_claim, sweeps[score_claim.experiment], file)
    warnings: list[str] = []
    studies = {
        path: summarise_study(shorten_path(file.parent / path), sweep, results, engine, warnings)
        for path, sweep in sweeps.items()
    }
    verdicts, parts = [], [f"{markdown.VERDICT_RULE}\n", *(f"Warning: {line}.\n" for line in warnings)]
    outcomes: list[tuple[Claim, list[ClaimResult]]] = []
    for claim in claims.claims:
        configs = studies[claim.experiment].sweep.configs
        grid = {", ".join(values.values()): summary for values, summary in configs if claim.matches(values)}
        for summary in grid.values():
            _require_finalists((claim.algorithm, *claim.faster_than), summary, claim.experiment, file)
        findings = evaluate_grid(claim, grid.values())
        if len(grid) > 1:
            parts += render_grid_claim(claim, grid)
            labels = [f"{label} {combine_verdicts(item.verdict for item in row)}" for label, row in findings.items()]
        else:
            outcomes.append((claim, [row[0] for row in findings.values()]))
            parts += markdown.render_claim(*outcomes[-1], *grid.values())
            labels = [f"{label} {row[0].verdict}" for label, row in findings.items()]
        verdicts.append(f"{claim.claim}: {', '.join(labels)}")
    for score_claim in claims.endings:
        summary = studies[score_claim.experiment].sweep.configs[0][1]
        _require_finalists(score_claim.final, summary, score_claim.experiment, file)
        parts += markdown.render_final_scores(score_claim, summary)
        final = {item.algorithm: item.final for item in summary.algorithms}
        scores = score_claim.final.items()
        labels = [f"{label} {markdown.evaluate_final_score(score, final[label])}" for label, score in scores]
        verdicts.append(f"{score_claim.claim}: {', '.join(labels)}")
    for study in claims.studies:
        parts += markdown.render_study(study, studies[study.experiment])
    parts += markdown.render_rank_agreement([] if engine else _pair_with_simulated(studies, file.parent, results))
    featured = {studies[study.experiment].sweep.name for study in claims.studies}
    parts += markdown.render_experiments(list(studies.values()), featured, name)
    page = results / f"{name}.md"
    figures = {item.get_figure_name(page.stem): item.figure for item in studies.values()}
    overview = markdown.render_overview(claims.summary, outcomes)
    check_paths([page, *(results / name for name in figures)], results)
    write_markdown(page, TITLE, [*overview, *parts], figures, "rename the claims file")
    for line in warnings:
        log.warning(line)
    return ClaimsResult(verdicts, page)


def _check_speedup_claim(claim: Claim, sweep: Sweep, file: Path) -> None:
    """Check that the experiment has the configuration and the algorithms that a claim refers to."""
    matches = [config for config in sweep.configs if claim.matches(config.values)]
    if not matches:
        example = dict(sweep.configs[0].values)
        raise UserError(f"{file}: {claim.experiment} has no combination {claim.where}; set `where` to e.g. {example}")
    if claim.algorithm in claim.faster_than:
        raise UserError(f"{file}: {claim.algorithm} cannot be faster than itself; correct `faster_than`")
    for match in matches:
        _require_labels((claim.algorithm, *claim.faster_than), match.experiment, claim.experiment, file)


def _check_score_claim(claim: QualityClaim, sweep: Sweep, file: Path) -> None:
    """Check that a final-score claim has valid scores and refers to algorithms of a single experiment."""
    if sweep.has_matrix:
        raise UserError(f"{file}: {claim.experiment} has a matrix; use an experiment without one")
    metric = METRICS[sweep.first.horizon.target[0]]
    lowest, highest = min(claim.final.values()), max(claim.final.values())
    if metric.is_fraction and highest > 1:
        raise UserError(
            f'{file}: {metric.column} must be at most 1, got {highest:g}; use e.g. "{min(highest, 100):g}%"'
        )
    if metric.name == "perplexity" and lowest < 1:
        raise UserError(f"{file}: {claim.experiment} measures perplexity, which must be at least 1, got {lowest:g}")
    _require_labels(claim.final, sweep.first, claim.experiment, file)


def _require_labels(required: Iterable[str], experiment: Experiment, name: str, file: Path) -> None:
    labels = [choice.label for choice in experiment.algorithms]
    for label in required:
        if label not in labels:
            raise UserError(f"{file}: {format_unknown(label, f'an algorithm of {name}', labels)}")


def _require_finalists(required: Iterable[str], summary: Summary, name: str, file: Path) -> None:
    """Check that none of the required algorithms was eliminated during tuning."""
    for label in required:
        if label not in [item.algorithm for item in summary.algorithms]:
            raise UserError(f"{file}: {label} was eliminated during tuning in {name}; remove tune.finalists")


def _pair_with_simulated(
    studies: dict[str, StudySummary], root: Path, results: Path
) -> list[tuple[StudySummary, StudySummary]]:
    """Pair each experiment with its simulated counterpart, if results exist for both."""
    pairs = []
    for name, reference in studies.items():
        try:
            sweep = read_experiment(root / name, SIM_ENGINE, results=results)
        except UserError:  # unsupported by the sim engine
            continue
        if reference.engine != SIM_ENGINE and (results / sweep.name).is_dir():
            try:
                pairs.append((reference, summarise_study(shorten_path(root / name), sweep, results, SIM_ENGINE, [])))
            except UserError as error:  # this comparison is optional
                log.warning("not compared with the %s engine: %s", SIM_ENGINE, error)
    return pairs
