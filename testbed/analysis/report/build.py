"""Assembly of the HTML report: headline, table, charts and provenance."""

from __future__ import annotations

import gzip
import math
import re
from base64 import b64encode
from collections.abc import Mapping
from dataclasses import astuple, replace
from functools import cache
from importlib.resources import files
from pathlib import Path
from types import MappingProxyType
from typing import Any

import pandas as pd
from jinja2 import Environment, PackageLoader, StrictUndefined
from markupsafe import Markup
from plotly.offline import get_plotlyjs

from testbed.analysis.exports import format_interval, readable
from testbed.analysis.figures.run_selection import one_run
from testbed.analysis.figures.traffic import utilisation
from testbed.analysis.measures.bootstrap import interval_name
from testbed.analysis.measures.phases import PHASES
from testbed.analysis.measures.run_status import degraded_in_words, lost_in_words
from testbed.analysis.measures.sim_caveats import truth_in_words
from testbed.analysis.measures.stragglers import Waits, waits, waits_in_words
from testbed.analysis.measures.summary import Summary, summarise
from testbed.analysis.report import provenance
from testbed.analysis.report.bars import speedup_chart, time_chart
from testbed.analysis.report.curves import score_charts
from testbed.analysis.report.fidelity import fidelity_in_words, network_errors
from testbed.analysis.report.heatmaps import holdings_chart, link_map, traffic_map
from testbed.analysis.report.network_map import network_map
from testbed.analysis.report.plotly_helpers import colours, figures_json
from testbed.analysis.report.timelines import timelines
from testbed.analysis.text.caption import subtitle, warnings
from testbed.analysis.text.costs import describe_zero_costs
from testbed.analysis.text.explanation import lead_in_words, pace_in_words, workers_time
from testbed.analysis.text.headline import NOTHING, answer
from testbed.analysis.text.scores import format_score_note, format_score_table
from testbed.analysis.text.workload import stand_in_in_words
from testbed.atomic_write import write_whole
from testbed.record.results import Results


def write_page(
    results: Results, path: Path, summary: Summary | None = None, purposes: Mapping[str, str] = MappingProxyType({})
) -> Path:
    """Write a self-contained HTML report and return its path.

    Speedups are relative to the slowest algorithm that reaches the target.

    Args:
        results: Runs to compare.
        path: Output file.
        summary: Summary of `results`, if already computed.
        purposes: One-line description of each algorithm, by label.

    Raises:
        ValueError: If the runs cannot be compared; see `summarise`.
    """
    package = files(__package__)
    assets = {kind: Markup((package / f"page.{kind}").read_text("utf-8")) for kind in ("css", "js")}
    loader = PackageLoader(str(__package__), "")
    templates = Environment(
        loader=loader, autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True
    )
    context = _build_provenance(results) | (
        _build_comparison(results, summary) if results.specs else _build_placeholders(results)
    )
    text = templates.get_template("page.html.j2").render(
        **context, **assets, purposes=purposes, plotly=_compress_plotly()
    )
    return write_whole(path, text)


@cache
def _compress_plotly() -> str:
    """Return plotly.js, gzipped and base64-encoded to under half its size. page.js decompresses it."""
    return b64encode(gzip.compress(get_plotlyjs().encode(), 6, mtime=0)).decode()


def _build_comparison(results: Results, summary: Summary | None) -> dict[str, Any]:
    """Return the template variables for the comparison of runs."""
    # Messages are repeatedly filtered by node, which is faster on categorical columns.
    results = replace(results, messages=results.messages.astype({"source": "category", "target": "category"}))
    summary = summary or summarise(results)
    headline = answer(replace(summary, lost=(), undelivered=""))  # reported as warnings instead
    reached = [result.algorithm for result in summary.ranked if math.isfinite(result.time.middle)]
    summary = replace(summary, baseline=reached[-1] if reached else summary.baseline)
    fractions = workers_time(results, summary.horizon)
    scores = score_charts(results, summary)
    charts = {
        "speedup": speedup_chart(results, summary),
        "time": time_chart(fractions, results, summary),
        "classes": holdings_chart(results),
    }
    labels = [result.algorithm for result in summary.algorithms]
    network = next(iter(results.specs.values())).network
    runs = {label: run for label in labels if (run := one_run(results, label)) is not None}
    loads = [utilisation(run) for run in runs.values()]
    maps = {f"traffic-{index}": traffic_map(results, label) for index, label in enumerate(labels)}
    maps |= {f"links-{index}": link_map(ports, network) for index, ports in enumerate(loads)}
    figures = {chart.name: chart.figure for chart in [*scores, *charts.values()] if chart}
    figures |= {name: figure for name, figure in maps.items() if figure is not None}
    style = colours(results)
    return {
        **charts,
        "scores": scores,
        "names": summary.display_names,
        "headline": headline,
        "table": _build_table(results, summary),
        "interval": interval_name(max((result.seeds for result in summary.algorithms), default=1)),
        "sustain": summary.sustain,
        "score_table": format_score_table(summary),
        "score_note": format_score_note(summary),
        "style": style,
        "legend": [(result.algorithm, *style[result.algorithm]) for result in summary.algorithms],
        "breakdown": _build_breakdown(results, summary, fractions),
        "timelines": timelines(runs),
        "map": network_map(network, loads),
        "has_heatmaps": any(figure is not None for figure in maps.values()),
        "figures": Markup(figures_json(figures)),
    }


