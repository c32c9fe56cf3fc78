"""Bars of the duration, the traffic between sites and the cost of a job, or of a step if its length is unknown."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing.fonts import escape_text
from testbed.analysis.figures.drawing.paper_layout import LABEL_SIZE
from testbed.analysis.figures.drawing.screen_layout import create_screen_figure
from testbed.analysis.figures.drawing.styles import Style, assign_styles
from testbed.analysis.quantities import format_job_duration, format_time, format_volume
from testbed.analysis.sweep import SweepSummary
from testbed.analysis.text.amounts import ACCURACY_NOTE, format_money
from testbed.analysis.text.job_cost import JobRow, format_job_title, list_job_rows, mark_bound

MAX_ROWS = 40
DDP_NAME = "DDP with stock NCCL"


class _Bar(NamedTuple):
    total: float
    solid: float
    """The part that is drawn in full colour."""
    text: str
    is_estimate: bool = False


def list_plotted_jobs(sweep: SweepSummary) -> list[JobRow]:
    """Return the rows that have bars."""
    return [row for row in list_job_rows(sweep.configs) if row.cost or row.result.timing]


@escape_text
def plot_job_cost(sweep: SweepSummary, setup: Comparison) -> Figure:
    """Plot a row of bars for each algorithm and configuration. `setup` supplies the footnote."""
    rows = list_plotted_jobs(sweep)
    title = format_job_title(sweep.configs)
    if len(rows) > MAX_ROWS:
        title += f" (first {MAX_ROWS} of {len(rows)} rows)"
        rows = rows[:MAX_ROWS]
    estimates = _list_estimates(rows)
    titles = [row.title for row in rows] + list(estimates)
    owners = [*rows, *estimates.values()]
    bars = [*map(_list_bars, rows), *map(_list_ddp_bars, estimates.values())]
    headings = list(dict.fromkeys(heading for own in bars for heading in own))
    key = ACCURACY_NOTE if rows[0].result.timing else ""
    notes = ["Pale parts of a bar are the time spent waiting, or the cost of traffic"]
    if estimates:
        notes.append("grey bars estimate the same job under DDP with stock NCCL")
    fig = create_screen_figure(setup, title, 0.45 + 0.22 * len(bars), notes, key=key)
    panels = fig.subplots(1, len(headings), sharey=True, squeeze=False)[0]
    styles = assign_styles(sweep.algorithms, sweep.controls, references=sweep.references)
    for panel, heading in zip(panels, headings, strict=True):
        panel.set_title(heading, loc="left", size=LABEL_SIZE)
        _draw_bars(panel, owners, [own.get(heading) for own in bars], styles)
    panels[0].set_yticks(range(len(bars)), titles, size=LABEL_SIZE)
    panels[0].set_ylim(len(bars) - 0.5, -0.5)
    return fig.figure


def _list_estimates(rows: Sequence[JobRow]) -> dict[str, JobRow]:
    """Return the rows with an estimate for DDP, by its title. Rows that differ only in what DDP ignores share one."""
    rows = [row for row in rows if row.ddp]
    names = dict.fromkeys(row.name for row in rows)
    axes = list(dict.fromkeys(axis for row in rows for axis in row.values))

    def format_title(row: JobRow, shown: Sequence[str]) -> str:
        name = DDP_NAME if len(names) == 1 else f"{row.name} as {DDP_NAME}"
        return row._replace(name=name, values={axis: row.values[axis] for axis in shown if axis in row.values}).title

    for axis in tuple(axes):
        others = [other for other in axes if other != axis]
        outcomes = {(format_title(row, others), *(bar.text for bar in _list_ddp_bars(row).values())) for row in rows}
        if len(outcomes) == len({title for title, *_ in outcomes}):
            axes = others
    return {format_title(row, axes): row for row in rows}


def _list_bars(row: JobRow) -> dict[str, _Bar]:
    """Return the bars of a row by the heading of their panel."""
    cost = row.cost
    timing = row.result.timing
    if cost is None:
        assert timing is not None
        seconds = row.result.time.value
        sent = timing.between_bytes
        return {
            "Step (pale: waiting)": _Bar(seconds, timing.utilisation * seconds, format_time(seconds)),
            "Traffic between sites per step": _Bar(sent, sent, format_volume(sent)),
        }
    bars = {}
    duration = format_job_duration(cost.seconds)
    if timing:
        bars["Duration (pale: waiting)"] = _Bar(cost.seconds, timing.utilisation * cost.seconds, duration)
    else:
        bars["Duration"] = _Bar(cost.seconds, cost.seconds, duration)
    bars["Traffic between sites"] = _Bar(cost.between_bytes, cost.between_bytes, format_volume(cost.between_bytes))
    if cost.pricing.prices:
        bars["Cost (pale: traffic)"] = _Bar(cost.total, cost.device_cost, format_money(cost.total, cost))
    return bars


def _list_ddp_bars(row: JobRow) -> dict[str, _Bar]:
    """Return the bars of the same job under DDP."""
    cost = row.cost
    timing = row.result.timing
    assert timing is not None and timing.ddp is not None
    ddp = timing.ddp
    timing = replace(timing, utilisation=timing.compute / ddp.seconds, between_bytes=ddp.between_bytes)
    if cost and cost.ddp_seconds:
        cost = replace(
            cost,
            seconds=cost.ddp_seconds,
            between_bytes=ddp.between_bytes * cost.ddp_seconds / ddp.seconds,
            device_cost=cost.device_cost * cost.ddp_seconds / cost.seconds,
            total=cost.ddp_total or 0.0,
        )
    result = replace(row.result, time=replace(row.result.time, value=ddp.seconds), timing=timing, cost=cost)
    bars = {}
    for heading, bar in _list_bars(row._replace(result=result)).items():
        text = bar.text if heading.startswith("Traffic") else mark_bound(bar.text, ddp)
        bars[heading] = bar._replace(text=text, is_estimate=True)
    return bars


def _draw_bars(axes: Axes, rows: Sequence[JobRow], bars: Sequence[_Bar | None], styles: Mapping[str, Style]) -> None:
    for position, (row, bar) in enumerate(zip(rows, bars, strict=True)):
        if bar is None:
            continue
        colour = "dimgrey" if bar.is_estimate else styles[row.result.algorithm].colour
        axes.barh(position, bar.total, 0.65, color=colour, alpha=0.35, linewidth=0)
        axes.barh(position, bar.solid, 0.65, color=colour, linewidth=0)
        axes.annotate(bar.text, (bar.total, position), (3, 0), textcoords="offset points", va="center", size=LABEL_SIZE)
    longest = max(bar.total for bar in bars if bar)
    axes.set_xlim(0, 1.6 * longest or 1)  # leaves space for the labels
    axes.set_xticks([])
    axes.tick_params(length=0)
    axes.spines[["top", "right", "bottom"]].set_visible(False)
