"""Export of the algorithm comparison as a tidy frame, CSV, Markdown and LaTeX."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

import pandas as pd

from testbed.analysis.measures import confidence_intervals
from testbed.analysis.measures.confidence_intervals import RATIO_INTERVAL_NAME, describe_interval, sample_median
from testbed.analysis.measures.milestones import EPOCH_TIME, list_quantities, milestones
from testbed.analysis.measures.network_bytes import FULL_SIZE_NOTE
from testbed.analysis.measures.outages import has_failures
from testbed.analysis.measures.resilience import Incidents, find_incidents
from testbed.analysis.measures.run_status import describe_degraded_runs
from testbed.analysis.measures.sim_caveats import format_sim_caveat, list_ignored_settings
from testbed.analysis.measures.speedup import compare_times, compute_ratio, find_slowest, scale_resolution
from testbed.analysis.measures.summary import get_censoring_time, get_time_limits, get_time_resolution, summarise
from testbed.analysis.measures.timing_caveats import collect_scale_errors, count_degraded, format_caveats
from testbed.analysis.text.failures import format_stalls, list_failure_warnings
from testbed.analysis.text.headline import (
    MISSING,
    format_control_warning,
    format_kilojoules,
    format_megabytes,
    format_number,
    format_speedup_interval,
)
from testbed.atomic_write import write_atomically
from testbed.record.results import Results
from testbed.spec.metric import METRICS

FORMATS: dict[str, tuple[str, Callable[[float], str]]] = {
    "time": ("s", "{:.1f}".format), "bytes": ("", format_megabytes),
    "rounds": ("", "{:,.0f}".format), "samples": ("", "{:,.0f}".format),
    "epoch": ("s", format_number), "energy": ("kJ", format_kilojoules),
}  # fmt: skip
"""Unit and formatter of each quantity."""
_FORMULA = re.compile(r"(?![+-][\d.]+(?:[eE][+-]?\d+)?\Z)'*[=+@-]")
"""Pattern for text that spreadsheets interpret as a formula. Signed numbers do not match."""
HEADINGS = {"bytes": "MB sent", "epoch": "time per epoch"}
"""Column headings that differ from the name of the quantity."""


def comparison_frame(results: Results, baseline: str = "", targets: Sequence[float] = ()) -> pd.DataFrame:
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

    Raises:
        ValueError: If the runs stopped at an easier target than one in `targets`.
    """
    per_run = milestones(results, targets)
    labels = [label for label in results.algorithms if label in set(per_run["algorithm"])]
    first = per_run[per_run["target"] == per_run["target"].iloc[0]] if labels else per_run
    times = {label: sample_median(list(first[first["algorithm"] == label]["time"])) for label in labels}
    limits = get_time_limits(results, results.horizon.time) if labels else {}
    ranked = {label: time for label, time in times.items() if label not in results.controls}
    base = baseline or find_slowest(ranked or times, limits)
    ignored, rows = ", ".join(list_ignored_settings(results)), []
    for target in per_run["target"].unique():
        runs = {label: per_run[(per_run["algorithm"] == label) & (per_run["target"] == target)] for label in labels}
        for label, group in runs.items():
            for quantity in list_quantities(results):
                values, base_values = (list(frame[quantity]) for frame in (group, runs[base]))
                median, base_median = sample_median(values), sample_median(base_values)
                undefined = math.isinf(median) and math.isinf(base_median)
                if quantity == "time":
                    undefined = compare_times(median, base_median, (limits[label], limits[base])) is None
                undefined = undefined or label in results.controls
                factors = (math.nan, math.nan) if undefined else _compute_ci(results, group, runs[base], quantity)
                factor = math.nan if undefined else compute_ratio(median, base_median)
                reached = sum(map(math.isfinite, values))
                numbers = [median, *confidence_intervals.compute_interval(values), factor, *factors]
                rows.append([label, target, quantity, len(values), reached, *numbers, base, ignored])
    names = ["quantity", "seeds", "reached", "median", "low", "high", "factor", "factor_low", "factor_high", "baseline",
             "left_out"]  # fmt: skip
    frame = pd.DataFrame(rows, columns=["algorithm", "target", *names])
    frame = frame.assign(degraded=frame["algorithm"].map(count_degraded(results)))
    if has_failures(results):
        incidents = find_incidents(results)
        entries = [incidents.get(label, Incidents()) for label in frame["algorithm"]]
        frame = frame.assign(stalled=[len(entry.stalls) for entry in entries], stall=list(map(format_stalls, entries)))
    return frame


