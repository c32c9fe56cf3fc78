"""Traffic between nodes, and the utilisation of links over time."""

from __future__ import annotations

from typing import Any

import numpy as np
import pandas as pd
from matplotlib.axes import Axes
from matplotlib.colors import Normalize
from matplotlib.ticker import PercentFormatter

from testbed.analysis.figures.fonts import escape_text, legible, short_place
from testbed.analysis.figures.link_rates import port_rates
from testbed.analysis.figures.paper_layout import (
    LABEL,
    LETTER,
    PAGE,
    PALE_TO_DARK,
    SMALL,
    Sheet,
    colour_bar,
    heading,
    panels,
    sheet,
    short_names,
)
from testbed.analysis.figures.run_selection import one_run, ordered_nodes, run_name, spec_of
from testbed.analysis.figures.styles import ALARM, INK
from testbed.analysis.measures.network_bytes import crossing
from testbed.record.results import Results

MOST_PORTS = 24
"""rows up to which names are legible."""
NUMBERS = 0.75
"""share of a panel's width that its cells have."""
MOST_COLUMNS = 400
"""of the heat map; an hour's run has more samples than the figure has pixels."""


@escape_text
def traffic(
    results: Results, algorithm: str | None = None, seed: int | None = None, width: float = PAGE
) -> Sheet | None:
    """Draw megabytes between nodes, and each port's utilisation over time; None without messages.

    Shows the first finished run, of that algorithm and seed if given; ValueError if there is none.
    """
    run = one_run(results, algorithm, seed)
    if run is None or crossing(run).empty:
        return None
    sent = megabytes(run)
    used = utilisation(run)
    busiest = used.mean(axis=1).nlargest(MOST_PORTS).index
    shown = used.loc[[port for port in used.index if port in busiest]]
    notes = ["Messages: from each node to each other one in the whole run."]
    if len(shown):
        busiest_of = f", the {MOST_PORTS} busiest of {len(used)}" if len(used) > len(shown) else ""
        notes.append(f"Utilisation: of each direction of a link over time{busiest_of}.")
    if len(changed := _changed(run, shown)) > 0:
        notes.append("Red: the link changed.")
    rows, across = max(len(sent), len(shown), 6), 2 if width == PAGE else 1
    height = 0.75 + 0.16 * rows if across == 2 or shown.empty else 1.4 + 0.16 * (max(len(sent), 6) + len(shown))
    room = sheet(run, _finding(run, sent, shown), height, width, notes)
    if shown.empty:
        _matrix(panels(room, 1, 1)[0], sent, width)
        return room
    ratios = {"width_ratios": [1, 1.15]} if across == 2 else {"height_ratios": [max(len(sent), 6), len(shown)]}
    first, second = panels(room, 2, across, **ratios)
    _matrix(first, sent, width / across)
    scale = Normalize(0, float(np.nanmax(shown.to_numpy(float))) or 1.0)
    _over_time(second, shown, changed, scale)
    colour_bar(room, [second], scale, PercentFormatter(1.0, 0, symbol=" %"))
    return room


def megabytes(run: Results) -> pd.DataFrame:
    """Return megabytes that one run sent over the network from each row to each column; workers last, in rank order."""
    totals = crossing(run).groupby(["source", "target"])["bytes"].sum().unstack(fill_value=0) / 1e6
    nodes = ordered_nodes(run, set(totals.index) | set(totals.columns))
    return totals.reindex(index=nodes, columns=nodes, fill_value=0.0)


def utilisation(run: Results) -> pd.DataFrame:
    """Return utilisation of each port of one run, with a column per interval, named by its end in seconds.

    Where the engine recorded none, it is computed from the bytes and the link's rate during the interval.
    """
    links = run.links[~run.links["port"].str.endswith(" (openflow)")]  # the switches' own counters
    if links.empty:
        return pd.DataFrame()
    offered = port_rates(run, spec_of(run))
    if links["utilisation"].notna().any():
        known = links.pivot(index="port", columns="time", values="utilisation")
        known = known.iloc[:, 1:].dropna(how="all")  # there is no interval before the first reading
        between_sites = [port for port in offered if port in known.index]
        return known.loc[between_sites] if between_sites else known
    carried = 8 * links.pivot(index="port", columns="time", values="bytes")
    shares = {}
    for port, rate in offered.items():
        if port in carried.index:
            capacity = np.diff(rate.capacity_until(carried.columns.to_numpy(float)))
            bits = np.diff(carried.loc[port].to_numpy(float))
            shares[port] = np.divide(bits, capacity, out=np.zeros_like(bits), where=capacity > 0)
    return pd.DataFrame.from_dict(shares, orient="index", columns=carried.columns[1:])


