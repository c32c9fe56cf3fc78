"""The sentences, the tables and the figure of the study of slow links."""

import math
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from docs.generators.break_even import (
    BANDWIDTH,
    MAIN_TARGET,
    OPTIMISER,
    TARGETS,
    Point,
    drop_muon,
    find_break_even,
    list_points,
    list_single_workers,
    summarise_times,
)
from docs.generators.published import Publication
from testbed.analysis.figures.drawing import paper_layout as paper
from testbed.analysis.figures.drawing.styles import BLACK, GREY, Style, assign_styles
from testbed.analysis.measures.algorithm_summary import AlgorithmSummary
from testbed.analysis.text.formatting import format_markdown_table
from testbed.analysis.text.outcomes import format_outcome, format_short_speedup, format_speedup, format_time_to_target
from testbed.listing import join_names

MIN_HEADLINE_SPEEDUP = 1.5
"""Speedup over the single worker below which the headline claims no gain."""
NAMES = {
    "nbsync": "NBSync",
    "netmax": "NetMax",
    "fedavg": "FedAvg",
    "adpsgd": "AD-PSGD + `ahead` (extension)",
    "ssgd": "SSGD",
    "diloco": "DiLoCo",
    "diloco-muon": "DiLoCo + Muon",
    "fedavgm": "FedAvg + server momentum (extension)",
}
MODELS = {"averaged": "average of its recent models", "latest": "latest model"}
"""What the single worker's entries score."""
MARKER_SPACING = 1.06
"""Factor between the ratios at which neighbouring entries are drawn, so that their intervals do not overlap."""
TIME_TICKS = (100, 200, 500, 1000, 2000, 3600)


def _list_points(sweep: Publication, alone: Publication, target: float = MAIN_TARGET) -> dict[str, list[Point]]:
    """Compare each entry with the fastest single worker."""
    return list_points(sweep, list_single_workers(alone, target)[0].row, target)


def _find_fastest(points: Mapping[str, Sequence[Point]]) -> Point:
    return min((point for items in points.values() for point in items), key=lambda point: point.entry.time.value)


def _format_ratio(ratio: float) -> str:
    return f"{float(f'{ratio:.2g}'):g}"


def _format_factor(point: Point) -> str:
    return f"{point.single.time.value / point.entry.time.value:.1f}"


def _join_ratios(points: Sequence[Point]) -> str:
    return join_names([_format_ratio(point.ratio) for point in points]).replace(" and ", " or ")


def _describe_break_even(points: Sequence[Point]) -> str:
    """State the ratios at which an entry is significantly faster, slower or neither. It must be faster at one."""
    faster = [point for point in points if point.is_faster]
    slower = [point for point in points if point.is_slower]
    undecided = [point for point in points if not (point.is_faster or point.is_slower)]
    ratios = _join_ratios(faster)
    if faster == list(points[: len(faster)]):
        ratios = f"up to {_format_ratio(faster[-1].ratio)}"
    clauses = [f"faster if sending a model over the slowest link takes {ratios} times as long as a training step"]
    if undecided:
        clauses.append(f"not significantly different if it takes {_join_ratios(undecided)} times as long")
    if slower:
        clauses.append(f"slower if it takes {_join_ratios(slower)} times as long")
    elif points[-1].is_faster:
        clauses.append("we tried no slower links")
    return f"They are {', '.join(clauses[:-1])}, and {clauses[-1]}."


def _describe_other_targets(sweep: Publication, alone: Publication, label: str) -> str:
    """State an entry's highest speedup for each target except the main one."""
    speedups = []
    for target in TARGETS:
        if target != MAIN_TARGET:
            best = _find_fastest({label: _list_points(sweep, alone, target)[label]})
            speedup = format_short_speedup(best.speedup)
            remark = "" if best.is_faster else ", which is not a significant gain"
            speedups.append(f"With a target of {target:.0%}, their best speedup is {speedup}{remark}.")
    return " ".join(speedups)


def _describe_optimisers(sweep: Publication, alone: Publication) -> str:
    """Name the single worker's optimisers, and state what the entries without Muon achieve."""
    optimisers = join_names([values[OPTIMISER] for values, _ in alone.sweep.configs])
    best = list_single_workers(alone, MAIN_TARGET)[0].optimiser
    against_any = _find_fastest(_list_points(drop_muon(sweep), alone))
    against_equal = _find_fastest(_list_points(drop_muon(sweep), drop_muon(alone)))
    return (
        f"We tuned the single worker with {optimisers}, and it is fastest with {best}. "
        f"Without Muon, eight workers have a speedup of at most {format_speedup(against_any.speedup)} "
        f"over that worker, and {format_speedup(against_equal.speedup)} over one that also lacks Muon."
    )


