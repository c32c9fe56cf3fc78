"""The full-size experiments of `sim_error.py`."""

from dataclasses import dataclass
from itertools import combinations, count, islice
from random import Random
from typing import Any

SERVER_ALGORITHMS = ("nbsync", "fedavg", "ssgd")
ALGORITHMS = (*SERVER_ALGORITHMS, "netmax", "adpsgd")


@dataclass(frozen=True)
class Case:
    """Training on sites that are all linked to each other. The workers of a site share its links."""

    megabytes: int
    """Size of the model."""
    bandwidth: int
    """Of each link, in Mbit/s."""
    rtts: tuple[int, ...]
    """Milliseconds for each pair of sites, starting with the pairs of the first site."""
    workers: tuple[int, ...]
    """Number at each site. The server is at the first."""
    lan: int
    """Bandwidth in Gbit/s."""
    step: float
    """Seconds of computation."""
    duration: int
    """Seconds of training."""
    algorithms: tuple[str, ...] = ALGORITHMS
    num_seeds: int = 3

    def describe(self) -> str:
        rtts = "/".join(map(str, self.rtts))
        workers = "+".join(map(str, self.workers))
        return f"{self.megabytes:,} MB, {self.bandwidth:,} Mbit/s, {rtts} ms, {workers} workers"

    def build_sections(self) -> dict[str, Any]:
        """Return the contents of the experiment file."""
        return {
            "network": self._build_network(),
            "workload": {
                "data": "digits",
                "model": "mlp",
                "batch_size": 32,
                "lr": 0.1,
                "payload": f"{self.megabytes} MB",
            },
            "compute": {"step": f"{self.step} s", "jitter": {"lognormal": 0.1}},
            "algorithms": list(self.algorithms),
            "fair": True,
            "seeds": list(range(1, self.num_seeds + 1)),
            "horizon": {"time": f"{self.duration} s", "evaluate_every": "1 s", "target": "70%"},
        }

    def _build_network(self) -> dict[str, Any]:
        names = (f"w{number}" for number in count(1))
        lan = {"bandwidth": f"{self.lan} Gbit/s", "delay": "50 us"}
        sites: dict[str, Any] = {}
        for site, num_workers in zip("abcd", self.workers, strict=False):
            sites[site] = {"hosts": list(islice(names, num_workers)), "lan": lan}
        sites["a"]["hosts"].insert(0, "server")
        links = []
        for pair, rtt in zip(combinations(sites, 2), self.rtts, strict=True):
            links.append({"between": list(pair), "bandwidth": f"{self.bandwidth} Mbit/s", "rtt": f"{rtt} ms"})
        return {"sites": sites, "links": links, "server": "server"}


def draw_case(seed: int) -> Case:
    """Draw four workers on three sites, with time for about eight rounds of SSGD."""
    rng = Random(seed)
    megabytes = round(10 ** rng.uniform(1, 2))
    bandwidth = round(10 ** rng.uniform(2, 4))
    rtts = tuple(rng.randint(10, 200) for _ in range(3))
    workers = rng.choice([(1, 2, 1), (0, 2, 2), (0, 3, 1), (2, 1, 1)])
    step = round(rng.uniform(0.1, 0.5), 2)
    transfer_time = max(workers[1:]) * 8 * megabytes / bandwidth + 8 * max(rtts[:2]) / 1000  # with slow start
    duration = round(8 * (step + 2 * transfer_time))
    return Case(megabytes, bandwidth, rtts, workers, lan=rng.choice([10, 25]), step=step, duration=duration)


FULL_SIZE = {
    "regional": Case(10, 100, (20, 30, 40), (1, 2, 1), lan=1, step=0.2, duration=40),
    "one-link": Case(10, 100, (150,), (1, 3), lan=1, step=0.2, duration=60),
    "remote-server": Case(20, 400, (40, 100, 120), (0, 2, 2), lan=10, step=0.15, duration=25),
    "long-paths": Case(45, 1000, (70, 140, 200), (1, 2, 1), lan=10, step=0.3, duration=25),
    "backbone": Case(45, 10_000, (30, 60, 80), (1, 2, 1), lan=25, step=0.4, duration=12),
    "metro": Case(100, 1000, (10,), (1, 2), lan=10, step=0.5, duration=20),
    "gigabyte": Case(
        1000, 10_000, (10, 20, 25), (1, 2, 1), lan=25, step=0.3, duration=15, algorithms=SERVER_ALGORITHMS, num_seeds=1
    ),
}
"""The cases that were used while changing the packet model."""
HELD_OUT = {f"drawn-{seed}": draw_case(seed) for seed in (1, 2, 3)}
"""The cases that were first run after its last change. Take new seeds after the next one."""
OUTLIERS: dict[str, dict[str, Any]] = {
    "sydney": {
        "network": {"use": "aws10", "workers": {"london": 1, "sydney": 2, "frankfurt": 1}, "server": "london"},
        "workload": {"data": "digits", "model": "mlp", "batch_size": 32, "lr": 0.2, "payload": "12 MB"},
        "compute": {"step": "85 ms", "slowdown": [1, 2, 1, 2], "jitter": {"lognormal": 0.1}},
        "algorithms": ["ssgd"],
        "fair": True,
        "seeds": [1, 2, 3],
        "horizon": {"time": "200 s", "evaluate_every": "85 ms", "target": "80%", "until_target": True},
    },
}
"""Experiments that were selected for their large errors, and would therefore bias the overall quantiles."""
