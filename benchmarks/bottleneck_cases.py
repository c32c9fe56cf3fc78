"""Random experiments with one planted bottleneck and several competing ones, for `bottlenecks.py`."""

import math
import random
from dataclasses import dataclass, replace
from itertools import combinations, pairwise
from typing import Any

CAUSES = (
    "compute", "straggler", "data", "bandwidth", "latency", "loss", "buffer", "connection", "host", "message",
    "encrypt", "compress", "aggregate", "timeout",
)  # fmt: skip
OPTIONAL_LIMITS = ("straggler", "loss", "buffer", "connection", "host", "message", "aggregate")
"""Causes that can compete in any experiment. Compute, bandwidth and latency always do."""
LOCAL_STEPS = {"local_steps": 3}
ALGORITHMS: dict[str, dict[str, Any]] = {
    "ssgd": {}, "asgd": {}, "ssp": {}, "allreduce": {}, "dpsgd": {}, "sgp": {}, "adpsgd": {}, "netmax": {},
    "nbsync": {}, "esync": {}, "pipeline": {"micro_batches": 4}, "fedavg": LOCAL_STEPS, "fedbuff": LOCAL_STEPS,
    "scaffold": LOCAL_STEPS, "fedprox": LOCAL_STEPS, "diloco": LOCAL_STEPS, "overlap_local_sgd": LOCAL_STEPS,
}  # fmt: skip
SUPPORTING_ALGORITHMS = {
    "data": ("fedavg", "scaffold", "fedprox"),
    "encrypt": ("fedavg", "ssgd"),
    "compress": ("allreduce", "diloco"),
    "timeout": ("fedavg", "ssgd"),
}
ASYNCHRONOUS = ("asgd", "ssp", "adpsgd", "netmax", "nbsync", "esync", "fedbuff")
"""Algorithms whose updates depend on timing, so that non-IID data can change their gains."""
NUM_ROUNDS = 20
"""Approximate length of a run."""
SUITES = ("linear", "tuned", "failures")
"""A linear model at a small learning rate; a tuned model on non-IID data; and either of these with a failure."""
FAULT_TOLERANT = ("asgd", "adpsgd", "netmax", "fedbuff")
"""Algorithms that continue without a crashed worker."""
RESTARTABLE = (*FAULT_TOLERANT, "ssgd", "nbsync", "fedavg", "scaffold", "fedprox")
"""Algorithms that a crashed worker can rejoin."""


