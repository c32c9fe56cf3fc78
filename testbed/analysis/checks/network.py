"""Checks of the network: packet loss, events, routes, and a user's script or controller."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

from testbed.analysis.checks.checked import Checked, name_algorithms
from testbed.analysis.measures.validity.ordering import MAX_INSPECTED
from testbed.analysis.measures.validity.packet_loss import MAX_LOSS, has_lossy_changes, has_lossy_path
from testbed.analysis.measures.validity.slowed_links import carries_models, find_slowed_links
from testbed.api.datatypes import Severity
from testbed.listing import format_count, list_names
from testbed.network.controller import ERRORS_FILE, LOG_FILE
from testbed.network.model import Network
from testbed.network.routes import find_used_links, has_multiple_paths, iter_tied_routes, list_used_sites
from testbed.network.subnet import number_network
from testbed.record.caveat import Caveat
from testbed.record.json_file import read_json
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec


def find_controller_caveats(results: Results) -> Iterator[Caveat]:
    """Report the errors that the controller survived, and figures that cannot take its paths into account."""
    run = next(iter(results.specs.values()), None)
    if run is None or run.network.controller is None:
        return
    reports = [read_json(Path(path) / ERRORS_FILE) for path in results.done["path"]]
    actions: dict[str, str] = {}
    for report in reports:
        with suppress(TypeError, ValueError):  # a damaged file
            actions.update(report.get("warnings", ()))
    for text, action in actions.items():
        yield Caveat("controller", "warning", str(text), action=str(action))
    errors = [report.get("errors") for report in reports]
    if affected := [items for items in errors if items and isinstance(items, list)]:
        text = f"The controller continued after errors in {len(affected)} of {len(errors)} runs ({affected[0][0]})"
        yield Caveat("controller", "warning", text, action=f"read {LOG_FILE} in the run's directory")
    if replaced := number_network(run.network).replaced:
        examples = replaced[0]
        if len(replaced) > 1:
            examples += f", and {len(replaced) - 1} more"
        text = f"Missing, invalid or duplicate identifiers in the script were replaced ({examples})"
        yield Caveat("controller", "warning", text, action="correct them if the controller depends on them")
    if run.network.has_unknown_routes:
        text = "The controller chooses the paths; quoted RTTs and estimates of errors refer to the shortest ones"
        yield Caveat("controller", "note", text)


def find_tied_routes(network: Network) -> Iterator[Caveat]:
    """Report routes that only the order of the links selects.

    It is a warning if the alternative has other rates, or has links that no route uses.
    """
    if network.has_unknown_routes:
        return
    sites = list_used_sites(network)
    stride = math.ceil(len(sites) / MAX_INSPECTED)
    sample = sites[(len(sites) - 1) % stride :: stride]  # includes the last site, which is usually the server's
    ties = list(iter_tied_routes(network, sample))
    if not ties:
        return
    links = {frozenset((link.a, link.b)): link for link in network.links}

    def measure(route: list[str]) -> tuple[float, float]:
        channels = [links[frozenset(hop)].channel(hop[0]) for hop in pairwise(route)]
        rate = min((channel.connection_rate for channel in channels if channel.connection_rate), default=0.0)
        return rate, sum(sorted(channel.loss for channel in channels))

    used_links = find_used_links(network)
    unequal = []
    idle = []
    for route, other in ties:
        if measure(route) != measure(other):
            unequal.append((route, other))
        unused_links = set(map(frozenset, pairwise(other))) - used_links
        if any(not links[pair].is_unshaped for pair in unused_links):
            idle.append((route, other))
    route, other = (unequal or idle or ties)[0]
    used = " > ".join(route)
    unused = " > ".join(other)
    text = f"The order of the links decides between tied routes: traffic takes {used}, and never {unused}"
    use_ecmp = 'set "ecmp: true" on the network'
    if network.forwarding == "sdn":
        use_ecmp = 'replace "forwarding: sdn" with "ecmp: true"'
    if unequal:
        action = f"give one a lower delay, or {use_ecmp}"
        yield Caveat("routes", "warning", f"{text}, whose bandwidth or loss differs", action=action)
    elif idle:
        num_idle = len(find_used_links(replace(network, ecmp=True)) - used_links)
        text += f", which leaves {format_count(num_idle, 'link')} on equal paths unused"
        yield Caveat("routes", "warning", text, action=use_ecmp)
    else:
        yield Caveat("routes", "note", text)


def find_hashed_routes(runs: Collection[RunSpec]) -> Iterator[Caveat]:
    """Report that ECMP's paths are a matter of chance. It is a warning if the results have only one draw of them."""
    run = next(iter(runs))
    if not run.network.ecmp or not has_multiple_paths(run.network):
        return
    if ENGINES[run.engine].simulated and not run.simulates_packets:  # the flow model has a warning of its own
        return
    text = "ECMP hashes each connection onto one path, so times depend on which connections happen to share one"
    if len({run.seed for run in runs}) == 1:
        yield Caveat("routes", "warning", text, action="run several seeds")
    else:
        yield Caveat("routes", "note", text)


