"""Refusals to simulate an experiment whose question is about settings that the sim engine ignores."""

from collections.abc import Iterable
from dataclasses import replace
from itertools import combinations
from typing import TYPE_CHECKING

from testbed.errors import UserError
from testbed.listing import join_names
from testbed.network.model import Channel
from testbed.network.relaxation import map_channels
from testbed.spec.engines import ENGINES
from testbed.spec.sim_limits import DISPLAY_NAMES, LOSS, PACKETS, REROUTING, list_unsupported

if TYPE_CHECKING:
    from testbed.spec.loader.sweep import Sweep, SweepConfig
    from testbed.spec.run import RunSpec

WINDOWS = "congestion windows"


def list_ignored(sweep: Sweep) -> list[str]:
    """Return the labels of the network settings that the engine ignores in any configuration."""
    return list(dict.fromkeys(label for run in _pick_runs(sweep).values() for label in _list_labels(run)))


def format_ignored(labels: Iterable[str]) -> str:
    """Join the labels of ignored settings for a message."""
    return join_names([DISPLAY_NAMES.get(label, label) for label in labels])


def require_simulated_axes(sweep: Sweep) -> None:
    """Raise UserError if two values of an axis differ only in settings that the engine ignores."""
    runs = _pick_runs(sweep)
    if not sweep.has_matrix or not any(map(_list_axis_labels, runs.values())):
        return
    alike: dict[str, list[SweepConfig]] = {}
    for config in sweep.configs:
        experiment = config.experiment
        simulated = _reset_ignored(runs[experiment.name]), experiment.algorithms, experiment.seeds
        alike.setdefault(repr(simulated), []).append(config)
    for first, second in (pair for configs in alike.values() for pair in combinations(configs, 2)):
        axes = [axis for axis in first.values if first.values[axis] != second.values[axis]]
        one, other = runs[first.experiment.name], runs[second.experiment.name]
        labels = list(dict.fromkeys([*_list_axis_labels(one), *_list_axis_labels(other)]))
        if len(axes) == 1 and labels and (one.network, one.tcp) != (other.network, other.tcp):
            values = f'"{first.values[axes[0]]}" and "{second.values[axes[0]]}"'
            problem = f"the sim engine gives the same runs for {values}, because it ignores {format_ignored(labels)}"
            raise UserError(f"{sweep.name}: axis {axes[0]}: {problem}; use --engine virtual, or remove one value")


def _pick_runs(sweep: Sweep) -> dict[str, RunSpec]:
    """Return one run of each configuration, by experiment name. Its other runs have the same network."""
    return {run.experiment: run for run in sweep.runs}


def _list_labels(run: RunSpec) -> list[str]:
    if not ENGINES[run.engine].simulated:
        return []
    return [label for label in list_unsupported(run) if label != PACKETS]


def _list_axis_labels(run: RunSpec) -> list[str]:
    """Also return TCP's settings if the user has turned its windows off. Only an axis makes them a question."""
    has_no_windows = ENGINES[run.engine].simulated and not (run.sim.slow_start or run.simulates_packets)
    return [*_list_labels(run), WINDOWS] if has_no_windows else _list_labels(run)


def _reset_ignored(run: RunSpec) -> RunSpec:
    """Return a simulated run without its names, and with the default of each setting that it ignores."""
    labels = _list_axis_labels(run)

    def reset(channel: Channel) -> Channel:
        channel = replace(channel, jitter=0.0, qdisc="fifo", ecn=None, ecn_threshold=None)
        if "connection_bandwidth" in labels:
            channel = replace(channel, connection_bandwidth=None)
        if "mtu" in labels:
            channel = replace(channel, mtu=Channel().mtu)
        if LOSS in labels and channel.loss < 1:
            channel = replace(channel, loss=0.0)
        return channel

    network = replace(map_channels(run.network, reset), name="")
    if "ecmp" in labels:
        network = replace(network, ecmp=False)
    if REROUTING in labels:
        network = replace(network, forwarding="routed")
    tcp = run.tcp
    if "dctcp" in labels:
        tcp = replace(tcp, congestion="reno")
    if WINDOWS in labels:
        tcp = replace(tcp, congestion="reno", slow_start_after_idle=True)
    return replace(run, experiment="", network=network, tcp=tcp)
