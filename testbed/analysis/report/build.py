"""Assembles the report page: the answer, the table, the charts, and the provenance of the numbers."""

from __future__ import annotations

import gzip
import math
import re
from base64 import b64encode
from collections.abc import Callable, Mapping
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
from testbed.analysis.report.plotly_helpers import Chart, colours, figures_json
from testbed.analysis.report.timelines import timelines
from testbed.analysis.text.caption import subtitle, warnings
from testbed.analysis.text.costs import describe_zero_costs
from testbed.analysis.text.explanation import lead_in_words, pace_in_words, workers_time
from testbed.analysis.text.headline import NOTHING, answer
from testbed.analysis.text.scores import format_score_note, format_score_table
from testbed.analysis.text.workload import stand_in_in_words
from testbed.atomic_write import write_whole
from testbed.record.results import Results
from testbed.spec.metric import Metric


def write_page(
    results: Results, path: Path, summary: Summary | None = None, purposes: Mapping[str, str] = MappingProxyType({})
) -> Path:
    """Write the comparison to `path` as one self-contained HTML file; return it.

    Speed-ups refer to the slowest algorithm that reaches the target. `summary` is that of `results`, if already
    computed; `purposes` say what algorithms do, by label. ValueError as in `summarise`.
    """
    package = files(__package__)
    assets = {kind: Markup((package / f"page.{kind}").read_text("utf-8")) for kind in ("css", "js")}
    loader = PackageLoader(str(__package__), "")
    pages = Environment(loader=loader, autoescape=True, undefined=StrictUndefined, trim_blocks=True, lstrip_blocks=True)
    content = _provenance(results) | (_comparison(results, summary) if results.specs else _empty(results))
    text = pages.get_template("page.html.j2").render(**content, **assets, purposes=purposes, plotly=_packed_plotly())
    return write_whole(path, text)


@cache
def _packed_plotly() -> str:
    """Return the chart library at less than half of its size; the page's script unpacks it."""
    return b64encode(gzip.compress(get_plotlyjs().encode(), 6, mtime=0)).decode()


def _comparison(results: Results, summary: Summary | None) -> dict[str, Any]:
    """Return the parts of the page that compare runs."""
    # Millions of messages are filtered by node again and again; categories are faster than strings.
    results = replace(results, messages=results.messages.astype({"source": "category", "target": "category"}))
    summary = summary or summarise(results)
    headline = answer(replace(summary, lost=(), undelivered=""))  # the warnings name them
    arrived = [one.algorithm for one in summary.ranked if math.isfinite(one.time.middle)]
    summary = replace(summary, baseline=arrived[-1] if arrived else summary.baseline)
    shares = workers_time(results, summary.horizon)
    time = time_chart(shares, results, summary)
    charts = {
        "scores": score_charts(results, summary),
        "speedup": speedup_chart(results, summary),
        "time": time,
        "holdings": holdings_chart(results),
    }
    labels = [one.algorithm for one in summary.algorithms]
    network = next(iter(results.specs.values())).network
    runs = {label: run for label in labels if (run := one_run(results, label)) is not None}
    used = [utilisation(run) for run in runs.values()]
    maps = {f"traffic-{place}": traffic_map(results, label) for place, label in enumerate(labels)}
    maps |= {f"links-{place}": link_map(ports, network) for place, ports in enumerate(used)}
    drawn = {chart.name: chart.figure for chart in _listed(charts)}
    drawn |= {name: figure for name, figure in maps.items() if figure is not None}
    style = colours(results)
    return charts | {
        "headline": headline,
        "table": _table(results, summary),
        "interval": interval_name(max((one.seeds for one in summary.algorithms), default=1)),
        "sustain": summary.sustain,
        "score_table": format_score_table(summary),
        "score_note": format_score_note(summary),
        "style": style,
        "legend": [(one.algorithm, *style[one.algorithm]) for one in summary.algorithms],
        "why": _why(results, summary, shares),
        "timelines": timelines(runs),
        "map": network_map(network, used),
        "mapped": any(figure is not None for figure in maps.values()),
        "figures": Markup(figures_json(drawn)),
    }


