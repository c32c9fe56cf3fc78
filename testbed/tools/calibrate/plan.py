"""Selection of calibration runs: the experiment's first seed, plus probes on its network."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import permutations
from pathlib import Path

from testbed.network.model import Network, Placement
from testbed.network.routes import compute_rtt, get_connection_rate
from testbed.spec.run import AlgorithmConfig, RunSpec

PROBE_DIR = Path(__file__).parent / "probes"
BIDIRECTIONAL, INCAST, SEQUENTIAL = "both_ways", "into_one", "one_by_one"
"""Probe IDs. The values are part of the results format and must not change."""
PROBE_FILES = {BIDIRECTIONAL: "bidirectional.py", INCAST: "incast.py", SEQUENTIAL: "sequential.py"}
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
    """Build the probe runs for a network, using `model_bytes` as the message size. Empty for a single host."""
    runs: list[RunSpec] = []
    pair = find_slowest_pair(run.network)
    if pair is not None:
        num_messages = _count_messages(model_bytes, 2)
        rate = min(get_connection_rate(run.network, *hosts) or 1e9 for hosts in (pair, pair[::-1]))
        timeout = _compute_timeout(run.network, pair, num_messages * model_bytes, rate)
        network = _place_roles(run.network, left=pair[0], right=pair[1])
        for label, pull in (("both-ways-push", False), ("both-ways-pull", True)):
            probe = select_probe(BIDIRECTIONAL, label, messages=num_messages, pull=pull)
            runs.append(_build_run(run, probe, network, timeout))
    sink = run.network.server or run.network.workers[0]
    senders = [worker for worker in run.network.workers if worker != sink]
    if senders:
        num_messages = _count_messages(model_bytes, len(senders))
        rates = [get_connection_rate(run.network, worker, sink) or 1e9 for worker in senders]
        farthest = max(((worker, sink) for worker in senders), key=lambda hosts: compute_rtt(run.network, *hosts))
        timeout = _compute_timeout(run.network, farthest, num_messages * model_bytes * len(senders), min(rates))
        probe = select_probe(
            INCAST, "into-one", messages=num_messages, idle=sink if sink in run.network.workers else ""
        )
        runs.append(_build_run(run, probe, _place_roles(run.network, sink=sink), timeout))
    return runs


def find_slowest_pair(network: Network) -> tuple[str, str] | None:
    """Return the participating host pair with the lowest bottleneck bandwidth, breaking ties by lowest RTT."""
    hosts = sorted({*network.workers, *([network.server] if network.server else [])}, key=network.hosts.index)
    pairs = list(permutations(hosts, 2))
    rate = {pair: get_connection_rate(network, *pair) or float("inf") for pair in pairs}
    return min(pairs, key=lambda pair: (rate[pair], compute_rtt(network, *pair)), default=None)


def _count_messages(model_bytes: int, num_senders: int) -> int:
    return max(1, min(MAX_MESSAGES, MAX_BYTES // (model_bytes * num_senders)))


def _compute_timeout(network: Network, pair: tuple[str, str], size: int, rate: float) -> float:
    """Return a generous timeout in seconds, covering the transmission time and 100 RTTs."""
    return TIMEOUT_FACTOR * (size * 8 / rate + 10 * compute_rtt(network, *pair) + 1.0)


def _place_roles(network: Network, **roles: str) -> Network:
    return replace(network, roles=tuple(Placement(role, (host,)) for role, host in roles.items()))


def select_probe(name: str, label: str, **hparams: object) -> AlgorithmConfig:
    """Return the algorithm config for a probe. `name` must be a key of `PROBE_FILES`."""
    return AlgorithmConfig(name, label, hparams, str(PROBE_DIR / PROBE_FILES[name]))


def _build_run(run: RunSpec, probe: AlgorithmConfig, network: Network, timeout: float) -> RunSpec:
    horizon = replace(run.horizon, time=timeout, evaluate_every=timeout)
    return replace(run, experiment=run.engine, algorithm=probe, network=network, horizon=horizon, failures=())
