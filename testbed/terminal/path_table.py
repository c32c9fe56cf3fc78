"""The table of what each worker gets: its path to the server, and its step time."""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import combinations

from rich.console import Group, RenderableType
from rich.table import Table
from rich.text import Text

from testbed.analysis.text.environment import choose_rate_unit, format_range
from testbed.analysis.text.network import format_rate, format_step_times
from testbed.listing import format_count, join_truncated, list_names
from testbed.network import routes
from testbed.network.model import Channel, Network
from testbed.spec.run import Compute

MAX_SITES = 13
"""Maximum number of sites that each have a row."""
MAX_NAMED_HOPS = 4
MAX_PAIRED_SITES = 60
"""Maximum number of sites whose pairs are all compared."""
MAX_ROUTED_SITES = 200
"""Number of sites above which a network with loops is sampled, because each site needs a search of its own."""


@dataclass(frozen=True)
class Route:
    """What the route between two hosts offers. Pairs of values are for the way there and the way back."""

    sites: tuple[list[str], list[str]]
    rtt: float
    rates: tuple[float, float]
    """Bottleneck bandwidths in bit/s; infinite if unlimited."""
    connection_limit: float | None
    losses: tuple[float, float]

    @property
    def quality(self) -> tuple[float, float, float]:
        """Sort key that puts the worst path first."""
        return min(*self.rates, self.connection_limit or math.inf), -max(self.losses), -self.rtt


def measure_path(network: Network, source: str, target: str) -> Route:
    """Return the properties of the route between two hosts, including their LANs."""
    a, b = network.get_site(source).name, network.get_site(target).name
    if source == target:
        return Route(([a], [a]), 0.0, (math.inf, math.inf), None, (0.0, 0.0))
    paths = routes.find_site_paths(network)
    there, back = routes.get_channels(network, source, target), routes.get_channels(network, target, source)
    return Route(
        sites=(paths[a][b], paths[b][a]),
        rtt=routes.compute_rtt(network, source, target),
        rates=(_find_bottleneck(there), _find_bottleneck(back)),
        connection_limit=routes.get_connection_limit(network, source, target),
        losses=(_combine_losses(there), _combine_losses(back)),
    )


def _find_bottleneck(channels: Sequence[Channel]) -> float:
    return min(channel.rate or math.inf for channel in channels)


def _combine_losses(channels: Sequence[Channel]) -> float:
    return round(1 - math.prod(1 - channel.loss for channel in channels), 12)


def render_paths(network: Network, compute: Compute | None = None) -> RenderableType:
    """Render each site's path to the server or, if there is none, the best and worst pairs of sites."""
    workers: dict[str, list[str]] = {}
    for worker in network.workers:
        workers.setdefault(network.get_site(worker).name, []).append(worker)
    steps = _list_steps(network, compute)
    num_sites = len(workers)
    if num_sites > MAX_ROUTED_SITES and len(network.links) >= len(network.sites):
        workers = dict(list(workers.items())[:: math.ceil(num_sites / MAX_PAIRED_SITES)])
    if network.server is not None:
        parts = [_render_sites(network, network.server, workers, steps)]
    else:
        parts = _render_pairs(network, workers)
        if steps:
            parts.append(Text(f"steps take {_describe_steps(steps)}"))
    if len(workers) < num_sites:
        parts.append(Text(f"These are the paths of {len(workers)} of the {num_sites:,} sites."))
    if network.has_unknown_routes:
        parts.append(Text("These are the shortest paths. ECMP or the controller may choose others."))
    return Group(*parts)


def _list_steps(network: Network, compute: Compute | None) -> dict[str, float]:
    """Return each worker's step time in seconds, or nothing if it is not known in advance."""
    if compute is None or not compute.step:
        return {}
    factors = compute.slowdown or (1.0,) * len(network.workers)
    return {worker: compute.step * factor for worker, factor in zip(network.workers, factors, strict=True)}


def _describe_steps(steps: Mapping[str, float]) -> str:
    text = format_step_times(steps.values())
    longest = max(steps.values())
    slowest = [worker for worker, step in steps.items() if step == longest]
    if len(slowest) < len(steps):
        text += f" (slowest: {list_names(slowest)})"
    return text


def _render_sites(
    network: Network, server: str, workers: Mapping[str, list[str]], steps: Mapping[str, float]
) -> RenderableType:
    paths = {}
    for site, hosts in workers.items():
        remote = [host for host in hosts if host != server]  # a server that also trains has no path to itself
        paths[site] = measure_path(network, (remote or hosts)[0], server)

    def describe(name: str, sites: Sequence[str]) -> dict[str, str]:
        hosts = [host for site in sites for host in workers[site]]
        cells = {"site": name, "workers": ", ".join(hosts) if len(hosts) <= 3 else f"{len(hosts):,}"}
        cells["step"] = format_step_times(steps[host] for host in hosts) if steps else ""
        return cells | _describe_paths([paths[site] for site in sites], ("up", "down"))

    if len(workers) <= MAX_SITES:
        rows = [describe(site, [site]) for site in workers]
    else:
        remote_paths = {site: path for site, path in paths.items() if len(path.sites[0]) > 1}
        rows = [describe(f"all {len(workers):,}", list(workers))]
        rows += [describe(f"{title}: {site}", [site]) for site, title in _select_extremes(remote_paths).items()]
    return _build_table(rows, {"RTT": f"RTT to {network.get_site(server).name}"})


