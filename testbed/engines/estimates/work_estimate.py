"""The steps, messages and evaluations of a run, counted from its settings and its algorithm's traits."""

import math
from collections import Counter
from dataclasses import dataclass
from functools import lru_cache
from itertools import pairwise
from statistics import fmean

from testbed.network.model import MSS, Channel, Network
from testbed.network.routes import find_site_paths, get_channels
from testbed.network.sysctl import compute_max_window
from testbed.node.messaging.ring_plan import MIN_PIPELINED_BYTES, count_unpaced_pieces, plan_ring
from testbed.spec.horizon import AVERAGE, WORKERS, get_own_model_stride
from testbed.spec.run import RunSpec
from testbed.workload.datasets.registry import get_dataset_info
from testbed.workload.layout import get_layout, get_model_bytes

MIN_STEP = 1e-3
"""Virtual seconds assumed for a step that takes no time."""
TRANSFER_MARGIN = 1.5
"""Ratio of a transfer's duration to what the path's bandwidth and delay allow, which accounts for TCP."""
WINDOW_ROUND_TRIPS = 2
"""Allowance per exchange for a congestion window that is smaller than the message."""
INITIAL_WINDOW = 10 * MSS
MAX_PEER_PATHS = 16
"""Number of paths between workers that are examined. Routing all those of a large network would take too long."""


@dataclass(frozen=True)
class Work:
    """Totals over all workers."""

    steps: float
    exchanges: float
    """Number of times that a worker sends an update and receives a model."""
    duration: float
    """Virtual seconds."""
    evaluations: float
    """Evaluations of a global or mean model."""
    replica_evaluations: float
    """Number of times that the replicas of all workers are evaluated."""
    is_upper_bound: bool
    """Whether waiting decides the number of steps, so that there may be far fewer."""
    messages: float = 0.0
    """Number of messages that fit in the duration. Each piece that a ring forwards is one."""
    requests: float = 0.0
    """Number of times that a worker asks for a gradient, or for all the local steps of an update."""


def count_work(run: RunSpec) -> Work:
    """Count the work of a run that continues to its horizon."""
    traits = run.algorithm.traits
    num_workers = len(run.network.workers)
    num_clients = max(1, int(traits.client_fraction * num_workers + 1e-9))
    step_times = [(run.compute.step or MIN_STEP) * factor for factor in run.compute.slowdown or (1.0,)]
    if run.pooling_worker:
        num_clients = 1
        step_times = [step_times[run.network.workers.index(run.pooling_worker) % len(step_times)]]
    step_rate = fmean(1 / seconds for seconds in step_times)  # of the mean worker
    exchange_times = _estimate_exchange_times(run, num_clients)

    local_steps: float = _count_local_steps(run)
    round_steps = local_steps * _count_round_updates(run, num_clients)
    has_elastic_rounds = traits.trains_while_waiting and traits.scored_model != "replicas"
    if traits.is_synchronous or has_elastic_rounds:
        update_time = local_steps * max(step_times) + max(exchange_times)
    else:
        update_time = 1 / fmean(1 / (local_steps / step_rate + seconds) for seconds in exchange_times)
    if traits.trains_while_waiting:
        local_steps = update_time * step_rate
    if has_elastic_rounds:
        round_steps = local_steps * num_clients

    limit_by_rounds = (run.max_rounds or math.inf) * round_steps
    limit_by_samples = (run.max_samples or math.inf) / run.workload.batch_size
    steps = min(limit_by_rounds, limit_by_samples, run.horizon.time * step_rate * num_clients)
    updates = steps / local_steps
    time_to_limit = min(limit_by_rounds, limit_by_samples) / local_steps / num_clients * update_time
    duration = min(run.horizon.time, time_to_limit)

    # Without a barrier or a server, the fastest worker counts the rounds.
    has_fixed_rounds = not traits.trains_while_waiting and (traits.is_synchronous or traits.scored_model != "replicas")
    is_upper_bound = time_to_limit > run.horizon.time or (steps < limit_by_samples and not has_fixed_rounds)
    exchanges = 0 if run.algorithm.is_control else updates
    evaluations, replica_evaluations = _count_evaluations(run, duration, steps / round_steps)

    # Unlike steps, updates are limited by the time that they wait for the network, which dominates in a ring.
    sent_updates = min(updates, TRANSFER_MARGIN * num_clients * duration / update_time)
    if traits.trains_while_waiting and not has_elastic_rounds:  # each step starts an exchange unless one is in flight
        sent_updates = steps / max(1, step_rate * fmean(exchange_times) / TRANSFER_MARGIN)
    messages = sent_updates * _count_update_messages(run, num_clients)
    requests = steps if traits.trains_while_waiting else sent_updates
    return Work(steps, exchanges, duration, evaluations, replica_evaluations, is_upper_bound, messages, requests)


def get_message_bytes(run: RunSpec) -> int:
    """Return the size of an uncompressed model on the wire."""
    size = get_model_bytes(run.workload.model, run.workload.data)
    return size + run.workload.get_padding(size, size)


def _count_local_steps(run: RunSpec) -> int:
    """Return the steps per update of a worker with the mean number of samples."""
    traits = run.algorithm.traits
    if not traits.local_epochs:
        return traits.local_steps or 1
    shard_size = get_dataset_info(run.workload.data).num_samples / len(run.network.workers)
    return max(1, math.ceil(traits.local_epochs * shard_size / run.workload.batch_size - 1e-9))