def _build_placeholders(results: Results) -> dict[str, Any]:
    """Return placeholder template variables for an experiment without a readable spec."""
    empty: dict[str, Any] = dict.fromkeys(("interval", "table", "speedup", "time", "classes", "breakdown", "map"))
    defaults = {
        "headline": f"No run of {results.experiment} has finished.",
        "has_heatmaps": False,
        "figures": Markup("{}"),
    }
    return {**empty, **defaults, "scores": [], "legend": [], "timelines": {}}


def _build_table(results: Results, summary: Summary) -> pd.DataFrame | None:
    """Return the formatted comparison, fastest first, with final scores."""
    if not summary.algorithms:
        return None

    def format_value(score: float) -> str:
        return summary.metric.shown(score, 1).rstrip(" %")

    table = readable(results, summary.baseline).set_index("algorithm")
    table = table.loc[[result.algorithm for result in summary.algorithms]]
    table[f"final {summary.metric.name}{' (%)' if summary.metric.rises else ''}"] = [
        NOTHING if result.final is None else format_interval(astuple(result.final), format_value, NOTHING)
        for result in summary.algorithms
    ]
    table[f"seeds that reach {summary.short_goal}"] = [
        f"{result.reached} of {result.seeds}" for result in summary.algorithms
    ]
    return table.map(_split_cell).reset_index()


def _split_cell(cell: str) -> tuple[str, str]:
    """Split a cell into its number and the range, which goes on a second line."""
    number, _, interval = re.sub(r" ([\[(])", r"\n\1", cell, count=1).partition("\n")
    return number, interval


def _build_breakdown(results: Results, summary: Summary, fractions: pd.DataFrame) -> dict[str, Any]:
    """Return the template variables that explain the speedups and each algorithm's waiting time."""
    labels = [result.algorithm for result in summary.algorithms]
    others = dict.fromkeys([*(result.algorithm for result in summary.ranked[1:2]), summary.baseline])
    computing = {str(label): float(share) for label, share in fractions.groupby("algorithm")["compute"].mean().items()}
    wait_times: dict[str, Waits] = {}
    speedups = [text for other in others if other != labels[0] and (text := pace_in_words(results, labels[0], other))]
    rows = []
    for label in labels:
        workers = fractions[fractions["algorithm"] == label]
        if workers.empty:
            continue
        compute, transfer, wait = (f"{workers[phase].mean():.0%}" for phase in PHASES)
        spans, messages = (frame[frame["algorithm"] == label] for frame in (results.spans, results.messages))
        wait_times[label] = waits(spans, messages, summary.horizon, results.ends)
        phases = f"Workers compute {compute} of the time"  # programs record no messages
        phases += "." if messages.empty else f", transfer {transfer} and wait {wait}."
        rows.append({"algorithm": label, "phases": phases, "waits": waits_in_words(wait_times[label])})
    baseline_waits = wait_times.get(summary.baseline, Waits({}))
    lead = lead_in_words(labels[0], summary.baseline, computing, baseline_waits) if summary.ranked else ""
    return {"speedups": speedups, "rows": rows, "lead": lead}


def _build_provenance(results: Results) -> dict[str, Any]:
    """Return the template variables for the setup, warnings and reproduction command."""
    run = next(iter(results.specs.values()), None)
    caveats = [stand_in_in_words(run.workload)] if run else []
    if sim_error := truth_in_words(results):
        caveats.append(f"Simulated times. {sim_error}.")
    if run and run.compute.measured:
        caveats.append("Compute times were measured on this machine, so these runs are not reproducible.")
    errors = network_errors(results)
    hyper = {label: spec.algorithm.hyper for (label, _), spec in results.specs.items()}
    return {
        "experiment": results.experiment,
        "subtitle": [line for line in subtitle(results) if line not in (*caveats, sim_error)]
        + describe_zero_costs(results),
        "warnings": [*filter(None, caveats), *warnings(results)],
        "reasons": lost_in_words(results) + degraded_in_words(results),
        "fidelity": fidelity_in_words(results, errors),
        "measured": errors,
        "versions": provenance.versions(results),
        "command": provenance.command(results),
        "spec": provenance.frozen_run(results),
        "hyper": {
            label: ", ".join(f"{key} {value}" for key, value in values.items()) for label, values in hyper.items()
        },
    }
