"""Plots of peer selection over time, showing how workers adapt to link changes."""

from typing import NamedTuple

import numpy as np
import numpy.typing as npt
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.colors import Normalize
from matplotlib.figure import Figure
from matplotlib.ticker import PercentFormatter

from testbed.analysis.comparison import Comparison
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.fonts import elide, escape_text
from testbed.analysis.figures.drawing.link_rates import (
    Slowdown,
    find_slow_ports,
    format_link,
    format_slowdown,
    get_path_ports,
    get_port_rates,
    split_periods,
)
from testbed.analysis.figures.drawing.paper_layout import CMAP, LABEL_SIZE, PAGE_WIDTH, PaperFigure
from testbed.analysis.figures.drawing.run_selection import format_run, get_run_spec, select_run
from testbed.analysis.figures.drawing.screen_layout import create_screen_figure
from testbed.analysis.figures.drawing.styles import DASHES, GREY, RED, get_styles
from testbed.analysis.figures.drawing.worker_groups import MAX_WORKERS, describe_groups, group_workers
from testbed.analysis.figures.slow_pulls import SlowPulls, measure_slow_pulls
from testbed.analysis.measures.peer_selection import (
    POLICY_METRIC,
    compute_mean_policies,
    compute_pull_fractions,
    compute_time_average,
    get_policies,
    iter_pulls,
    list_planning_algorithms,
)
from testbed.record.results import Results

Matrix = npt.NDArray[np.float64]

COLUMNS, PAIRS, MAX_PANELS = 5, 3, 15
"""Page-width layout: periods per row without and with policy panels, and the maximum number of periods."""
NARROW_COLUMNS, NARROW_PAIRS, NARROW_PANELS = 3, 1, 6
"""Corresponding limits for the column-width layout."""
MAX_LINK_WIDTH = 100
"""Width in points at which the name of a slow link or a run is elided."""
MAX_LINES = 4
"""Number of workers above which the slow link's figure shows only their mean."""
MAX_RELATIVE_USE = 0.75
"""Factor by which a policy must reduce its use of slow links for their figure to be drawn."""