def _empty(results: Results) -> dict[str, Any]:
    """Return the same parts for an experiment without a readable spec."""
    empty: dict[str, Any] = dict.fromkeys(("interval", "table", "speedup", "time", "holdings", "why", "map"))
    shown = {"headline": f"No run of {results.experiment} is done.", "mapped": False, "figures": Markup("{}")}
    return {**empty, **shown, "scores": [], "legend": [], "timelines": {}}


def _listed(charts: dict[str, Any]) -> list[Chart]:
    return [*charts["scores"], *(one for one in charts.values() if isinstance(one, Chart))]


def _table(results: Results, summary: Summary) -> pd.DataFrame | None:
    """Return the formatted comparison, fastest first, with final scores."""
    if not summary.algorithms:
        return None
    shown = readable(results, summary.baseline).set_index("algorithm")
    shown = shown.loc[[one.algorithm for one in summary.algorithms]]
    shown[f"final {summary.metric.name}{' (%)' if summary.metric.rises else ''}"] = [
        NOTHING if one.final is None else format_interval(astuple(one.final), _number(summary.metric), NOTHING)
        for one in summary.algorithms
    ]
    shown[f"seeds that reach {summary.short_goal}"] = [f"{one.reached} of {one.seeds}" for one in summary.algorithms]
    return shown.map(_split_cell).reset_index()


def _number(metric: Metric) -> Callable[[float], str]:
    """Return what writes a score without its unit."""
    return lambda score: metric.shown(score, 1).removesuffix(" %")


def _split_cell(cell: str) -> tuple[str, str]:
    """Split a cell into its number and the range, which goes on a second line."""
    number, _, more = re.sub(r" ([\[(])", r"\n\1", cell, count=1).partition("\n")
    return number, more


def _why(results: Results, summary: Summary, shares: pd.DataFrame) -> dict[str, Any]:
    """Explain the lead of the fastest algorithm, and what holds up each algorithm's workers."""
    labels = [one.algorithm for one in summary.algorithms]
    others = dict.fromkeys([*(result.algorithm for result in summary.ranked[1:2]), summary.baseline])
    computing = {str(label): float(share) for label, share in shares.groupby("algorithm")["compute"].mean().items()}
    held_up: dict[str, Waits] = {}
    pace = []
    for other in others:
        if other != labels[0] and (words := pace_in_words(results, labels[0], other)):
            pace.append(words)
    rows = []
    for label in labels:
        mine = shares[shares["algorithm"] == label]
        if mine.empty:
            continue
        compute, transfer, wait = (f"{100 * mine[phase].mean():.0f} %" for phase in PHASES)
        spans, messages = (frame[frame["algorithm"] == label] for frame in (results.spans, results.messages))
        held_up[label] = waits(spans, messages, summary.horizon, results.ends)
        words = f"Workers compute {compute} of the time"  # programs do not tell what they send
        words += "." if messages.empty else f", transfer {transfer} and wait {wait}."
        rows.append({"algorithm": label, "shares": words, "waits": waits_in_words(held_up[label])})
    theirs = held_up.get(summary.baseline, Waits({}))
    lead = lead_in_words(labels[0], summary.baseline, computing, theirs) if summary.ranked else ""
    return {"pace": pace, "rows": rows, "lead": lead}


def _provenance(results: Results) -> dict[str, Any]:
    """Return the parts of the page on what was run, its faults, and how to repeat it."""
    run = next(iter(results.specs.values()), None)
    doubts = [stand_in_in_words(run.workload)] if run else []
    if truth := truth_in_words(results):
        doubts.append(f"Simulated times. {truth}.")
    if run and run.compute.measured:
        doubts.append("Compute times were measured on this machine, so these runs are not reproducible.")
    measured = network_errors(results)
    hyper = {label: spec.algorithm.hyper for (label, _), spec in results.specs.items()}
    return {
        "experiment": results.experiment,
        "subtitle": [line for line in subtitle(results) if line not in (*doubts, truth)] + describe_zero_costs(results),
        "warnings": [*filter(None, doubts), *warnings(results)],
        "reasons": lost_in_words(results) + degraded_in_words(results),
        "fidelity": fidelity_in_words(results, measured),
        "measured": measured,
        "versions": provenance.versions(results),
        "command": provenance.command(results),
        "frozen": provenance.frozen_run(results),
        "hyper": {label: ", ".join(f"{key} {value}" for key, value in own.items()) for label, own in hyper.items()},
    }