def check_network(comparison: Checked) -> Iterator[Caveat]:
    """Find packet loss at which times are inaccurate, and algorithms that no slowdown affected."""
    results = comparison.results
    if (run := next(iter(results.specs.values()), None)) is None or ENGINES[run.engine].real_network:
        return
    if has_lossy_path(run.network) or has_lossy_changes(results):
        text = f"Above {MAX_LOSS:.0%} packet loss, goodput was 20% to 60% below the one real measurement available"
        yield Caveat("loss", "warning", text, action="treat the times as upper bounds")
    if results.changes.empty:
        return
    is_recurring = any(event.kind == "wandering" for event in run.events)
    slowdown = "The recurring slowdown" if is_recurring else "The slowdown"
    action = "select the event's links, or run for longer" if is_recurring else "slow another link to test its effect"
    labels_by_finding: dict[tuple[Severity, str, str], list[str]] = {}
    for label, row in comparison.ranking.items():
        if row.is_control or not (unused := _find_unused_slowdowns(results, label, row.times)):
            continue
        links = sorted({f"{a}\N{EN DASH}{b}" for seed_links in unused for a, b in seed_links})
        seeds = f" in {len(unused)} of {len(row.times)} seeds" if len(unused) < len(row.times) else ""
        affects_median = 2 * len(unused) >= len(row.times)
        severity: Severity = "warning" if affects_median else "note"
        labels_by_finding.setdefault((severity, list_names(links), seeds), []).append(label)
    for (severity, names, seeds), labels in labels_by_finding.items():
        labels.sort()
        text = f"{slowdown}{seeds} hit only {names}, which no model of {name_algorithms(comparison, *labels)} crossed"
        yield Caveat("events", severity, text, tuple(labels), action)


def _find_unused_slowdowns(results: Results, label: str, times: Mapping[int, float]) -> list[set[tuple[str, str]]]:
    """Return the links that were slowed before the target, for each seed in which no model crossed any of them."""
    if results.changes.empty:
        return []
    tables = [table[table["algorithm"] == label] for table in (results.changes, results.links, results.messages)]
    unused = []
    for seed, time_to_target in times.items():
        changes, counters, messages = (table[table["seed"] == seed] for table in tables)
        if counters.empty:
            continue
        end = min(time_to_target, counters["time"].max())
        slowed = find_slowed_links(results.specs[label, seed].network, changes, end)
        model_bytes = 0 if messages.empty else messages["bytes"].max()
        if slowed and not any(carries_models(counters, link, model_bytes) for link in slowed):
            unused.append(slowed)
    return unused


def check_script(comparison: Checked) -> Iterator[Caveat]:
    """Report what the import of a Mininet script dropped, changed or guessed."""
    caveats = []
    for run in comparison.results.specs.values():
        if run.network.script:
            caveats += list(run.network.script.caveats)
    for caveat in dict.fromkeys(caveats):
        severity: Severity = "warning" if caveat.is_warning else "note"
        yield Caveat("script", severity, f"Mininet script: {caveat.text}", action=caveat.action)


def check_controller(comparison: Checked) -> Iterator[Caveat]:
    """Find errors of a user's OpenFlow controller, and paths that only it knows."""
    return find_controller_caveats(comparison.results)
