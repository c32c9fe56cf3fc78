"""Export of the algorithm comparison as a tidy frame, CSV, Markdown and LaTeX."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import astuple, replace
from pathlib import Path

import pandas as pd

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.network_bytes import FULL_SIZE_NOTE
from testbed.analysis.measures.summary import RATIO_INTERVAL_NAME, AlgorithmSummary, describe_interval
from testbed.analysis.quantities import (
    MISSING,
    format_amount,
    format_kilojoules,
    format_megabytes,
    format_number,
    format_speedup_interval,
)
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.formatting import FORMULA, escape_markdown, format_text_table
from testbed.analysis.text.headline import describe_failure
from testbed.analysis.text.scores import describe_scores, name_score
from testbed.analysis.text.sweep import format_sweep_rows
from testbed.atomic_write import write_atomically
from testbed.record.caveat import Caveat, select_quoted_caveats
from testbed.record.results import Results
from testbed.spec.metric import METRICS

FORMATS: dict[str, tuple[str, Callable[[float], str]]] = {
    "time": ("s", format_number), "bytes": ("", format_megabytes),
    "rounds": ("", "{:,.0f}".format), "samples": ("", "{:,.0f}".format),
    "epoch": ("s", format_number), "energy": ("kJ", format_kilojoules), "cost": ("", format_amount),
}  # fmt: skip
"""Unit and formatter of each quantity."""
HEADINGS = {"bytes": "MB sent", "epoch": "time per epoch"}
"""Column headings that differ from the name of the quantity."""


def comparison_frame(results: Results | Comparison, baseline: str = "", targets: Sequence[float] = ()) -> pd.DataFrame:
    """Compare the finished runs of an experiment in a tidy frame.

    Args:
        results: Runs of the experiment.
        baseline: Label of the reference algorithm. Defaults to the slowest algorithm at the first target.
        targets: Target scores. Defaults to the experiment's target.

    Returns:
        One row per `algorithm`, `target` and `quantity`, with these additional columns.

        * `seeds`, `reached`: number of finished runs and number of runs that reached the target.
        * `median`, `low`, `high`: median over seeds with the range (up to five seeds) or the 95% confidence interval.
            Censored values are infinite.
        * `factor`: baseline median divided by this algorithm's median. Infinite if only the baseline missed the
            target. NaN if both missed it, or if one stopped before the other reached it.
        * `factor_low`, `factor_high`: 95% confidence interval of `factor`. Unknown bounds are 0 or infinity.
        * `left_out`: network settings that the simulator ignored.
        * `degraded`: number of degraded runs.
        * `stalled`, `stall`: if hosts fail, the number of stalled runs and a description of the first stall.
        * `score`, `final_held`: with `score: average`, that name and the final score of the model that is held.
        * `caveats`: the errors and warnings that affect the algorithm.

    Raises:
        ValueError: If the runs stopped at an easier target than one in `targets`, or `baseline` has no finished run.
    """
    comparisons = Comparison.of(results, baseline).with_targets(targets)
    return pd.concat([comparison.frame for comparison in comparisons], ignore_index=True)


def format_comparison(results: Results | Comparison, baseline: str = "", targets: Sequence[float] = ()) -> pd.DataFrame:
    """Return a text table with a row per algorithm, a column per quantity and cells such as "22.5 [20, 24]"."""
    comparisons = Comparison.of(results, baseline).with_targets(targets)
    if not (labels := list(comparisons[0].costs)):
        return pd.DataFrame()
    columns = {"algorithm": labels}
    for comparison in comparisons:
        horizon, rows = comparison.results.horizon, [comparison.ranking[label] for label in labels]
        goal = f" to {METRICS[horizon.metric].format_target(horizon.target)}"
        suffix = goal if len(comparisons) > 1 else ""
        for quantity in comparison.costs[labels[0]]:
            unit, formatter = FORMATS[quantity]
            heading = HEADINGS.get(quantity, quantity) + {"time": goal, "epoch": ""}.get(quantity, suffix)
            limits = [_format_limits(row, comparison) if quantity == "time" else MISSING for row in rows]
            columns[heading + (f" ({unit})" if unit else "")] = [
                format_interval(astuple(comparison.costs[label][quantity]), formatter, limit)
                for label, limit in zip(labels, limits, strict=True)
            ]
            if quantity == "time":
                columns[f"speedup over {comparison.baseline or labels[0]}{suffix}"] = list(map(_format_speedup, rows))
    return pd.DataFrame(columns)


def _format_limits(row: AlgorithmSummary, comparison: Comparison) -> list[str]:
    """Return the texts that replace an infinite median time and infinite ends of its interval."""
    median, low, high = (f"> {format_number(end)}" for end in astuple(row.bounds))
    incidents = comparison.incidents.get(row.algorithm, row.incidents)  # the rows of `ranking` have none
    return [describe_failure(replace(row, incidents=incidents)) or median, low, high]


def _format_speedup(row: AlgorithmSummary) -> str:
    """Format a speedup with its interval, using bounds such as "> 2.50" or "0.90 [< 1.06]" for censored runs."""
    if (speedup := row.speedup) is None:
        return "control" if row.is_control else MISSING
    interval = format_speedup_interval(*speedup.interval) if speedup.interval else ""
    return f"{speedup.bound} {speedup.rounded:.2f}{interval}".lstrip()


def format_interval(numbers: Iterable[float], formatter: Callable[[float], str], limit: str | Sequence[str]) -> str:
    """Format a median and its interval, substituting `limit`, or one for each number, for censored values."""
    median, low, high = numbers
    pairs = zip((median, low, high), [limit] * 3 if isinstance(limit, str) else limit, strict=True)
    text = [formatter(value) if math.isfinite(value) else bound for value, bound in pairs]
    omit_interval = low == high or not (math.isfinite(low) or math.isfinite(high))
    return text[0] if omit_interval else "{} [{}, {}]".format(*text)


def export(results: Results | Comparison, folder: Path, baseline: str = "") -> list[Path]:
    """Write the comparison as `comparison.csv`, `comparison.md` and `comparison.tex`.

    The CSV file contains `comparison_frame` at full precision. The other two are formatted tables with a footnote that
    explains the intervals and lists all errors and warnings.

    Args:
        results: Runs of the experiment.
        folder: Output directory.
        baseline: Label of the reference algorithm. Defaults to the slowest algorithm.

    Returns:
        The paths of the three files.
    """
    paths = [folder / f"comparison.{suffix}" for suffix in ("csv", "md", "tex")]
    comparison = Comparison.of(results, baseline)
    table = format_comparison(comparison)
    frame = comparison.frame
    if any(run.algorithm.display_name for run in comparison.results.specs.values()):
        frame = escape_formulas(frame.assign(display_name=frame["algorithm"].map(comparison.display_names)))
    write_atomically(paths[0], frame.to_csv(index=False))
    num_seeds = max((row.num_seeds for row in comparison.ranking.values()), default=0)
    legend = (
        [f"Medians with {describe_interval(num_seeds)}; speedups with {RATIO_INTERVAL_NAME}."] if num_seeds > 1 else []
    )
    legend += [FULL_SIZE_NOTE] if comparison.scale_errors else []
    if comparison.results.specs and any(comparison.scores.values()):
        legend += filter(None, [describe_scores(comparison.summary)])
    names, base = comparison.display_names, comparison.baseline
    headings = [heading.replace(f"over {base}", f"over {names.get(base, base)}", 1) for heading in table.columns]
    rows = [[names[label], *cells] for label, *cells in table.itertuples(index=False)]
    return [paths[0], *_write_tables(paths[1], [headings, *rows], 1, legend, comparison.caveats)]


def export_sweep(sweep: SweepSummary, folder: Path) -> list[Path]:
    """Write the table of a sweep as `sweep.md` and `sweep.tex`, and return their paths."""
    legend = [f"Median time to {sweep.goal}. The speedup is that of the fastest algorithm over the second fastest."]
    legend += filter(None, dict.fromkeys(name_score(summary) for _, summary in sweep.configs))
    return _write_tables(folder / "sweep.md", format_sweep_rows(sweep), len(sweep.axes), legend, sweep.caveats)


def _write_tables(
    path: Path, rows: Sequence[Sequence[str]], num_labels: int, legend: Sequence[str], caveats: Iterable[Caveat]
) -> list[Path]:
    """Write a heading row and data rows as Markdown and LaTeX. The LaTeX footnote omits the caveats' actions."""
    problems = select_quoted_caveats(list(caveats))
    headings, *body = rows
    notes = " ".join([*legend, *(f"{caveat}." for caveat in problems)])
    table = format_text_table(headings, body)
    write_atomically(path, table + (f"\n{escape_markdown(notes)}\n" if notes else ""))
    lines = [" & ".join(escape_latex(cell) for cell in row) + " \\\\" for row in rows]
    lines = [
        f"{{}}{line}" if line.startswith(("[", "*")) else line for line in lines
    ]  # not an argument of a line break
    alignment = "l" * num_labels + "r" * (len(headings) - num_labels)
    lines = [f"\\begin{{tabular}}{{{alignment}}}", "\\toprule", lines[0], "\\midrule", *lines[1:], "\\bottomrule"]
    if notes := " ".join([*legend, *(f"{caveat.text}." for caveat in problems)]):
        lines.append(
            f"\\multicolumn{{{len(headings)}}}{{p{{\\linewidth}}}}{{\\footnotesize {escape_latex(notes)}}} \\\\"
        )
    return [path, write_atomically(path.with_suffix(".tex"), "\n".join([*lines, "\\end{tabular}\n"]))]


def escape_formulas(frame: pd.DataFrame) -> pd.DataFrame:
    """Prefix an apostrophe to text that spreadsheets would evaluate, such as "=1+1" or "@a" but not "-5"."""

    def escape(value: object) -> object:
        return f"'{value}" if isinstance(value, str) and FORMULA.match(value) else value

    text_columns = [str(name) for name in frame if frame[name].dtype.kind not in "fiub"]
    return frame.assign(**{name: frame[name].map(escape) for name in text_columns})


def escape_latex(text: str) -> str:
    """Escape characters that LaTeX treats specially or renders incorrectly."""
    special = {"\\": r"\textbackslash{}", "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "<": "$<$", ">": "$>$"}
    special |= {"|": r"\textbar{}"}
    return re.sub(r"[%&_#${}\\~^<>|]", lambda match: special.get(match[0], f"\\{match[0]}"), text)