def _is_clear_gain(fastest: Point) -> bool:
    return fastest.is_faster and fastest.single.time.value >= MIN_HEADLINE_SPEEDUP * fastest.entry.time.value


def format_break_even_headline(sweep: Publication, alone: Publication) -> str:
    """Answer the README's question whether eight workers beat one."""
    fastest = _find_fastest(_list_points(sweep, alone))
    name = NAMES[fastest.entry.algorithm]
    if not _is_clear_gain(fastest):
        return f"They have no clear lead in simulation. Their best speedup is {_format_factor(fastest)}, with {name}."
    text = f"Yes. In simulation, they train up to {_format_factor(fastest)} times as fast with {name}."
    has_muon = list_single_workers(alone, MAIN_TARGET)[0].optimiser == "Muon"
    if has_muon and not _find_fastest(_list_points(drop_muon(sweep), alone)).is_faster:
        text += " Without the Muon optimiser, they do not beat one worker that has it."
    return text


def format_break_even_result(sweep: Publication, alone: Publication) -> str:
    """Format the page's first two paragraphs."""
    points = _list_points(sweep, alone)
    fastest = _find_fastest(points)
    label = fastest.entry.algorithm
    times = (
        f"take {format_outcome(fastest.entry)} instead of {format_outcome(fastest.single)}, "
        f"a speedup of {format_speedup(fastest.speedup)}"
    )
    if _is_clear_gain(fastest):
        verdict = (
            f"**Eight workers with {NAMES[label]} train an MLP to {MAIN_TARGET:.0%} on Fashion-MNIST up to "
            f"{_format_factor(fastest)} times as fast as one worker that has all the data.** "
            f"At their best bandwidth, they {times}. {_describe_break_even(points[label])} "
            f"{_describe_other_targets(sweep, alone, label)}"
        )
    else:
        verdict = (
            f"**Eight workers have no clear lead over one worker that has all the data,** when they train an MLP to "
            f"{MAIN_TARGET:.0%} on Fashion-MNIST. A clear lead is a significant speedup of at least "
            f"{MIN_HEADLINE_SPEEDUP}x. At their best bandwidth, eight workers with {NAMES[label]} {times}."
        )
    others = [items for other, items in points.items() if other != label]
    num_faster = sum(any(point.is_faster for point in items) for items in others)
    if num_faster:
        rest = f"Of the other {len(others)} entries, {num_faster} reach {MAIN_TARGET:.0%} significantly sooner"
        rest += " than the single worker at one or more bandwidths."
    else:
        rest = f"None of the other {len(others)} entries reaches {MAIN_TARGET:.0%} significantly sooner"
        rest += " than the single worker at any bandwidth."
    return f"{verdict} {rest}\n\n{_describe_optimisers(sweep, alone)}"


def _tabulate(points: Mapping[str, Sequence[Point]], format_cell: Callable[[Point], str], corner: str) -> str:
    """Format a row for each entry, and a column for each bandwidth."""
    columns = next(iter(points.values()))
    header = [corner, *(f"{_format_ratio(point.ratio)} ({point.bandwidth})" for point in columns)]
    rows = [[NAMES[label], *map(format_cell, items)] for label, items in points.items()]
    return format_markdown_table(header, rows)


def _mark(point: Point, text: str) -> str:
    """Format a cell in bold if the entry is significantly faster, and in italics if it is significantly slower."""
    if point.is_faster:
        return f"**{text}**"
    return f"*{text}*" if point.is_slower else text


def format_speedups(sweep: Publication, alone: Publication) -> str:
    """Format each entry's speedup over the single worker."""
    points = _list_points(sweep, alone)
    return _tabulate(points, lambda point: _mark(point, format_short_speedup(point.speedup)), "Ratio (bandwidth)")


def format_interval(points: Sequence[Point]) -> str:
    """Format the break-even of one entry."""
    last_faster, first_slower = find_break_even(points)
    if last_faster is None:
        return "unknown" if first_slower is None else f"below {_format_ratio(first_slower)}, if any"
    if first_slower is None:
        return f"above {_format_ratio(last_faster)}"
    if first_slower < last_faster:
        return f"none: slower at {_format_ratio(first_slower)}, but faster at {_format_ratio(last_faster)}"
    return f"{_format_ratio(last_faster)} to {_format_ratio(first_slower)}"


