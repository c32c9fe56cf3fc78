"""Export of the algorithm comparison as a tidy frame, CSV, Markdown and LaTeX."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

import pandas as pd

from testbed.analysis.comparison import Comparison
from testbed.analysis.measures.algorithm_summary import describe_interval
from testbed.analysis.measures.network_bytes import FULL_SIZE_NOTE
from testbed.analysis.measures.significance import RATIO_INTERVAL_NAME
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.tables import ResultLayout, ResultRow, View, tabulate_results
from testbed.analysis.text.formatting import FORMULA, escape_markdown, format_text_table
from testbed.analysis.text.scores import describe_scores, name_score
from testbed.analysis.text.sweep import format_sweep_rows
from testbed.atomic_write import write_atomically
from testbed.record.caveat import Caveat, select_quoted_caveats
from testbed.record.results import Results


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
    if not comparisons[0].costs:
        return pd.DataFrame()
    columns = {}
    for comparison in comparisons:
        summary = comparison.summary
        by_label = {result.algorithm: result for result in summary.algorithms}
        rows = [ResultRow(summary, by_label[label], costs=costs) for label, costs in comparison.costs.items()]
        layout = ResultLayout(rows, View.PAPER, summary.goal)
        if len(comparisons) > 1:
            layout = replace(layout, suffix=f" to {summary.goal}")
        table = tabulate_results(layout)
        for index, heading in enumerate(table.headings):
            columns[heading] = [row[index].text for row in table.rows]
    return pd.DataFrame(columns)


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
    legend = []
    if num_seeds > 1:
        legend.append(f"Medians with {describe_interval(num_seeds)}; speedups with {RATIO_INTERVAL_NAME}.")
    if comparison.scale_errors:
        legend.append(FULL_SIZE_NOTE)
    if comparison.results.specs and any(comparison.scores.values()):
        legend += filter(None, [describe_scores(comparison.summary)])
    names = comparison.display_names
    base = comparison.baseline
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
    lines = []
    for row in rows:
        line = " & ".join(map(escape_latex, row)) + " \\\\"
        if line.startswith(("[", "*")):  # would be read as an argument of the preceding line break
            line = "{}" + line
        lines.append(line)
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