@dataclass(frozen=True)
class Case:
    """An experiment in which every limit is a cost, so that halving the cost relaxes it by a factor of two."""

    seed: int
    algorithm: str
    payload: int
    """Bytes per model."""
    costs: dict[str, float]
    """Seconds per step, round trip or model; for `loss` a probability, and for `buffer` windows per model."""
    links: dict[tuple[str, str], tuple[float, float]]
    """The multipliers of each link's costs of bandwidth and latency."""
    slowdown: dict[str, float]
    jitter: float
    streams: int
    partition: dict[str, float]
    """Empty for IID data."""
    horizon: float
    model: str = "softmax"
    lr: float = 0.01
    is_tuned: bool = False
    """Whether the benchmark chooses `lr`."""
    failure: tuple[str, float, str] | None = None
    """The host, the time and the kind. Its duration is the cost `failure`, which is infinite if it is permanent."""

    def relax(self, cause: str) -> Case:
        """Halve a cost everywhere. A permanent failure is removed."""
        if math.isinf(self.costs[cause]):
            return replace(self, failure=None)
        return replace(self, costs=self.costs | {cause: self.costs[cause] / 2})

    def relax_workers(self, workers: list[str]) -> Case:
        """Double the speed of some workers."""
        return replace(self, slowdown=self.slowdown | {worker: self.slowdown[worker] / 2 for worker in workers})

    def relax_link(self, port: str) -> Case:
        """Double the bandwidth of a port's link."""
        ends = next(ends for ends in self.links if set(ends) == set(port.split(">")))
        bandwidth, latency = self.links[ends]
        return replace(self, links=self.links | {ends: (bandwidth / 2, latency)})

    def build_experiment(self) -> dict[str, Any]:
        """Return the content of the experiment file."""
        workload = {"data": "digits", "model": self.model, "batch_size": 64, "lr": self.lr}
        workload["payload"] = f"{self.payload} B"
        compute: dict[str, Any] = {"step": self._format_time("compute"), "slowdown": self.slowdown}
        hyper = dict(ALGORITHMS[self.algorithm])
        if self.jitter:
            compute["jitter"] = {"lognormal": self.jitter}
        if self.partition:
            workload["partition"] = self.partition
        if "quantity" in self.partition:
            workload["batch_size"] = 128
            hyper = {"local_epochs": 1}
        if self.algorithm == "pipeline":
            hyper |= {"layers": len(self.slowdown), "activation_bytes": self.payload // 64}
        if "aggregate" in self.costs:
            compute["aggregation"] = self._format_rate("aggregate")
        if "compress" in self.costs:
            compute["compression"] = self._format_rate("compress")
            hyper["bits"] = 8
        if "encrypt" in self.costs:
            hyper |= dict.fromkeys(("encryption_time", "decryption_time"), self._format_time("encrypt"))
        if "timeout" in self.costs:
            hyper["timeout"] = self._format_time("timeout")
        horizon = {"time": f"{self.horizon} s", "evaluate_every": f"{self.horizon / 80:.6f} s", "target": "100%"}
        return {
            "name": "case", "network": self._build_network(), "workload": workload, "compute": compute,
            "algorithms": [{self.algorithm: hyper}], "horizon": horizon, "seeds": [self.seed + 1], "engine": "sim",
            **self._build_failures(),
        }  # fmt: skip

    def _build_failures(self) -> dict[str, Any]:
        if self.failure is None:
            return {}
        host, time, kind = self.failure
        outage = {"at": f"{time:.6f} s", "kind": kind}
        if math.isfinite(self.costs["failure"]):
            outage["duration"] = self._format_time("failure")
        return {"failures": {host: outage}}

    def _build_network(self) -> dict[str, Any]:
        names = sorted({site for ends in self.links for site in ends})
        sites: dict[str, Any] = {name: {"hosts": []} for name in names}
        for index, host in enumerate(["server", *self.slowdown]):
            sites[names[index % len(names)]]["hosts"].append(host)
        links = [
            {
                "between": list(ends),
                "bandwidth": self._format_rate("bandwidth", bandwidth),
                "rtt": self._format_time("latency", latency),
                "loss": f"{self.costs.get('loss', 0):.4%}",
            }
            for ends, (bandwidth, latency) in self.links.items()
        ]
        network: dict[str, Any] = {"sites": sites, "links": links, "server": "server", "tcp": {"streams": self.streams}}
        if "buffer" in self.costs:
            network["tcp"]["buffer"] = f"{2 * self.payload / self.costs['buffer']:.0f} B"
        if "connection" in self.costs:
            network["connection_bandwidth"] = self._format_rate("connection")
        if "host" in self.costs:
            network.setdefault("processing", {})["throughput"] = self._format_rate("host")
        if "message" in self.costs:
            network.setdefault("processing", {})["per_message"] = self._format_time("message")
        return network

    def _format_time(self, cause: str, factor: float = 1.0) -> str:
        return f"{factor * self.costs[cause]:.6f} s"

    def _format_rate(self, cause: str, factor: float = 1.0) -> str:
        return f"{8 * self.payload / (factor * self.costs[cause]):.0f} bit/s"


def get_planted_cause(seed: int) -> str:
    """Return the cause that a seed plants. Consecutive seeds cover all causes equally."""
    return CAUSES[seed % len(CAUSES)]


def generate_case(seed: int, attempt: int, suite: str = "linear") -> Case:
    """Draw an experiment of a suite, without its failure."""
    case = _draw_limits(seed, attempt, is_small=suite != "linear")
    rng = random.Random(f"{suite} {seed} {attempt}")
    if suite == "linear" or (suite == "failures" and rng.random() < 0.5):
        return case
    partition = {"dirichlet": rng.choice([0.1, 0.3, 0.5])}
    if "quantity" in case.partition:
        partition = case.partition
    return replace(case, model=rng.choice(["softmax", "mlp"]), partition=partition, is_tuned=True)


def add_failure(case: Case) -> Case:
    """Let a worker fail early, for a tenth to three times the length of the run, or permanently."""
    rng = random.Random(f"failure {case.seed}")
    kind = rng.choice(["crash", "silent", "pause"]) if case.algorithm in RESTARTABLE else "pause"
    failure = (rng.choice(list(case.slowdown)), rng.uniform(0.05, 0.3) * case.horizon, kind)
    if case.algorithm in FAULT_TOLERANT and rng.random() < 0.4:
        return replace(case, failure=failure, costs=case.costs | {"failure": math.inf})
    duration = 0.1 * 30 ** rng.random() * case.horizon
    horizon = round(case.horizon + duration, 1)
    return replace(case, failure=failure, costs=case.costs | {"failure": duration}, horizon=horizon)


def _draw_limits(seed: int, attempt: int, is_small: bool) -> Case:
    """Draw an experiment. Each competing cause nominally takes 3% to 70% of the time of the planted one.

    A small experiment has up to four workers and a small payload, because tuning repeats it.
    """
    rng = random.Random(f"{seed} {attempt}")

    def draw(low: float, high: float) -> float:
        return math.exp(rng.uniform(math.log(low), math.log(high)))

    planted = get_planted_cause(seed)
    algorithm = rng.choice(SUPPORTING_ALGORITHMS.get(planted, tuple(ALGORITHMS)))
    num_workers = rng.choice([2, 3, 3, 4] if is_small else [2, 3, 3, 4, 4, 6, 8])
    workers = [f"w{rank + 1}" for rank in range(num_workers)]
    unit = draw(0.05, 1.0)
    competitors = ["compute", "bandwidth", "latency", *rng.sample(OPTIONAL_LIMITS, rng.randint(1, 2))]
    seconds = {cause: unit * draw(0.03, 0.7) for cause in competitors}
    seconds[{"data": "compute", "buffer": "latency"}.get(planted, planted)] = unit
    payload = round(draw(5e3, 5e5))
    if planted == "buffer":
        payload = round(draw(4e5, 2e6))
    elif "connection" in seconds or planted == "loss":  # connections have a minimum rate
        payload = max(payload, 30_000)
    if is_small:
        payload = 300_000 if planted == "buffer" else 30_000

    # Convert the time per round, which has a transfer in each direction, into costs.
    costs = {cause: time / 2 for cause, time in seconds.items()}
    costs["compute"] = seconds["compute"] / ALGORITHMS[algorithm].get("local_steps", 1)
    costs["latency"] = seconds["latency"] / max(1, math.log2(payload / 7e3))  # slow start
    for cause in costs.keys() & {"host", "aggregate"}:
        costs[cause] *= 2 / len(workers)
    if planted == "data":
        costs["compute"] = unit / 6
    if "buffer" in (planted, *competitors):
        costs["buffer"] = payload / draw(33e3, 1e5)
        costs["latency"] = min(costs["latency"], seconds["latency"] / costs["buffer"])
    if "loss" in costs:
        costs["loss"] = draw(0.01, 0.06) if planted == "loss" else draw(0.0005, 0.005)
    slowdown = {worker: rng.choice([1.0, 1.0, 1.2, 1.5]) for worker in workers}
    if planted == "data" or rng.random() < 0.5:
        slowdown = dict.fromkeys(workers, 1.0)
    if costs.pop("straggler", None):
        slowdown[rng.choice(workers)] = 1 + seconds["straggler"] / seconds["compute"]
    if planted == "timeout":
        costs["timeout"] = sum(seconds.values())
        slowdown[rng.choice(workers)] = 5 * costs["timeout"] / seconds["compute"]

    links = dict.fromkeys(_draw_topology(rng, len(workers)), (1.0, 1.0))
    if rng.random() < 0.7:
        links = {ends: (draw(0.15, 1.5), draw(0.3, 1.5)) for ends in links}
    jitter = rng.choice([0, 0, 0.1, 0.3])
    streams = rng.choice([1, 1, 1, 2])
    partition = {"quantity": 1.5} if planted == "data" else {}
    if algorithm in ASYNCHRONOUS and rng.random() < 0.5:
        partition = {"dirichlet": 0.5}
    num_rounds = rng.randint(NUM_ROUNDS // 2, NUM_ROUNDS) if is_small else NUM_ROUNDS
    horizon = round(num_rounds * sum(seconds.values()), 1)
    return Case(seed, algorithm, payload, costs, links, slowdown, jitter, streams, partition, horizon)


def _draw_topology(rng: random.Random, num_workers: int) -> list[tuple[str, str]]:
    """Return the links of a star, a chain, a ring, a mesh or two sites."""
    sites = [f"s{index}" for index in range(num_workers + 1)]
    star = [(sites[0], site) for site in sites[1:]]
    chain = list(pairwise(sites[:3]))
    ring = list(pairwise([*sites[:5], sites[0]]))
    mesh = list(combinations(sites[:4], 2))
    return rng.choice([star, chain, ring, mesh, star[:1]])