def format_break_evens(sweep: Publication, alone: Publication) -> str:
    """Format each entry's break-even and its highest speedup, for every target."""
    by_target = [_list_points(sweep, alone, target) for target in TARGETS]
    rows = []
    for label in by_target[0]:
        cells = []
        for points in by_target:
            best = _find_fastest({label: points[label]})
            cells.append(f"{format_interval(points[label])} ({format_short_speedup(best.speedup)})")
        rows.append([NAMES[label], *cells])
    return format_markdown_table(["Break-even (highest speedup)", *(f"{target:.0%}" for target in TARGETS)], rows)


def format_times(sweep: Publication, alone: Publication) -> str:
    """Format a table of times for each target."""
    tables = []
    for target in TARGETS:
        points = _list_points(sweep, alone, target)
        corner = f"Time to {target:.0%}, by ratio (bandwidth)"
        tables.append(_tabulate(points, lambda point: _mark(point, format_time_to_target(point.entry)), corner))
    return "\n".join(tables)


def _format_settings(settings: Mapping[str, Any]) -> str:
    named = {key.removeprefix("optimizer_options."): value for key, value in settings.items()}
    return ", ".join(f"{key} {value:g}" for key, value in named.items() if value is not None)


def _list_selections(publication: Publication) -> Iterable[tuple[Mapping[str, str], str, str]]:
    """Yield the axis values, the label and the selected settings of every search."""
    for values, summary in publication.sweep.configs:
        for label, selection in publication.selections[summary.experiment].items():
            yield values, label, _format_settings(selection.settings)


def format_single_workers(alone: Publication) -> str:
    """Format the settings and the times of the single worker."""
    times = {
        (worker.optimiser, worker.row.algorithm, target): format_time_to_target(worker.row)
        for target in TARGETS
        for worker in list_single_workers(alone, target)
    }
    rows = []
    for values, label, settings in _list_selections(alone):
        cells = [times[values[OPTIMISER], label, target] for target in TARGETS]
        rows.append([values[OPTIMISER], MODELS[label], *cells, settings])
    header = ["Optimiser", "Scored model", *(f"Time to {target:.0%}" for target in TARGETS), "Settings"]
    return format_markdown_table(header, rows)


def format_settings(sweep: Publication) -> str:
    """Format the selected settings of each entry and bandwidth."""
    selections = sorted(_list_selections(sweep), key=lambda selection: list(NAMES).index(selection[1]))
    rows = [[NAMES[label], values[BANDWIDTH], settings] for values, label, settings in selections]
    return format_markdown_table(["Algorithm", "Bandwidth", "Settings"], rows)


def _pair_engines(sweep: Publication, alone: Publication, emulated: Publication) -> list[tuple[Point, Point]]:
    """Return each emulated point and the simulated one, both with only the emulated seeds."""
    simulated = _list_points(sweep, alone)
    pairs = []
    for label, points in _list_points(emulated, alone).items():
        for point in points:
            (other,) = (item for item in simulated[label] if item.bandwidth == point.bandwidth)
            single = _select_seeds(point.single, point.entry.times)
            entry = _select_seeds(other.entry, point.entry.times)
            pairs.append((replace(point, single=single), replace(other, entry=entry, single=single)))
    return pairs


def _select_seeds(row: AlgorithmSummary, seeds: Iterable[int]) -> AlgorithmSummary:
    times = {seed: row.times[seed] for seed in seeds}
    return summarise_times(row.algorithm, times, row.censored_at or row.limit, row.resolution)


def format_engines(sweep: Publication, alone: Publication, emulated: Publication) -> str:
    """Format the simulated and the emulated times."""
    rows = []
    for virtual, sim in _pair_engines(sweep, alone, emulated):
        cells = [_mark(point, format_time_to_target(point.entry)) for point in (sim, virtual)]
        rows.append([NAMES[sim.entry.algorithm], sim.bandwidth, *cells])
    return format_markdown_table(
        ["Algorithm", "Bandwidth", f"Time to {MAIN_TARGET:.0%} on `sim`", "On `virtual`"], rows
    )


def _count_equal_verdicts(pairs: Sequence[tuple[Point, Point]]) -> str:
    num_equal = sum((virtual.is_faster, virtual.is_slower) == (sim.is_faster, sim.is_slower) for virtual, sim in pairs)
    return f"{num_equal} of {len(pairs)}"