def _compute_ci(results: Results, group: pd.DataFrame, base: pd.DataFrame, quantity: str) -> tuple[float, float]:
    """Return the confidence interval of a quantity's ratio between two algorithms, given their `milestones` rows."""
    if group is base:
        return 1.0, 1.0
    horizon = results.horizon.time

    def get_limit(runs: pd.DataFrame) -> float:
        return get_censoring_time(results, runs, horizon) if quantity == "time" else 0.0

    def get_resolution(runs: pd.DataFrame) -> float:
        step = 0.0 if quantity == EPOCH_TIME else get_time_resolution(results, runs["algorithm"].iloc[0])
        if quantity == "time":
            return step
        return scale_resolution(step, sample_median(list(runs["time"])), sample_median(list(runs[quantity])))

    return confidence_intervals.compute_ratio_interval(
        list(group[quantity]),
        list(base[quantity]),
        paired=list(group["seed"]) == list(base["seed"]),
        censored_at=(get_limit(group), get_limit(base)),
        resolution=(get_resolution(group), get_resolution(base)),
    )


def format_comparison(results: Results, baseline: str = "", targets: Sequence[float] = ()) -> pd.DataFrame:
    """Return a text table with a row per algorithm, a column per quantity and cells such as "22.0 [20.0, 24.0]"."""
    tidy = comparison_frame(results, baseline, targets)
    if tidy.empty:
        return pd.DataFrame()
    horizon = results.horizon
    metric = METRICS[horizon.metric]
    columns: dict[str, list[str]] = {}
    multi_target = tidy["target"].nunique() > 1
    limits = get_time_limits(results, horizon.time)
    for target in tidy["target"].unique():
        goal = metric.format_target(float(target))
        for quantity in list_quantities(results):
            unit, formatter = FORMATS[quantity]
            rows = tidy[(tidy["target"] == target) & (tidy["quantity"] == quantity)]
            show_target = quantity == "time" or (multi_target and quantity != "epoch")
            heading = HEADINGS.get(quantity, quantity) + (f" to {goal}" if show_target else "")
            intervals = rows[["median", "low", "high"]].to_numpy(float)
            columns[heading + (f" ({unit})" if unit else "")] = [
                format_interval(numbers, formatter, f"> {limits[label]:g}" if quantity == "time" else MISSING)
                for label, numbers in zip(rows["algorithm"], intervals, strict=True)
            ]
            if quantity == "time":
                heading = f"speedup over {rows['baseline'].iloc[0]}" + (f" to {goal}" if multi_target else "")
                columns[heading] = _format_speedups(rows, limits, results.controls)
    first = tidy[(tidy["target"] == tidy["target"].iloc[0]) & (tidy["quantity"] == "time")]
    return pd.DataFrame({"algorithm": first["algorithm"].to_list(), **columns})


def _format_speedups(rows: pd.DataFrame, limits: Mapping[str, float], controls: Sequence[str]) -> list[str]:
    """Format speedups with their intervals, using bounds such as "> 2.50" or "0.90 [< 1.06]" for censored runs."""
    base = rows["baseline"].iloc[0]
    baseline_time = float(rows.loc[rows["algorithm"] == base, "median"].iloc[0])
    cells = []
    numbers = rows[["median", "factor", "factor_low", "factor_high"]].to_numpy(float).tolist()
    for label, (median, factor, low, high) in zip(rows["algorithm"], numbers, strict=True):
        speedup = compare_times(median, baseline_time, (limits[label], limits[base]))
        if label in controls:
            cells.append("control")
        elif speedup is None or speedup.bound:
            cells.append(f"{speedup.bound} {speedup.factor:.2f}" if speedup else "-")
        else:
            cells.append(f"{factor:.2f}{format_speedup_interval(low, high)}")
    return cells


