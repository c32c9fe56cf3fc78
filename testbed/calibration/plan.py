"""Selection of calibration runs: the experiment's first seed, plus probes on its network."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import permutations
from pathlib import Path

from testbed.network.model import Network, Placement
from testbed.network.routes import compute_rtt, get_bottleneck_rate
from testbed.spec.run import AlgorithmChoice, RunSpec

PROBE_DIR = Path(__file__).parent / "probes"
PROBE_FILES = {"both_ways": "bidirectional.py", "into_one": "incast.py", "one_by_one": "sequential.py"}
"""Source file of each probe, by the name stored in results."""
MAX_BYTES = 20_000_000
"""Maximum bytes per probe. Larger probes slow down emulation without adding information."""
MAX_MESSAGES = 10
"""Maximum messages per sender, which is enough for the congestion window to open fully."""
TIMEOUT_FACTOR = 10.0
"""Ratio of a probe's timeout to its line-rate duration, allowing for queueing, slow start and loss."""


def select_first_seed(runs: Sequence[RunSpec]) -> list[RunSpec]:
    """Return the runs of the first seed. Other seeds change the mini-batches but not the network."""
    return [run for run in runs if run.seed == runs[0].seed]


def build_probes(run: RunSpec, model_bytes: int) -> list[RunSpec]:
    """Build probes for a run's network, with messages of `model_bytes`. A single-host network has none."""
    runs: list[RunSpec] = []
    pair = find_slowest_pair(run.network)
    if pair is not None:
        count = _count_messages(model_bytes, 2)
        rate = min(get_bottleneck_rate(run.network, *hosts) or 1e9 for hosts in (pair, pair[::-1]))
        timeout = _compute_timeout(run.network, pair, count * model_bytes, rate)
        network = _place_roles(run.network, left=pair[0], right=pair[1])
        for label, pull in (("both-ways-push", False), ("both-ways-pull", True)):
            choice = select_probe("both_ways", label, messages=count, pull=pull)
            runs.append(_build_run(run, choice, network, timeout))
    sink = run.network.server or run.network.workers[0]
    senders = [worker for worker in run.network.workers if worker != sink]
    if senders:
        count = _count_messages(model_bytes, len(senders))
        rates = [get_bottleneck_rate(run.network, worker, sink) or 1e9 for worker in senders]
        farthest = max(((worker, sink) for worker in senders), key=lambda hosts: compute_rtt(run.network, *hosts))
        timeout = _compute_timeout(run.network, farthest, count * model_bytes * len(senders), min(rates))
        choice = select_probe("into_one", "into-one", messages=count, idle=sink if sink in run.network.workers else "")
        runs.append(_build_run(run, choice, _place_roles(run.network, sink=sink), timeout))
    return runs


def find_slowest_pair(network: Network) -> tuple[str, str] | None:
    """Return the participating host pair with the lowest bottleneck bandwidth, breaking ties by lowest RTT."""
    hosts = sorted({*network.workers, *([network.server] if network.server else [])}, key=network.hosts.index)
    pairs = list(permutations(hosts, 2))
    rate = {pair: get_bottleneck_rate(network, *pair) or float("inf") for pair in pairs}
    return min(pairs, key=lambda pair: (rate[pair], compute_rtt(network, *pair)), default=None)


def _count_messages(model_bytes: int, num_senders: int) -> int:
    return max(1, min(MAX_MESSAGES, MAX_BYTES // (model_bytes * num_senders)))


def _compute_timeout(network: Network, pair: tuple[str, str], size: int, rate: float) -> float:
    """Return a generous timeout in seconds, covering the transmission time and 100 RTTs."""
    return TIMEOUT_FACTOR * (size * 8 / rate + 10 * compute_rtt(network, *pair) + 1.0)


def _place_roles(network: Network, **roles: str) -> Network:
    return replace(network, roles=tuple(Placement(role, (host,)) for role, host in roles.items()))


def select_probe(name: str, label: str, **hparams: object) -> AlgorithmChoice:
    """Return the algorithm entry of the probe `name`, a key of `PROBE_FILES`."""
    return AlgorithmChoice(name, label, hparams, str(PROBE_DIR / PROBE_FILES[name]))


def _build_run(run: RunSpec, choice: AlgorithmChoice, network: Network, timeout: float) -> RunSpec:
    horizon = replace(run.horizon, time=timeout, evaluate_every=timeout)
    return replace(run, experiment=run.engine, algorithm=choice, network=network, horizon=horizon, failures=())