def _render_pairs(network: Network, workers: Mapping[str, list[str]]) -> list[RenderableType]:
    sites = list(workers)
    if len(sites) == 1:
        hosts = network.workers[:2]
        pairs = {f"within {sites[0]}": (hosts[0], hosts[-1])}
    else:
        compared = _sample_sites(network, workers)
        pairs = {f"{a}\N{EN DASH}{b}": (workers[a][0], workers[b][0]) for a, b in combinations(compared, 2)}
    paths = {name: measure_path(network, *hosts) for name, hosts in pairs.items()}
    names = {name: name for name in paths}
    if len(paths) > 1:
        names = {name: f"{title}: {name}" for name, title in _select_extremes(paths).items()}
    rows = [{"pair": title} | _describe_paths([paths[name]], ("there", "back")) for name, title in names.items()]
    if len(paths) > len(rows):
        rows.append({"pair": f"all {len(paths):,}"} | _describe_paths(list(paths.values()), ("there", "back")))
    parts: list[RenderableType] = [_build_table(rows, {})]
    if len(sites) > MAX_PAIRED_SITES:
        parts.append(Text(f"These are the pairs among {MAX_PAIRED_SITES} of the {len(sites):,} sites."))
    return parts


def _sample_sites(network: Network, workers: Mapping[str, list[str]]) -> list[str]:
    """Return all sites or, of too many, those with the best and the worst paths to the first."""
    first, *others = workers
    if len(workers) <= MAX_PAIRED_SITES:
        return list(workers)
    others.sort(key=lambda site: measure_path(network, workers[site][0], workers[first][0]).quality)
    half = MAX_PAIRED_SITES // 2
    return [first, *others[:half], *others[1 - half :]]


def _select_extremes(paths: Mapping[str, Route]) -> dict[str, str]:
    """Return the titles of the best, the worst and the longest path, by name. Equal paths need none."""
    best = max(paths, key=lambda name: paths[name].quality)
    worst = min(paths, key=lambda name: paths[name].quality)
    farthest = max(paths, key=lambda name: paths[name].rtt)
    if paths[best].quality == paths[worst].quality:
        return {}
    titles = {best: "best", worst: "worst"}
    if paths[farthest].rtt > paths[worst].rtt:
        titles.setdefault(farthest, "farthest")
    return titles


def _describe_paths(paths: Sequence[Route], directions: tuple[str, str]) -> dict[str, str]:
    """Return the cells of a row, with ranges if it stands for several paths."""
    rates = [_format_rates(path.rates[index] for path in paths) for index in (0, 1)]
    losses = [f"{format_range(100 * path.losses[index] for path in paths)}%" for index in (0, 1)]
    limits = [path.connection_limit for path in paths if path.connection_limit]
    return {
        "RTT": f"{format_range(1e3 * path.rtt for path in paths)} ms",
        "bottleneck": _join_directions(rates, directions),
        "per connection": _format_rates(limits) if limits else "",
        "loss": _join_directions(losses, directions),
        "path": _describe_detours(paths, directions),
    }


def _describe_detours(paths: Sequence[Route], directions: tuple[str, str]) -> str:
    indirect = [path for path in paths if any(len(sites) > 2 for sites in path.sites)]
    if not indirect:
        return ""
    if len(paths) > 1:
        return f"{format_count(len(indirect), 'path')} indirect"
    there, back = paths[0].sites
    if there == back[::-1]:
        return _format_detour(there)
    return f"{directions[0]} {_format_detour(there)}; {directions[1]} {_format_detour(back)}"


def _format_detour(sites: Sequence[str]) -> str:
    return f"via {join_truncated(sites[1:-1], MAX_NAMED_HOPS)}" if len(sites) > 2 else "direct"


def _join_directions(values: Sequence[str], directions: tuple[str, str]) -> str:
    if values[0] == values[1]:
        return values[0]
    return f"{values[0]} {directions[0]}, {values[1]} {directions[1]}"


def _format_rates(values: Iterable[float]) -> str:
    """Format the range of the rates that are limited."""
    rates = [rate for rate in values if math.isfinite(rate)]
    if not rates:
        return "unlimited"
    size, unit = choose_rate_unit(min(rates))
    if max(rates) >= 1000 * size:
        return f"{format_rate(min(rates))} to {format_rate(max(rates))}"
    return f"{format_range(rate / size for rate in rates)} {unit}"


def _build_table(rows: Sequence[Mapping[str, str]], headings: Mapping[str, str]) -> Table:
    """Build a table of the columns that have any content."""
    columns = [name for name in rows[0] if any(row[name] for row in rows)]
    table = Table.grid(padding=(0, 2, 0, 0))
    for _ in columns:
        table.add_column(overflow="fold")
    table.add_row(*(Text(headings.get(name, name), style="dim") for name in columns))
    for row in rows:
        table.add_row(*(Text(row[name]) for name in columns))
    return table
