"""Checks of the network: packet loss, routes, and a user's script or controller."""

import math
from collections.abc import Collection, Iterator
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from testbed.analysis.checks.checked import Checked
from testbed.analysis.measures.validity.ordering import MAX_INSPECTED
from testbed.analysis.measures.validity.packet_loss import MAX_LOSS, has_lossy_changes, has_lossy_path
from testbed.api.datatypes import Severity
from testbed.network.addressing.subnet import number_network
from testbed.network.controller import ERRORS_FILE, LOG_FILE
from testbed.network.model import Network
from testbed.network.routes import has_multiple_paths, iter_tied_routes, list_used_sites
from testbed.record.caveat import Caveat
from testbed.record.json_file import read_json
from testbed.record.results import Results
from testbed.spec.engines import ENGINES
from testbed.spec.loader.network_checks import suggest_ecmp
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

    It is a warning if the alternative has other rates. Links that are left idle have a check of their own.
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

    unequal = [(route, other) for route, other in ties if measure(route) != measure(other)]
    route, other = (unequal or ties)[0]
    used = " > ".join(route)
    unused = " > ".join(other)
    text = f"The order of the links decides between tied routes: traffic takes {used}, and never {unused}"
    if unequal:
        action = f"give one a lower delay, or {suggest_ecmp(network)}"
        yield Caveat("routes", "warning", f"{text}, whose bandwidth or loss differs", action=action)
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
    """Find packet loss at which times are inaccurate."""
    results = comparison.results
    if (run := next(iter(results.specs.values()), None)) is None or ENGINES[run.engine].real_network:
        return
    if has_lossy_path(run.network) or has_lossy_changes(results):
        text = f"Above {MAX_LOSS:.0%} packet loss, goodput was 20% to 60% below the one real measurement available"
        yield Caveat("loss", "warning", text, action="treat the times as upper bounds")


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
