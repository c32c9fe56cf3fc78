"""The kinds of table in the manual. Each function formats the summaries that a page names."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path
from textwrap import fill

from docs.generators.published import Publication
from docs.generators.time_table import format_time_table
from docs.generators.versions import format_versions
from testbed.analysis.measures.inference.significance import compute_speedup
from testbed.analysis.measures.summary import Summary
from testbed.analysis.quantities import format_megabytes
from testbed.analysis.text.formatting import format_markdown_table
from testbed.analysis.text.outcomes import (
    format_speedup,
    format_time_or_failure,
    format_time_to_target,
)
from testbed.analysis.text.sweep import describe_sweep
from testbed.listing import format_count
from testbed.paths import EXPERIMENTS, PROJECT
from testbed.spec.horizon import WORKERS
from testbed.tools.studies.claim_schema import Claim, read_claims
from testbed.tools.studies.gallery import read_description
from testbed.tools.studies.pages.claim_grid import format_grid
from testbed.tools.studies.pages.gallery import WIDTH

PLAIN_NAMES = {
    "fedavg-published": "FedAvg, paper's settings",
    "fedasync-published": "FedAsync, paper's settings",
    "fedavg-strict": "Strict FedAvg",
    "nbsync-extended": "Extended NBSync (ours)",
    "netmax-servers": "three machines",
    "netmax-traffic": "three machines",
}
"""What the manual calls the entries and experiments whose summaries have only a label."""
PLAIN_VALUES = {"three servers": "three machines"}
"""What the manual calls axis values. The values name result directories, and so cannot change."""


def _wrap(text: str) -> str:
    return fill(text, WIDTH, break_on_hyphens=False, break_long_words=False)


def get_columns(publication: Publication, suffix: str = "") -> dict[str, Summary]:
    """Name the configurations by their axis values. With a `suffix`, this includes axes that have only one value."""
    axes = [axis for axis, values in publication.sweep.axes.items() if len(values) > 1 or suffix]
    axes = axes or list(publication.sweep.axes)
    # The sweep's names cover the extensions of all configurations.
    names = {**publication.sweep.display_names, **PLAIN_NAMES}
    return {
        (", ".join(_format_value(axis, values[axis]) for axis in axes) or "Median") + suffix: replace(
            summary, display_names=names
        )
        for values, summary in publication.sweep.configs
    }


def _format_value(axis: str, value: str) -> str:
    """Name an axis value for the manual. A bare number gets its axis, as in "8 workers"."""
    if value.isdigit():
        return f"{value} {axis}"
    return PLAIN_VALUES.get(value, value)


def _get_confirmations(publications: tuple[Publication, ...]) -> dict[str, Summary]:
    columns: dict[str, Summary] = {}
    for item in publications:
        if item.sweep.axes:
            columns |= get_columns(item, f", {item.engine} engine")
        else:
            name = PLAIN_NAMES.get(item.sweep.name, item.sweep.name)
            (columns[f"{name}, {item.engine} engine"],) = get_columns(item).values()
    return columns


def format_caption(*publications: Publication) -> str:
    """Format the command, the number of runs and the version of each summary."""
    parts = [f"`{item.command}`: {_describe_runs(item)}." for item in publications]
    return _wrap(f"*{' '.join(parts)}*")


def format_commands(*publications: Publication) -> str:
    """Format the command, the number of runs and the version of each summary as a code block."""
    entries = [f"# {_describe_runs(item).replace('`', '')}\n{item.command}" for item in publications]
    return "\n".join(["<!-- not run: takes hours -->", "```sh", *entries, "```"])


def _describe_runs(publication: Publication) -> str:
    text = f"{format_count(publication.num_runs, 'run')} on `{publication.engine}`"
    if publication.num_trials:
        text += f" after {format_count(publication.num_trials, 'trial')}"
    return f"{text}, with {format_versions(publication.versions)}"


def format_gallery_entry(publication: Publication) -> str:
    """Format the question, result, figure and command of an experiment."""
    file, kind = Path(publication.file), "time to target" if publication.sweep.axes else "accuracy over time"
    figure = f"![{file.stem}: {kind}]({Path(publication.figure).relative_to('docs')})"
    question = _wrap(f"*{read_description(PROJECT / file)}*")
    result = _wrap(describe_sweep(publication.sweep))
    return "\n\n".join([question, result, figure, format_caption(publication)])


def format_results(publication: Publication) -> str:
    """Format the time, traffic and utilisation of each algorithm in an experiment without a matrix."""
    ((_, summary),), rows = publication.sweep.configs, []
    for result in summary.algorithms:
        held = ""
        if outcome := result.scores.get(WORKERS):
            time = format_time_or_failure(result, outcome.time, summary.get_score_bound(result, WORKERS))
            held = f"{time}; ends at {summary.format_score(outcome.final)}"
        utilisation = f"{result.phase_fractions['compute']:.0%}" if result.phase_fractions else ""
        name = summary.display_names.get(result.algorithm, result.algorithm)
        rows.append([name, format_time_to_target(result), held, format_megabytes(result.bytes_to_target), utilisation])
    header = ["Algorithm", f"Time to {summary.goal}", "By its own model", "MB to target", "Compute utilisation"]
    return format_markdown_table(header, rows)


def format_times(publication: Publication, *confirmations: Publication) -> str:
    """Format the seconds to target in each configuration."""
    return format_time_table(get_columns(publication) | _get_confirmations(confirmations))


def format_both_scores(held: Publication, averaged: Publication) -> str:
    """Format the seconds to target, followed by those of the algorithms that also ran with `score: average`."""
    columns, averages = get_columns(held), get_columns(averaged)
    rows: dict[str, list[str]] = {}
    for summary in (averages[name] for name in columns):
        for result in summary.algorithms:
            time = format_time_or_failure(result, result.time.value, result.bounds.value)
            rows.setdefault(summary.get_name(result.algorithm), []).append(time.removesuffix(" s"))
    lines = [f"| *{name}, averaged model* | {' | '.join(times)} |" for name, times in sorted(rows.items())]
    return "\n".join([format_time_table(columns).rstrip(), *lines])


def format_rivals(publication: Publication, *confirmations: Publication, algorithm: str) -> str:
    """Format the speedup of one algorithm over each other one, with a column for each configuration."""
    columns = get_columns(publication) | _get_confirmations(confirmations)
    cells: dict[str, dict[str, str]] = {}
    for column, summary in columns.items():
        (own,) = (result for result in summary.ranked if result.algorithm == algorithm)
        for other in summary.ranked:
            if other is not own:
                speedup = format_speedup(compute_speedup(own, other))
                cells.setdefault(summary.get_name(other.algorithm), {})[column] = speedup
    rows = [[name, *(speedups.get(column, "") for column in columns)] for name, speedups in cells.items()]
    first = next(iter(columns.values()))
    return format_markdown_table([f"{first.get_name(algorithm)} vs", *columns], rows)


def find_claim(publication: Publication) -> Claim:
    """Return the claim in `experiments/claims.yaml` that an experiment tests."""
    claims = read_claims(EXPERIMENTS / "claims.yaml").claims
    (claim,) = (claim for claim in claims if EXPERIMENTS / claim.experiment == PROJECT / publication.file)
    return claim


def format_speedups(publication: Publication, *confirmations: Publication, per_epoch: bool = False) -> str:
    """Format the speedups and verdicts of the claim that an experiment tests."""
    confirmed = _get_confirmations(confirmations)
    return format_grid(find_claim(publication), get_columns(publication), confirmed, per_epoch, verdict_first=True)


def format_targets(centralised: Publication, control: Publication) -> str:
    """Format the accuracies from which the targets are derived, and the best accuracies of the control."""
    rows = []
    for (values, summary), (_, alone) in zip(centralised.sweep.configs, control.sweep.configs, strict=True):
        (result,), (local,) = summary.algorithms, alone.algorithms
        assert result.final and result.epoch
        validation = centralised.selections[summary.experiment][result.algorithm].score
        scores = result.final.value, validation, *(outcome.final for outcome in local.scores.values())
        cells = [f"{score:.1%}" for score in scores]
        rows.append([*values.values(), *cells[:2], f"{result.time.value / result.epoch.value:.1f}", *cells[2:]])
    header = ["Task", "Centralised, test", "Validation", "Epochs to target", "`local`, averaged", "`local`, own"]
    return format_markdown_table(header, rows) + f"\n{format_caption(centralised, control)}"


TABLES: Mapping[str, Callable[..., str]] = {
    "both-scores": format_both_scores,
    "caption": format_caption,
    "commands": format_commands,
    "epoch-speedups": partial(format_speedups, per_epoch=True),
    "gallery": format_gallery_entry,
    "netmax-rivals": partial(format_rivals, algorithm="netmax"),
    "results": format_results,
    "speedups": format_speedups,
    "targets": format_targets,
    "times": format_times,
}
