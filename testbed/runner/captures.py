"""`testbed run --pcap`: the links to capture, the runs that need a capture, and the resulting files."""

import logging
import os
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import product
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.listing import format_count
from testbed.network.addressing.script_names import use_script_names
from testbed.network.capture import SUMMARY_FILE, Capture
from testbed.network.model import Network, Tcp
from testbed.network.planner import plan_network
from testbed.record.json_file import read_json
from testbed.record.run_dir import RunDir
from testbed.runner.reuse.staleness import warn_once
from testbed.spec.engines import ENGINES
from testbed.spec.parsing.diagnostics import format_unknown

if TYPE_CHECKING:
    from testbed.runner.executor import WorkItems
    from testbed.spec.loader.sweep import Sweep
    from testbed.spec.run import RunSpec

log = logging.getLogger(__name__)
_SEPARATORS = "->,: "


def request_captures(sweep: Sweep, links: Sequence[str], cluster: str = "") -> Sweep:
    """Return an experiment whose main runs capture the packets of `links`.

    Raises:
        UserError: If a run is not emulated locally, or its network lacks one of the links.
    """
    if not links:
        return sweep
    if cluster:
        raise UserError("--pcap needs local runs; omit --cluster")
    for run in sweep.runs:
        if ENGINES[run.engine].simulated:
            raise UserError("--pcap needs real packets, which the sim engine lacks; use --engine virtual")
        find_captures(run.network, tuple(links))
    return replace(sweep, pcap=tuple(links))


@lru_cache(maxsize=64)
def find_captures(network: Network, links: tuple[str, ...]) -> tuple[Capture, ...]:
    """Return the captures for links named by their ends ("a-b"), by a host or by an interface.

    Raises:
        UserError: If a name is unknown or ambiguous.
    """
    index = _index_captures(network)
    captures = []
    for link in links:
        if link not in index:
            choices = [f"{item.a}-{item.b}" for item in network.links] + list(network.hosts)
            raise UserError(f"--pcap: {format_unknown(link, f'a link or host of {network.name}', choices)}")
        if len(index[link]) > 1:
            raise UserError(f'--pcap: "{link}" can mean several links; separate the two ends with a comma')
        captures += list(index[link])
    return tuple(dict.fromkeys(captures))


def _index_captures(network: Network) -> dict[str, set[Capture]]:
    """Return the captures that each valid name can mean."""
    plan = plan_network(network, Tcp())
    renamed = use_script_names(plan, network)
    shown = {end.index: end for veth in renamed.veth_pairs for end in (veth.a, veth.b)}
    hosts = {old.name: new.name for old, new in zip(plan.hosts, renamed.hosts, strict=True)}
    names = {name: {name, new_name} for name, new_name in hosts.items()}
    for old, new in zip(plan.routers, renamed.routers, strict=True):
        names[old.name] = {old.name, new.name, old.site, hosts.get(old.site, old.site)}

    index: dict[str, set[Capture]] = {}
    for veth in plan.veth_pairs:
        for end, peer in ((veth.a, veth.b), (veth.b, veth.a)):
            # Node names are unique and contain no "+".
            file = f"{shown[end.index].node}+{shown[peer.index].node}.pcap"
            keys = ["".join(parts) for parts in product(names[end.node], _SEPARATORS, names[peer.node])]
            keys.append(shown[end.index].interface)
            if end.node in hosts:
                keys += names[end.node]
            for key in keys:
                index.setdefault(key, set()).add(Capture(file, end.node, end.interface))
    return index


def add_captures(work: WorkItems, runs: Sequence[RunSpec], results: Path, links: tuple[str, ...]) -> WorkItems:
    """Return `work` with captures of `links`, extended by the finished `runs` that lack one of them."""
    pending = {run_dir.path for _, run_dir in work}
    extended = []
    for run in runs:
        run_dir = RunDir.for_run(results, run)
        captures = find_captures(run.network, links)
        if run_dir.path in pending or not all((run_dir.path / capture.file).exists() for capture in captures):
            extended.append((replace(run, captures=captures), run_dir))
    if num_repeated := len(extended) - len(work):
        warn_once(f"--pcap: repeating {format_count(num_repeated, 'finished run')}; select fewer with --only")
    return extended


def log_captures(sweep: Sweep, results: Path, links: tuple[str, ...]) -> None:
    """Log where the captures are, and warn if any of them ends before its run."""
    summaries = {}
    for run in sweep.runs:
        directory = RunDir.for_run(results, run).path
        stored = read_json(directory / SUMMARY_FILE)
        for capture in find_captures(run.network, links):
            if capture.file in stored:
                summaries[directory / capture.file] = stored[capture.file]
    if not summaries:
        return
    first, *others = summaries
    if others:
        log.info("captures: %s and %d more in %s", first, len(others), os.path.commonpath(list(summaries)))
    else:
        log.info("capture: %s", first)
    ends = [summary["end"] for summary in summaries.values() if summary["omitted"]]
    if ends:
        problem = f"{format_count(len(ends), 'capture')} reached the size limit, the earliest at {min(ends):.3g} s"
        log.warning("--pcap: %s; to see later packets, capture fewer or less busy links", problem)