def format_confirmation(sweep: Publication, alone: Publication, emulated: Publication) -> str:
    """State how closely the emulated times follow the simulated ones."""
    pairs = _pair_engines(sweep, alone, emulated)
    times = [(virtual.entry.time.value, sim.entry.time.value) for virtual, sim in pairs]
    factors = [virtual / sim for virtual, sim in times if math.isfinite(virtual + sim)]
    without_muon = _pair_engines(drop_muon(sweep), drop_muon(alone), drop_muon(emulated))
    bandwidths = join_names(list(dict.fromkeys(virtual.bandwidth for virtual, _ in pairs)))
    return (
        f"We repeated the bandwidths {bandwidths} on `virtual`, with {pairs[0][0].entry.num_seeds} of the seeds. "
        f"Where both engines reach {MAIN_TARGET:.0%}, the emulated medians are "
        f"{min(factors):.2f} to {max(factors):.2f} times the simulated ones. "
        f"The verdict against the single worker is the same in {_count_equal_verdicts(pairs)} cases, "
        f"and in {_count_equal_verdicts(without_muon)} if neither side has Muon."
    )


def plot_break_even(sweep: Publication, alone: Publication) -> Figure:
    """Plot each entry's median time against the ratio, with the fastest single worker with and without Muon."""
    points = _list_points(sweep, alone)
    styles = assign_styles(list(points))
    _, summary = sweep.sweep.configs[0]
    figure = Figure(figsize=(paper.PAGE_WIDTH, 3.6), layout="constrained")
    (axes,) = paper.add_panels(figure, 1, 1)
    for index, (label, items) in enumerate(points.items()):
        shift = MARKER_SPACING ** (index - len(points) // 2)
        _draw_entry(axes, items, styles[label], shift, summary.horizon)
    axes.plot([], [], "x", color=GREY, markersize=4, label="At least half the seeds miss it")

    for title, workers, dash in (("One worker", alone, "--"), ("One worker without Muon", drop_muon(alone), ":")):
        optimiser, row = list_single_workers(workers, MAIN_TARGET)[0]
        name = f"{title}\n({optimiser}, {row.algorithm} model)"
        axes.axhline(row.bounds.value, color=BLACK, linestyle=dash, linewidth=1, label=name)
        axes.axhspan(row.bounds.low, row.bounds.high, color=BLACK, alpha=0.07, linewidth=0)

    columns = next(iter(points.values()))
    axes.set(xscale="log", yscale="log")
    axes.minorticks_off()
    ticks = {point.ratio: f"{_format_ratio(point.ratio)}\n({point.bandwidth})" for point in columns}
    axes.set_xticks(list(ticks), list(ticks.values()))
    bottom, _ = axes.get_ylim()
    times = [time for time in TIME_TICKS if time >= bottom]
    axes.set_yticks(times, [f"{time:,}" for time in times])
    axes.set_xlabel("Time to send a model, in steps (bandwidth relative to aws4)", size=paper.LABEL_SIZE)
    axes.set_ylabel(f"Time to {MAIN_TARGET:.0%} (s)", size=paper.LABEL_SIZE)
    axes.legend(loc="upper left", bbox_to_anchor=(1, 1), frameon=False, fontsize=paper.LABEL_SIZE)
    return figure


def _draw_entry(axes: Axes, points: Sequence[Point], style: Style, shift: float, limit: float) -> None:
    """Draw the medians with their intervals, which end at the time `limit`. `shift` multiplies the ratios."""
    reached = [point for point in points if math.isfinite(point.entry.time.value)]
    ratios = [shift * point.ratio for point in reached]
    times = [point.entry.time for point in reached]
    name = NAMES[points[0].entry.algorithm].replace("`", "").replace(" (", "\n(")
    axes.plot(ratios, [time.value for time in times], label=name, **style.line)
    highs = [min(time.high, limit) for time in times]
    axes.vlines(ratios, [time.low for time in times], highs, color=style.colour, linewidth=0.6)
    missed = [shift * point.ratio for point in points if point not in reached]
    axes.plot(missed, [limit] * len(missed), "x", color=style.colour, markersize=4)


TABLES: Mapping[str, Callable[..., str]] = {
    "break-even-confirmation": format_confirmation,
    "break-even-engines": format_engines,
    "break-even-intervals": format_break_evens,
    "break-even-intervals-without-muon": lambda *summaries: format_break_evens(*map(drop_muon, summaries)),
    "break-even-result": format_break_even_result,
    "break-even-settings": format_settings,
    "break-even-single": format_single_workers,
    "break-even-speedups": format_speedups,
    "break-even-speedups-without-muon": lambda *summaries: format_speedups(*map(drop_muon, summaries)),
    "break-even-times": format_times,
}
