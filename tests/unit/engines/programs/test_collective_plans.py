"""Properties of the collectives of timing-only runs, for random sizes, placements of ranks and numbers of streams."""

import math
import random
import subprocess
import sys

import pytest

from testbed.network.nccl import Plan, Planner
from tests.support.timeout import TIMEOUT

ON_SOCKETS = """
from concurrent.futures import ThreadPoolExecutor
from testbed.engines.programs.hooks.testbed_timing.endpoint import Endpoint
from testbed.network.nccl import Planner
from testbed.engines.programs.hooks.testbed_timing.transport import Transport

endpoints = [Endpoint(".", "127.0.0.1") for _ in range(5)]
for hosts, streams in (("ab", 16), ("abc", 5), ("aabbb", 2), ("abacd", 1)):
    def run(rank):
        peers = [endpoint.address for endpoint in endpoints[:len(hosts)]]
        transport = Transport(endpoints[rank], peers, hosts, streams, 1e12, 60)
        planner = Planner(hosts, rank, streams)
        for size in (0, 1, 280_000, 1_000_000, 20_000_003):
            sizes = dict.fromkeys(range(len(hosts)), size // 4)
            transport.run(planner.plan_all_reduce(size))
            transport.run(planner.plan_chain(size, 1, False))
            transport.run(planner.plan_direct(sizes, sizes))
        return hosts[rank]
    print("".join(ThreadPoolExecutor(5).map(run, range(len(hosts)))))
"""


def find_finished(plans: list[Plan], absent: int | None = None) -> set[int]:
    """Return the leaders that finish if only whole pieces are delivered, and one leader never starts."""
    transfers = {rank: plan.transfers[0] for rank, plan in enumerate(plans) if plan.transfers and rank != absent}
    received = dict.fromkeys(transfers, 0)
    before = None
    while received != before:
        before = dict(received)
        for rank, transfer in transfers.items():
            if receiver := transfers.get(transfer.target):
                assert (receiver.source, receiver.size, receiver.piece) == (rank, transfer.size, transfer.piece)
                sent = transfer.count_sendable(received[rank])
                assert sent == transfer.size or sent % transfer.piece == 0
                received[transfer.target] = sent
    return {rank for rank, item in transfers.items() if item.source is None or received[rank] == item.size}


@pytest.mark.parametrize("seed", range(4))
def test_collectives_finish_once_all_hosts_have_joined(seed: int) -> None:
    rng = random.Random(seed)
    for _ in range(150):
        hosts = ["a", "b", *rng.choices("abcdefghijklmnop"[: rng.randint(2, 16)], k=rng.choice([0, 1, 2, 14, 62]))]
        streams = rng.randint(1, 64)
        buffer = rng.choice([999_999, 4 << 20, 1 << 30])
        size = rng.choice([int(2 ** rng.uniform(-1, 28)), (len(hosts) << rng.randint(14, 22)) + rng.randint(-1, 1)])
        root = rng.randrange(len(hosts))
        planners = [Planner(hosts, rank, streams, buffer) for rank in range(len(hosts))]
        leaders = {hosts.index(host) for host in hosts}
        for method in (Planner.plan_ring, Planner.plan_all_reduce):
            plans = [method(planner, size) for planner in planners]
            assert find_finished(plans) == leaders
            assert not find_finished(plans, absent=hosts.index(hosts[root]))
            (item,) = plans[0].transfers
            assert sum(item.count_on_stream(item.size, stream, streams) for stream in range(streams)) == item.size
        for ends_at_root in (False, True):
            assert find_finished([planner.plan_chain(size, root, ends_at_root) for planner in planners]) == leaders


def test_collectives_finish_on_sockets(tmp_path) -> None:
    """A process of its own closes the sockets and ends the threads."""
    finished = subprocess.check_output([sys.executable, "-c", ON_SOCKETS], cwd=tmp_path, text=True, timeout=TIMEOUT)
    assert finished.split() == ["ab", "abc", "aabbb", "abacd"]


@pytest.mark.parametrize(
    ("hosts", "allows_tree", "copies"),
    [("ab", True, 2), ("ab", False, 2 * 2 * 15 / 16), ("abc", True, 3 * 2 * 23 / 24)],
)
def test_bytes_between_hosts_of_eight_devices(hosts: str, allows_tree: bool, copies: float) -> None:
    ranks = sorted(8 * hosts)
    plans = [Planner(ranks, rank, 1, allows_tree=allows_tree).plan_all_reduce(48_000_000) for rank in range(len(ranks))]
    assert math.isclose(sum(transfer.size for plan in plans for transfer in plan.transfers), copies * 48e6)