def _count_round_updates(run: RunSpec, num_clients: int) -> float:
    traits = run.algorithm.traits
    if run.pooling_worker:  # a round is an epoch
        batch_size: int = run.workload.batch_size
        return get_dataset_info(run.workload.data).num_samples / batch_size
    per_worker = traits.updates_per_worker or 1
    if traits.shape_dependence == "sizes":  # a fragment of the model has at least one tensor
        tensors = run.workload.payload_shapes or get_layout(run.workload.model, run.workload.data)
        per_worker = max(per_worker, 1 / len(tensors))
    return traits.updates_per_round or num_clients * per_worker


def _count_update_messages(run: RunSpec, num_clients: int) -> int:
    """Return the messages that one update of one worker causes."""
    traits = run.algorithm.traits
    if run.algorithm.is_control:
        return 0
    if not traits.uses_rings:
        return 2 * traits.chunks  # there and back
    ring_steps = 2 * (num_clients - 1)  # a reduce-scatter and an all-gather
    return ring_steps * traits.chunks * _count_shard_pieces(run, num_clients)


def _count_shard_pieces(run: RunSpec, num_clients: int) -> int:
    """Return the number of pieces into which a ring splits each shard of a chunk."""
    message_bytes = get_message_bytes(run)
    if message_bytes < MIN_PIPELINED_BYTES * run.workload.scale:
        return 1
    total = message_bytes // num_clients
    size = total // run.algorithm.traits.chunks
    if not run.tcp.ring_pacing:
        return count_unpaced_pieces(size, total, run.tcp.streams * run.network.framing.mss)
    plan = plan_ring(run.network, run.network, run.tcp, tuple(run.network.workers))
    count, _ = plan.count_pieces(size, total, header=0)
    return count


def _count_evaluations(run: RunSpec, duration: float, rounds: float) -> tuple[float, float]:
    """Return `Work.evaluations`, which include the initial model, and `Work.replica_evaluations`."""
    traits = run.algorithm.traits
    is_trial = bool(run.workload.validation)
    intervals = math.ceil(run.horizon.count_intervals(duration))
    if traits.scored_model != "replicas":
        versions = min(intervals, rounds)
        if run.horizon.score == AVERAGE and traits.supplies_average and not is_trial:
            versions *= 2
        return 1 + versions, 0
    if run.horizon.score == WORKERS or (run.workload.records_personal and not is_trial):
        return 1 + intervals, intervals
    if is_trial:
        return 1 + intervals, 0
    return 1 + intervals, math.ceil(intervals / get_own_model_stride(len(run.network.workers)))


def _estimate_exchange_times(run: RunSpec, num_clients: int) -> list[float]:
    """Return the virtual seconds in which each worker exchanges a model with its server or a peer."""
    traits = run.algorithm.traits
    if run.algorithm.is_control:
        return [0.0]
    has_peers = bool(traits.uses_rings) or traits.scored_model == "replicas"
    bits = 8 * get_message_bytes(run)
    round_trips = 1
    if traits.uses_rings:
        round_trips = num_clients - 1
    elif has_peers:
        bits //= 2  # both directions are used at once
    if traits.trains_while_waiting and bits > 8 * INITIAL_WINDOW:  # its steps must not be underestimated
        round_trips += WINDOW_ROUND_TRIPS
    paths = _list_paths(run.network, has_peers, num_clients)
    window = 8 * run.tcp.streams * compute_max_window(run.tcp)
    times = []
    for rtt, link_bit_time in paths:
        bit_time = max(link_bit_time, 2 * rtt / window)  # one window per RTT, each way
        times.append(TRANSFER_MARGIN * (round_trips * rtt + bits * bit_time))
    return times or [0.0]


@lru_cache(maxsize=64)
def _list_paths(network: Network, has_peers: bool, num_clients: int) -> list[tuple[float, float]]:
    """Return the RTT of each worker's path, and the seconds per bit that is sent there and back."""
    servers = network.get_hosts("server")
    pairs = list(pairwise((*network.workers, network.workers[0])))[:MAX_PEER_PATHS]
    if servers and not has_peers:
        pairs = [(worker, servers[0]) for worker in network.workers]
    routes = {}
    for worker, peer in pairs:
        sites = find_site_paths(network)[network.get_site(worker).name].get(network.get_site(peer).name)
        if sites and worker != peer:
            routes[worker, peer] = list(pairwise((worker, *sites, peer)))
    num_flows = Counter(hop for hops in routes.values() for hop in hops)
    channels = {(link.a, link.b): link.forward for link in network.links}
    channels |= {(link.b, link.a): link.backward for link in network.links}

    paths = []
    for (worker, peer), hops in routes.items():
        forward = get_channels(network, worker, peer)
        backward = [channels.get((b, a), lan) for (a, b), lan in zip(hops, forward, strict=True)]
        flows = [max(1, num_flows[hop] * num_clients / len(network.workers)) for hop in hops]
        rtt = sum(channel.delay for channel in forward + backward)
        paths.append((rtt, _estimate_bit_time(forward, flows, rtt) + _estimate_bit_time(backward, flows, rtt)))
    return paths


def _estimate_bit_time(channels: list[Channel], flows: list[float], rtt: float) -> float:
    """Return the seconds per bit of a connection, given the number of flows that share each of its channels."""
    loss = sum(channel.loss for channel in channels)
    times = [rtt * math.sqrt(2 * loss / 3) / (8 * channels[0].mss)]  # Mathis et al., 1997
    for channel, count in zip(channels, flows, strict=True):
        times.append(count / (channel.rate or math.inf))
        times.append(1 / (channel.connection_rate or math.inf))
    return max(times)
