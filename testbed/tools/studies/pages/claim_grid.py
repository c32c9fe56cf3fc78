"""Verdicts on a claim over several configurations."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from testbed.analysis.measures.summary import Summary
from testbed.analysis.text.formatting import Bold, escape_markdown, format_text_table
from testbed.analysis.text.outcomes import format_speedup
from testbed.tools.studies.claim_schema import Claim
from testbed.tools.studies.pages.claims import ClaimResult, evaluate_claim, format_claimed

REPRODUCED, PARTLY, NOT_REPRODUCED = "reproduced", "partly reproduced", "not reproduced"
GRID_RULE = """Over several configurations, a claim is reproduced if it is reproduced in all of them, not reproduced if
no speedup is significant, and otherwise partly reproduced. Brackets give 95% confidence intervals."""


def combine_verdicts(verdicts: Iterable[str]) -> str:
    """Return the verdict over a grid, with the number of configurations that support it unless all agree."""
    verdicts = list(verdicts)
    if len(verdicts) == 1 or set(verdicts) in ({REPRODUCED}, {NOT_REPRODUCED}):
        return verdicts[0]
    num_faster = len(verdicts) - verdicts.count(NOT_REPRODUCED)
    scope = f"{num_faster} of {len(verdicts)} configurations"
    if num_reproduced := verdicts.count(REPRODUCED):
        return f"{PARTLY} (faster in {scope}, and by the claimed factor in {num_reproduced})"
    return f"{PARTLY} (faster in {scope}, but by less than claimed)"


def evaluate_grid(claim: Claim, summaries: Iterable[Summary]) -> dict[str, Sequence[ClaimResult]]:
    """Return the result in each configuration, by baseline."""
    findings = zip(*(evaluate_claim(claim, summary) for summary in summaries), strict=True)
    return dict(zip(claim.faster_than, findings, strict=True))


def format_grid(
    claim: Claim,
    grid: Mapping[str, Summary],
    confirmations: Mapping[str, Summary] = {},
    per_epoch: bool = False,
    verdict_first: bool = False,
) -> str:
    """Format the speedups with a row per baseline and a column per configuration.

    A configuration in which a baseline did not run does not count towards its verdict.

    Args:
        claim: The claim.
        grid: The configurations that decide the verdict, by column name.
        confirmations: Further columns, which do not count towards the verdict.
        per_epoch: Whether to compare the time per epoch instead of the time to target.
        verdict_first: Whether the verdict precedes the configurations, so that it stays in view on a narrow page.
    """
    position = 0 if verdict_first else len(grid)
    rows, get_name = [], next(iter(grid.values())).get_name
    for baseline, claimed in claim.faster_than.items():
        own = claim.model_copy(update={"faster_than": {baseline: claimed}})
        cells, verdicts = [], []
        for summary in (*grid.values(), *confirmations.values()):
            cell, verdict = "", ""
            if any(result.algorithm == baseline for result in summary.algorithms):
                (item,) = evaluate_claim(own, summary)
                ratio, verdict = (item.epoch, item.epoch_verdict) if per_epoch else (item.speedup, item.verdict)
                cell = (Bold if verdict == REPRODUCED else str)(format_speedup(ratio))
            cells.append(cell)
            verdicts.append(verdict)
        overall = combine_verdicts(filter(None, verdicts[: len(grid)]))
        expected = format_claimed(ClaimResult(baseline, claimed, None))
        rows.append([get_name(baseline), expected, *cells[:position], overall, *cells[position:]])
    columns = [*grid, *confirmations]
    columns.insert(position, "Verdict")
    return format_text_table([f"{get_name(claim.algorithm)} vs", "Claimed", *columns], rows)


def render_grid_claim(claim: Claim, grid: Mapping[str, Summary]) -> Iterator[str]:
    """Yield the section on a claim that applies to several configurations."""
    yield f"## {escape_markdown(claim.claim)}\n\n{escape_markdown(claim.source)}.\n"
    yield f"{GRID_RULE}\n\nSpeedup in time to target:\n"
    yield format_grid(claim, grid)
    if all(result.epoch for summary in grid.values() for result in summary.ranked):
        yield f"Speedup in time per epoch:\n\n{format_grid(claim, grid, per_epoch=True)}"
    if claim.explanation:
        yield f"{claim.explanation.strip()}\n"