def _finding(run: Results, sent: pd.DataFrame, used: pd.DataFrame) -> str:
    """Total traffic, and the busiest port."""
    total = f"{run_name(run)}: {_short(float(sent.to_numpy().sum()))} MB sent"
    if used.empty:
        return total
    means = used.mean(axis=1)
    return f"{total}; the busiest port was {means.idxmax()}, {100 * means.max():.0f} % utilised"


def _matrix(axes: Axes, sent: pd.DataFrame, width: float) -> None:
    """Draw megabytes as shades, and as numbers where a panel of that `width` in inches has room for them."""
    values = sent.to_numpy(float)
    most = values.max() or 1.0
    axes.imshow(np.where(values > 0, values, np.nan), cmap=PALE_TO_DARK, vmin=0, vmax=most, aspect="auto")
    longest = max(len(_short(value)) for value in values.ravel())
    if 72 * NUMBERS * width / len(sent) > LETTER * SMALL * (longest + 1):
        heading(axes, "messages (MB)")
        for (row, column), value in np.ndenumerate(values):
            if value > 0:
                colour = "white" if value > 0.55 * most else INK
                written = _short(value) if value > 0.01 * most else "~0"
                axes.text(column, row, written, ha="center", va="center", fontsize=SMALL, color=colour)
    else:
        heading(axes, "messages", more=f"darkest: {_short(most)} MB")
    names = short_names(list(map(str, sent.index)))
    axes.set_xticks(range(len(sent)), names, rotation=90 if len(sent) > 6 else 0)
    axes.tick_params(labelbottom=True, labelleft=True)
    axes.set_yticks(range(len(sent)), names)
    axes.set_xlabel("to", fontsize=LABEL)
    axes.set_ylabel("from", fontsize=LABEL)


def _short(value: float) -> str:
    """Format with two significant digits, or as a whole number from 10 on."""
    return f"{value:,.0f}" if value >= 9.95 else f"{value:.2g}"


def _changed(run: Results, used: pd.DataFrame) -> pd.DataFrame:
    """Return the changes of links among `used`; none where there are too many to tell apart."""
    changed = run.changes[run.changes["port"].isin(used.index) & (run.changes["time"] > 0.01)]
    return changed if len(changed) <= 20 * len(used) else changed.iloc[:0]


def _over_time(axes: Axes, used: pd.DataFrame, changed: pd.DataFrame, scale: Normalize) -> None:
    """Draw a row per port, with marks where its link changed."""
    heading(axes, "utilisation")
    times = used.columns.to_numpy(float)
    group = np.arange(len(times)) * MOST_COLUMNS // max(MOST_COLUMNS, len(times))
    coarse = used.T.groupby(group).mean().T
    edges = np.concatenate([[0.0], times[np.append(np.diff(group) > 0, True)]])
    style: dict[str, Any] = {"cmap": PALE_TO_DARK, "norm": scale, "rasterized": True}
    axes.pcolormesh(edges, np.arange(len(used) + 1) - 0.5, coarse.to_numpy(float), **style)
    rows = {port: row for row, port in enumerate(used.index)}
    heights = changed["port"].map(rows).to_numpy(float)
    if len(changed):
        axes.vlines(changed["time"], heights - 0.5, heights + 0.5, color=ALARM, linewidth=1)
    axes.set_ylim(len(used) - 0.5, -0.5)
    axes.set_yticks(
        range(len(used)), [legible(">".join(map(short_place, str(port).split(">")))) for port in used.index]
    )
    axes.tick_params(labelleft=True)
    axes.set_xlabel("time (s)", fontsize=LABEL)