def format_interval(numbers: Iterable[float], formatter: Callable[[float], str], limit: str) -> str:
    """Format a median and its interval, substituting `limit` for censored values."""
    median, low, high = numbers
    text = [formatter(value) if math.isfinite(value) else limit for value in (median, low, high)]
    omit_interval = low == high or not (math.isfinite(low) or math.isfinite(high))
    return text[0] if omit_interval else "{} [{}, {}]".format(*text)


def export(results: Results, folder: Path, baseline: str = "") -> list[Path]:
    """Write the comparison as `comparison.csv`, `comparison.md` and `comparison.tex`.

    The CSV file contains `comparison_frame` at full precision. The other two are formatted tables with footnotes on
    intervals, simulation error and runs produced by a different code version.

    Args:
        results: Runs of the experiment.
        folder: Output directory.
        baseline: Label of the reference algorithm. Defaults to the slowest algorithm.

    Returns:
        The paths of the three files.
    """
    paths = [folder / f"comparison.{suffix}" for suffix in ("csv", "md", "tex")]
    table = format_comparison(results, baseline)
    write_atomically(paths[0], comparison_frame(results, baseline).to_csv(index=False))
    sim_note = format_sim_caveat(results)
    num_seeds = max(results.done["algorithm"].value_counts(), default=0)
    legend = [f"Medians with {describe_interval(num_seeds)}; speedups with {RATIO_INTERVAL_NAME}."] * (num_seeds > 1)
    scale_errors = collect_scale_errors(results)
    legend += [FULL_SIZE_NOTE] * bool(scale_errors)
    caveats = [*results.warnings, *format_caveats(describe_degraded_runs(results), scale_errors)]
    caveats += list_failure_warnings(find_incidents(results))
    notes = " ".join(legend + [f"Simulated times. {sim_note}."] * bool(sim_note) + [f"{line}." for line in caveats])
    if results.controls and (warning := format_control_warning(summarise(results))):
        notes = f"{warning} {notes}".strip()
    footer = f"\n{notes}\n" if notes else ""
    write_atomically(paths[1], f"{table.to_markdown(index=False, disable_numparse=True)}\n{footer}")
    alignment = "l" + "r" * (len(table.columns) - 1)
    latex = table.to_latex(index=False, escape=True, column_format=alignment)
    if notes:
        cell = f"\\footnotesize {escape_latex(notes)}"
        note = f"\\multicolumn{{{len(table.columns)}}}{{p{{\\linewidth}}}}{{{cell}}} \\\\\n"
        latex = latex.replace("\\end{tabular}", f"{note}\\end{{tabular}}")
    for sign in "<>":  # LaTeX renders these as other glyphs outside math mode
        latex = latex.replace(f"{sign} ", f"${sign}$ ")
    write_atomically(paths[2], latex)
    return paths


def escape_formulas(frame: pd.DataFrame) -> pd.DataFrame:
    """Prefix an apostrophe to text that spreadsheets would evaluate, such as "=1+1" or "@a" but not "-5"."""

    def escape(value: object) -> object:
        return f"'{value}" if isinstance(value, str) and _FORMULA.match(value) else value

    text_columns = [str(name) for name in frame if frame[name].dtype.kind not in "fiub"]
    return frame.assign(**{name: frame[name].map(escape) for name in text_columns})


def unescape_formula(text: str) -> str:
    """Undo `escape_formulas` for a single cell."""
    return text[1:] if text.startswith("'") and _FORMULA.match(text[1:]) else text


def escape_latex(text: str) -> str:
    """Escape characters that LaTeX treats specially or renders incorrectly."""
    special = {"\\": r"\textbackslash{}", "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "<": "$<$", ">": "$>$"}
    return re.sub(r"[%&_#${}\\~^<>]", lambda match: special.get(match[0], f"\\{match[0]}"), text)