def plot_peer_selection(
    results: Results | Comparison, algorithm: str | None = None, seed: int | None = None, width: float = PAGE_WIDTH
) -> PaperFigure | None:
    """Plot the pull frequency between each pair of workers, with a panel per period between link changes.

    The policy's probabilities are shown alongside if they were recorded. The figure uses the first finished run that
    recorded pulls and matches `algorithm` and `seed`. Return None if no run recorded pulls.
    """
    results = Comparison.of(results).results
    keys = [key for key, _ in iter_pulls(results)]
    run = select_run(results.only(keys), algorithm, seed)
    if run is None:
        return None
    spec = get_run_spec(run)
    workers, rates = list(spec.network.workers), get_port_rates(run, spec)
    has_policy = (run.notes["name"] == POLICY_METRIC).any()
    columns, pairs, max_periods = COLUMNS, PAIRS, MAX_PANELS
    if width < PAGE_WIDTH:
        columns, pairs, max_periods = NARROW_COLUMNS, NARROW_PAIRS, NARROW_PANELS
    spans = split_periods(run, spec.horizon.time, max_periods, 2 * pairs if has_policy else columns)
    matrices = [compute_pull_fractions(run, workers, *span) for span in spans]
    slow = [_mask_slow_paths(run, workers, set(find_slow_ports(rates, *span))) for span in spans]
    cells = []
    policies = compute_mean_policies(run, workers, spans)
    for span, policy, matrix, mask in zip(spans, policies, matrices, slow, strict=True):
        period = "{:.0f}\N{EN DASH}{:.0f} s".format(*span)
        cells += [(period, policy, mask)] if has_policy else []
        cells += [("observed" if has_policy else period, matrix, mask)]
    notes = ["Each row shows the distribution of a worker's pulls over its peers in that period"]
    if has_policy:
        notes = ["Each period shows the policy (diagonal: steps without a pull), and then the observed pulls"]
    if any(map(np.any, slow)):
        notes.append("red outlines mark peers whose path crosses a slow link")
    notes.append(describe_groups(len(workers)))
    rows = -(-len(spans) // (pairs if has_policy else columns))
    finding = f"Peer selection of {format_run(run)}"
    if pulls := measure_slow_pulls(run):
        finding = f"{format_run(run)}: {pulls}"
        notes.append(pulls.describe_scope())
    fig = paper.create_figure(run, finding, 0.4 + 1.4 * rows, width, notes)
    panels_per_row = -(-len(spans) // rows) * len(cells) // len(spans)
    grid = paper.add_panels(fig, len(cells), panels_per_row, sharex=True, sharey=True)
    if len(workers) > MAX_WORKERS:
        groups = group_workers(workers)
        cells = [(title, _group(matrix, groups), _group(mask, groups) > 0) for title, matrix, mask in cells]
        workers = list(dict.fromkeys(groups.values()))
    norm = Normalize(0, max(float(np.nanmax(matrix, initial=0.01)) for _, matrix, _ in cells))
    for axes, (title, matrix, mask) in zip(grid, cells, strict=True):
        axes.imshow(matrix, cmap=CMAP, norm=norm)
        axes.add_collection(LineCollection(trace_outline(mask), colors=RED, linewidths=1, label="slowed"))
        paper.set_title(axes, title)
        axes.tick_params("x", labelrotation=90)
    grid[0].set_xticks(range(len(workers)), workers)  # this updates every panel, as they share their axes
    grid[0].set_yticks(range(len(workers)), workers)
    fig.supxlabel("Source peer", fontsize=LABEL_SIZE)
    fig.supylabel("Worker", fontsize=LABEL_SIZE)
    paper.add_colour_bar(fig, grid, norm, PercentFormatter(1.0, 0))
    return fig


class Avoidance(NamedTuple):
    """A run whose policy avoids slow links."""

    run: Results
    pulls: SlowPulls
    lines: dict[str, pd.Series[float]]
    """The planned probability that a pull crosses a slow link, by legend label."""
    window: tuple[float, float]


def find_avoidance(comparison: Comparison) -> Avoidance | None:
    """Return the first finished run of the best-ranked algorithm whose policy clearly avoids slow links, if any."""
    planners = list_planning_algorithms(comparison.results)
    for label in comparison.ranking:
        run = select_run(comparison.results, label) if label in planners else None
        if run is None or (pulls := measure_slow_pulls(run)) is None:
            continue
        lines, horizon = _trace_slow_peers(run, pulls), get_run_spec(run).horizon.time
        if _shows_avoidance(_average_lines(lines), pulls, horizon):
            return Avoidance(run, pulls, lines, _get_window(pulls.slowdown, horizon))
    return None


def _trace_slow_peers(run: Results, pulls: SlowPulls) -> dict[str, pd.Series[float]]:
    by_worker = get_policies(run)
    lines = {}
    for worker, slow in pulls.slow_peers.items():
        policies = by_worker[worker]
        peers = " or ".join(slow) if len(slow) <= 2 else f"one of {len(slow)} peers"
        lines[f"{worker} pulls from {peers}"] = (policies[slow].sum(axis=1) / policies.sum(axis=1)).fillna(0.0)
    if len(lines) > MAX_LINES or len({line.iloc[0] for line in lines.values()}) > 1:  # one uniform value for all
        return {f"mean of the {len(lines):,} workers that have a choice": _average_lines(lines)}
    return lines


def _average_lines(lines: dict[str, pd.Series[float]]) -> pd.Series[float]:
    return pd.concat(list(lines.values()), axis=1).sort_index().ffill().mean(axis=1)


def _get_window(slowdown: Slowdown, horizon: float) -> tuple[float, float]:
    """Return the period that the figure shows: the slowdown, and as long again on each side."""
    duration = slowdown.end - slowdown.start
    return max(0.0, slowdown.start - duration), min(horizon, slowdown.end + duration)


def _shows_avoidance(planned: pd.Series[float], pulls: SlowPulls, horizon: float) -> bool:
    """Return whether slow links are used clearly less than uniform selection, and than in the rest of the figure."""
    start = pulls.slowdown.start
    end = pulls.slowdown.end
    if not any(start < time <= end for time in planned.index):
        return False
    settled = compute_time_average(planned, (start + end) / 2, end)  # the policy needs time to react
    reference = pulls.uniform
    left, right = _get_window(pulls.slowdown, round(horizon, 2))
    periods = [(first, last) for first, last in ((left, start), (end, right)) if first < last]
    if pulls.is_event and periods:
        means = [compute_time_average(planned, *period) for period in periods]
        durations = [last - first for first, last in periods]
        reference = min(reference, float(np.average(means, weights=durations)))
    # A policy that already avoids the link shows no reaction, however large the relative change.
    min_reduction = (1 - MAX_RELATIVE_USE) * pulls.uniform
    return pulls.observed < pulls.uniform and reference - settled >= min_reduction


@escape_text
def plot_slow_link(results: Results | Comparison) -> Figure | None:
    """Plot the probability of choosing a peer across a slow link against time, if `find_avoidance` finds a run."""
    comparison = Comparison.of(results)
    if (avoidance := find_avoidance(comparison)) is None:
        return None
    run, pulls, lines, (start, end) = avoidance
    spec = get_run_spec(run)
    slowdown = pulls.slowdown
    uniform = pulls.uniform
    title = f"{comparison.display_names[spec.algorithm.label]}: {pulls}"
    notes = [f"The lines show the policies of {format_run(run)}", pulls.describe_scope()]
    key = "Slow links have at most half of the fastest path's bandwidth"
    if pulls.is_event:
        key = "The title counts the pulls in the shaded period"
    fig = create_screen_figure(run, title, 2.9, notes, key=key)
    (axes,) = paper.add_panels(fig, 1, 1)
    axes.set_xlim(start, end)
    colour = get_styles(comparison.results)[spec.algorithm.label].colour
    for (label, line), dash in zip(lines.items(), DASHES, strict=False):
        text = elide(label, paper.SMALL_SIZE, 2 * MAX_LINK_WIDTH)
        times = [*line.index, spec.horizon.time]
        axes.step(times, [*line, line.iloc[-1]], where="post", color=colour, linestyle=dash, linewidth=1.6, label=text)
    axes.axhline(uniform, color=GREY, linewidth=0.9, zorder=1.5, label="uniform selection")
    highest = max(max(line.loc[:start].iloc[-1], *line.loc[start:end], uniform) for line in lines.values())
    axes.set_ylim(0, 1.2 * highest)
    if pulls.is_event:
        _mark_slowdown(axes, run, slowdown)
    axes.yaxis.set_major_formatter(lambda value, _: f"{100 * value:g}%")
    axes.set_xlabel("Time (s)", fontsize=LABEL_SIZE)
    axes.set_ylabel("Planned probability per pull", fontsize=LABEL_SIZE)
    other_changes = run.changes["time"][~run.changes["port"].isin(slowdown.ports)]
    remark = "; changes of other links are not marked" if (other_changes < end).any() else ""
    source = elide(format_run(run), paper.SMALL_SIZE, MAX_LINK_WIDTH)
    paper.set_title(axes, "Choice of a peer across a slow link", note=source + remark)
    paper.add_legend(fig, axes.get_legend_handles_labels()[0])
    return fig.figure


def _mark_slowdown(axes: Axes, run: Results, slowdown: Slowdown) -> None:
    """Shade the period of a slowdown, and name its link inside it."""
    network = get_run_spec(run).network
    links = list(dict.fromkeys(format_link(network, port) for port in slowdown.ports))
    subject = f"{elide(links[0], LABEL_SIZE, MAX_LINK_WIDTH)} is" if len(links) == 1 else f"{len(links)} links are"
    bound = "up to " if len(links) > 1 and np.isfinite(slowdown.factor) else ""
    axes.axvspan(slowdown.start, slowdown.end, color=RED, alpha=0.08, linewidth=0)
    axes.text(
        (slowdown.start + slowdown.end) / 2, 0.97, f"{subject} {bound}{format_slowdown(slowdown.factor)}",
        transform=axes.get_xaxis_transform(), ha="center", va="top", color=RED, fontsize=LABEL_SIZE,
    )  # fmt: skip


def _group(matrix: Matrix | npt.NDArray[np.bool_], groups: dict[str, str]) -> Matrix:
    """Sum a worker-by-peer matrix over each group of peers, and average it over each group of workers."""
    frame = pd.DataFrame(matrix, index=list(groups), columns=list(groups), dtype=float)
    return (
        frame.T.groupby(groups.get, sort=False)
        .sum(min_count=1)
        .T.groupby(groups.get, sort=False)
        .mean()
        .to_numpy(float)
    )


def _mask_slow_paths(run: Results, workers: list[str], slow: set[str]) -> npt.NDArray[np.bool_]:
    """Return a mask of the (worker, peer) pairs whose pull path crosses a port in `slow`."""
    if not slow:
        return np.zeros((len(workers), len(workers)), bool)
    network = get_run_spec(run).network
    mask = [[a != b and not slow.isdisjoint(get_path_ports(network, b, a)) for b in workers] for a in workers]
    return np.array(mask)


def trace_outline(cells: npt.NDArray[np.bool_]) -> list[Matrix]:
    """Return the boundary segments of the True regions of a mask, in image coordinates."""
    padded = np.pad(cells, 1)
    horizontal, vertical = np.nonzero(padded[1:] != padded[:-1]), np.nonzero(padded[:, 1:] != padded[:, :-1])
    lines = [np.array([[x - 1.5, y - 0.5], [x - 0.5, y - 0.5]]) for y, x in zip(*horizontal, strict=True)]
    return lines + [np.array([[x - 0.5, y - 1.5], [x - 0.5, y - 0.5]]) for y, x in zip(*vertical, strict=True)]
