"""The comparison as a tidy frame, and as files for a paper or a spreadsheet: CSV, Markdown, LaTeX."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

import numpy as np
import pandas as pd

from testbed.analysis.measures.bootstrap import RATIO_INTERVAL_NAME, interval, interval_name, median, ratio_interval
from testbed.analysis.measures.milestones import EPOCH, milestones, quantities
from testbed.analysis.measures.run_status import degraded_in_words
from testbed.analysis.measures.sim_caveats import omissions, truth_in_words
from testbed.analysis.measures.speedup import compare, scale_resolution, slowest, times_less
from testbed.analysis.measures.summary import censoring_time, summarise, time_limits, time_resolution
from testbed.analysis.measures.timing_caveats import collect_scale_errors, count_degraded, format_caveats
from testbed.analysis.text.headline import NOTHING, control_warning, factor_range, kilojoules, megabytes, three_digits
from testbed.atomic_write import write_whole
from testbed.record.results import Results
from testbed.spec.metric import METRICS

FORMATS: dict[str, tuple[str, Callable[[float], str]]] = {
    "time": ("s", "{:.1f}".format), "bytes": ("", megabytes),
    "rounds": ("", "{:,.0f}".format), "samples": ("", "{:,.0f}".format),
    "epoch": ("s", three_digits), "energy": ("kJ", kilojoules),
}  # fmt: skip
"""Unit and number format of every quantity."""
_FORMULA = re.compile(r"(?![+-][\d.]+(?:[eE][+-]?\d+)?\Z)'*[=+@-]")
"""What spreadsheets take for a formula, which numbers with a sign are not."""
HEADINGS = {"bytes": "MB sent", "epoch": "time per epoch"}
"""of quantities that tables call by another name."""


def comparison_frame(results: Results, baseline: str = "", targets: Sequence[float] = ()) -> pd.DataFrame:
    """Return a row for every algorithm, target and quantity, over the finished runs.

    `median` is over seeds. `low` and `high` are the range of up to five seeds, or else the median's 95 % confidence
    interval. They are infinite where runs never reached the target; `reached` of `seeds` did. `factor` says how many
    times less it took than `baseline`, by default the slowest algorithm at the first target. `factor_low` and
    `factor_high` are its 95 % confidence interval, 0 or infinite where unknown. The factor is infinite where only the
    baseline never got there. It is missing where neither did, or where one had ended before the other got there.
    `left_out` names settings of the network that the model behind simulated runs ignores, and `degraded` counts
    the algorithm's degraded runs.
    """
    per_run = milestones(results, targets)
    labels = [label for label in results.algorithms if label in set(per_run["algorithm"])]
    first = per_run[per_run["target"] == per_run["target"].iloc[0]] if labels else per_run
    times = {label: _median(list(first[first["algorithm"] == label]["time"])) for label in labels}
    limits = time_limits(results, next(iter(results.specs.values())).horizon.time) if labels else {}
    ranked = {label: time for label, time in times.items() if label not in results.controls}
    base = baseline or slowest(ranked or times, limits)
    left_out, rows = ", ".join(omissions(results)), []
    for target in per_run["target"].unique():
        runs = {label: per_run[(per_run["algorithm"] == label) & (per_run["target"] == target)] for label in labels}
        for label, mine in runs.items():
            for quantity in quantities(results):
                values, others = (list(frame[quantity]) for frame in (mine, runs[base]))
                middle, theirs = (_median(each) for each in (values, others))
                unknown = math.isinf(middle) and math.isinf(theirs)
                if quantity == "time":
                    unknown = compare(middle, theirs, (limits[label], limits[base])) is None
                unknown = unknown or label in results.controls
                factors = (math.nan, math.nan) if unknown else _factor_interval(results, mine, runs[base], quantity)
                factor = math.nan if unknown else times_less(middle, theirs)
                reached = sum(map(math.isfinite, values))
                numbers = [middle, *interval(values), factor, *factors]
                rows.append([label, target, quantity, len(values), reached, *numbers, base, left_out])
    names = ["quantity", "seeds", "reached", "median", "low", "high", "factor", "factor_low", "factor_high", "baseline",
             "left_out"]  # fmt: skip
    frame = pd.DataFrame(rows, columns=["algorithm", "target", *names])
    return frame.assign(degraded=frame["algorithm"].map(count_degraded(results)))


def _factor_interval(results: Results, mine: pd.DataFrame, base: pd.DataFrame, quantity: str) -> tuple[float, float]:
    """Return the confidence interval of the ratio of a quantity, given the `milestones` of two algorithms."""
    if mine is base:
        return 1.0, 1.0
    horizon = next(iter(results.specs.values())).horizon.time

    def censored_at(runs: pd.DataFrame) -> float:
        return censoring_time(results, runs, horizon) if quantity == "time" else 0.0

    def resolution(runs: pd.DataFrame) -> float:
        step = 0.0 if quantity == EPOCH else time_resolution(results, runs["algorithm"].iloc[0])
        if quantity == "time":
            return step
        return scale_resolution(step, _median(list(runs["time"])), _median(list(runs[quantity])))

    return ratio_interval(
        list(mine[quantity]),
        list(base[quantity]),
        paired=list(mine["seed"]) == list(base["seed"]),
        censored_at=(censored_at(mine), censored_at(base)),
        resolution=(resolution(mine), resolution(base)),
    )


def _median(values: Sequence[float]) -> float:
    return float(median(np.array([values], np.float64))[0])


def readable(results: Results, baseline: str = "", targets: Sequence[float] = ()) -> pd.DataFrame:
    """Return the comparison as text: a row per algorithm, a column per quantity, cells like "22.0 [20.0, 24.0]"."""
    tidy = comparison_frame(results, baseline, targets)
    if tidy.empty:
        return pd.DataFrame()
    horizon = next(iter(results.specs.values())).horizon
    metric = METRICS[horizon.metric]
    columns: dict[str, list[str]] = {}
    several = tidy["target"].nunique() > 1
    limits = time_limits(results, horizon.time)
    for target in tidy["target"].unique():
        goal = metric.goal(float(target))
        for quantity in quantities(results):
            unit, write = FORMATS[quantity]
            rows = tidy[(tidy["target"] == target) & (tidy["quantity"] == quantity)]
            until = quantity == "time" or (several and quantity != "epoch")
            heading = HEADINGS.get(quantity, quantity) + (f" to {goal}" if until else "")
            columns[heading + (f" ({unit})" if unit else "")] = [
                format_interval(numbers, write, f"> {limits[label]:g}" if quantity == "time" else NOTHING)
                for label, numbers in zip(
                    rows["algorithm"], rows[["median", "low", "high"]].to_numpy(float), strict=True
                )
            ]
            if quantity == "time":
                heading = f"speed-up over {rows['baseline'].iloc[0]}" + (f" to {goal}" if several else "")
                columns[heading] = _factors(rows, limits, results.controls)
    first = tidy[(tidy["target"] == tidy["target"].iloc[0]) & (tidy["quantity"] == "time")]
    return pd.DataFrame({"algorithm": first["algorithm"].to_list(), **columns})


def _factors(rows: pd.DataFrame, limits: Mapping[str, float], controls: Sequence[str]) -> list[str]:
    """Speed-ups with their intervals; bounds where a run never reached the target: "> 2.50", "0.90 [< 1.06]"."""
    base = rows["baseline"].iloc[0]
    baseline_time = float(rows.loc[rows["algorithm"] == base, "median"].iloc[0])
    cells = []
    numbers = rows[["median", "factor", "factor_low", "factor_high"]].to_numpy(float).tolist()
    for label, (median_, factor, low, high) in zip(rows["algorithm"], numbers, strict=True):
        if label in controls:
            cells.append("control")
            continue
        gap = compare(median_, baseline_time, (limits[label], limits[base]))
        if gap is None or gap.bound:
            cells.append(f"{gap.bound} {gap.factor:.2f}" if gap else "-")
            continue
        cells.append(f"{factor:.2f}{factor_range(low, high)}")
    return cells


def format_interval(numbers: Iterable[float], write: Callable[[float], str], limit: str) -> str:
    """Format a median and its interval; `limit` replaces values that were never reached."""
    middle, low, high = numbers

    def text(value: float) -> str:
        return write(value) if math.isfinite(value) else limit

    alone = low == high or not (math.isfinite(low) or math.isfinite(high))
    return text(middle) if alone else f"{text(middle)} [{text(low)}, {text(high)}]"


def export(results: Results, folder: Path, baseline: str = "") -> list[Path]:
    """Write `comparison.csv` (tidy, full precision), `.md` and `.tex` (formatted) into `folder`; return their paths.

    The formatted ones end with notes on the intervals, the error of simulated times and runs made by other code.
    """
    paths = [folder / f"comparison.{kind}" for kind in ("csv", "md", "tex")]
    shown = readable(results, baseline)
    write_whole(paths[0], comparison_frame(results, baseline).to_csv(index=False))
    truth = truth_in_words(results)
    seeds = max(results.done["algorithm"].value_counts(), default=0)
    brackets = [f"Medians with {interval_name(seeds)}; speed-ups with {RATIO_INTERVAL_NAME}."] * (seeds > 1)
    caveats = [*results.unlike, *format_caveats(degraded_in_words(results), collect_scale_errors(results))]
    notes = " ".join(brackets + [f"Simulated times. {truth}."] * bool(truth) + [f"{line}." for line in caveats])
    if results.controls and (warning := control_warning(summarise(results))):
        notes = f"{warning} {notes}".strip()
    footer = f"\n{notes}\n" if notes else ""
    write_whole(paths[1], f"{shown.to_markdown(index=False, disable_numparse=True)}\n{footer}")
    numbers = "l" + "r" * (len(shown.columns) - 1)
    latex = shown.to_latex(index=False, escape=True, column_format=numbers)
    if notes:
        note = f"\\multicolumn{{{len(shown.columns)}}}{{p{{\\linewidth}}}}{{\\footnotesize {in_latex(notes)}}} \\\\\n"
        latex = latex.replace("\\end{tabular}", f"{note}\\end{{tabular}}")
    for sign in "<>":  # outside math mode they print as other characters
        latex = latex.replace(f"{sign} ", f"${sign}$ ")
    write_whole(paths[2], latex)
    return paths


def as_cells(frame: pd.DataFrame) -> pd.DataFrame:
    """Put an apostrophe before text that spreadsheets would take for a formula, like "=1+1" or "@a", but not "-5"."""

    def cell(value: object) -> object:
        return f"'{value}" if isinstance(value, str) and _FORMULA.match(value) else value

    return frame.assign(**{str(name): frame[name].map(cell) for name in frame if frame[name].dtype.kind not in "fiub"})


def from_cell(text: str) -> str:
    """Return what `as_cells` made this text of."""
    return text[1:] if text.startswith("'") and _FORMULA.match(text[1:]) else text


def in_latex(words: str) -> str:
    """Escape the characters that are special in LaTeX, or that it prints as others."""
    special = {"\\": r"\textbackslash{}", "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "<": "$<$", ">": "$>$"}
    return re.sub(r"[%&_#${}\\~^<>]", lambda sign: special.get(sign[0], f"\\{sign[0]}"), words)
