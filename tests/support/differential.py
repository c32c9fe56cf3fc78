"""Seeded random transfer experiments and their analytic times, for differential testing of the engines."""

import math
from collections import Counter
from dataclasses import dataclass
from itertools import pairwise, permutations
from pathlib import Path
from random import Random

from testbed.network import presets
from testbed.network.model import FRAME_SIZE, MSS, Channel, Network, Tcp
from testbed.network.routes import find_site_paths
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, FidelityConfig, RunSpec, Workload

PROBE_FILE = Path(__file__).with_name("transfers.py")
MAX_TRAFFIC = 2e9
"""Maximum bytes per case, counted once per link traversed."""
INITIAL_WINDOW = 10 * MSS
"""TCP initial window in bytes (RFC 6928)."""


@dataclass(frozen=True)
class Case:
    """A test case: two phases of equal-sized messages over identical links."""

    seed: int
    topology: str
    """Topology name: star, ring or mesh."""
    pattern: str
    """Traffic pattern: server, neighbour or all-to-all. See `PROBE_FILE`."""
    workers: int
    rate: float
    """Link rate in bit/s."""
    round_trip: float
    """Round-trip time of one link in seconds."""
    size: int
    """Message size in bytes."""
    queue: int | None = None
    """Queue size in bytes; None for the default."""
    congestion: str = "cubic"

    def build_network(self) -> Network:
        """Return the network, with unshaped LANs."""
        channel = Channel(self.rate, self.round_trip / 2, self.queue)
        if self.topology == "star":
            return presets.star([(channel, channel)] * self.workers)
        preset = presets.ring if self.topology == "ring" and self.workers > 2 else presets.mesh
        return preset(self.workers, presets.UNSHAPED, (channel, channel))

    def build_run(self, engine: str) -> RunSpec:
        """Build the run for `engine`. It ends when all messages have arrived."""
        probe = AlgorithmConfig("transfers", "transfers", {"pattern": self.pattern}, str(PROBE_FILE))
        timeout = 600 + 20 * self.compute_ideal_time()
        return RunSpec(
            f"case-{self.seed}-{engine}", probe, 1, self.build_network(), Tcp(self.congestion),
            Workload("digits", "softmax", batch_size=1, lr=0.1, payload=self.size), Compute(0.0),
            Horizon(timeout, timeout, 0.99, rounds=1), engine=engine, fidelity=FidelityConfig(flows=0),
        )  # fmt: skip

    def route_messages(self) -> list[list[list[tuple[str, str]]]]:
        """Return, for each of the two phases, the directed links that each message crosses."""
        network = self.build_network()
        workers, paths = network.workers, find_site_paths(network)
        if self.pattern == "server":
            phases = [[("server", worker) for worker in workers], [(worker, "server") for worker in workers]]
        else:
            pairs = pairwise([*workers, workers[0]]) if self.pattern == "neighbour" else permutations(workers, 2)
            phases = [list(pairs)] * 2
        site = {host: network.get_site(host).name for host in network.hosts}
        return [[list(pairwise(paths[site[a]][site[b]])) for a, b in phase] for phase in phases]

    def count_bytes(self) -> int:
        """Return the total traffic in bytes. A message is counted once per link, or once if it stays within a site."""
        return self.size * sum(max(1, len(path)) for phase in self.route_messages() for path in phase)

    def compute_lower_bound(self) -> float:
        """Return a lower bound on the completion time for any transport, in seconds.

        The busiest link must transmit all its bytes, and the longest path is traversed twice in succession.
        """
        paths = [path for phase in self.route_messages() for path in phase]
        max_flows = max(Counter(link for path in paths for link in path).values())
        # A token bucket releases its burst (a frame plus 10 microseconds) and one GSO packet ahead of time.
        burst_time = self._compute_tx_time(11 * MSS) + 10e-6
        path_time = max(map(len, paths)) * self.round_trip + 2 * max(0.0, self._compute_tx_time(self.size) - burst_time)
        return max(path_time, self._compute_tx_time(max_flows * self.size) - burst_time)

    def compute_ideal_time(self) -> float:
        """Return an upper bound in seconds for an ideal TCP, which doubles its window until the path is full.

        Each phase sums the times for slow start, propagation, store-and-forward and the busiest link, without overlap.
        """
        total = 0.0
        for paths in self.route_messages():
            num_hops = max(map(len, paths))
            rtt = num_hops * self.round_trip
            window = min(self.size, self.rate / 8 * rtt)
            num_doublings = math.ceil(math.log2(max(1.0, window / INITIAL_WINDOW)))
            num_handshakes = 0 if self.pattern == "server" else 1  # server connections are pre-established
            max_flows = max(Counter(link for path in paths for link in path).values())
            forwarded_bytes = (num_hops - 1) * min(self.size, INITIAL_WINDOW)
            total += (num_handshakes + num_doublings + 0.5) * rtt + self._compute_tx_time(
                max_flows * self.size + forwarded_bytes
            )
        return total

    def _compute_tx_time(self, payload: float) -> float:
        return 8 * payload * FRAME_SIZE / MSS / self.rate


def generate_case(seed: int) -> Case:
    """Return the case for a seed.

    Rates (1 Mbit/s to 10 Gbit/s), workers (2 to 32), sizes (10 kB to 500 MB) and round trips (1 to 300 ms, but zero in
    a tenth of the cases) are log-uniform. Workers and size are redrawn until the traffic is within `MAX_TRAFFIC`.
    """
    rng = Random(seed)

    def draw(low: float, high: float) -> float:
        return float(f"{low * (high / low) ** rng.random():.3g}")

    topology, pattern = ("star", "ring", "mesh")[seed % 3], ("server", "neighbour", "all-to-all")[seed // 3 % 3]
    rate, rtt = draw(1e6, 1e10), 0.0 if rng.random() < 0.1 else draw(0.001, 0.3)
    while True:
        case = Case(seed, topology, pattern, round(draw(2, 32)), rate, rtt, round(draw(1e4, 5e8)))
        if case.count_bytes() <= MAX_TRAFFIC:
            return case
