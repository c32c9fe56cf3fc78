"""Measure the CPU time, event count and memory of the sim engine with 10, 100 and 1,000 workers.

    taskset -c 0 python benchmarks/scale.py [--workers 10 100 1000] [--algorithm fedavg gossip] [--no-gradients]

Runs 100 rounds of FedAvg, and 100 steps per worker of asynchronous gossip with a random peer. The workload is softmax
regression on Fashion-MNIST with batch size 8, on a homogeneous star. Each row is measured in a new process. Data
loading counts towards memory but not CPU time, and nothing is evaluated or written. With --no-gradients, only the
network is simulated. Absolute times depend on the machine, so compare only ratios or results from one invocation.
"""

import argparse
import multiprocessing
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np

from testbed.api import Algorithm, Node, NoHyper, weighted_mean
from testbed.compute.determinism import enable_determinism
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, Jitter, RunSpec, Workload

ROUNDS = 100
HORIZON = 1e6
"""Virtual time limit in seconds, far beyond the slowest run. Idle time at the end is skipped."""


class FedAvg(Algorithm[NoHyper]):
    """FedAvg with one local step and a fixed number of rounds."""

    roles = ("server",)

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in range(ROUNDS):
            await node.broadcast(node.workers, "model", model, version=version)
            updates = await node.gather("trained", node.workers, version=version)
            model = weighted_mean([m.vector for m in updates], [m.meta["samples"] for m in updates])
            node.snapshot(model, version + 1)

    async def worker(self, node: Node) -> None:
        for version in range(ROUNDS):
            message = await node.recv("model", node.server, version=version)
            local_model = await node.train(message.vector, 1)
            await node.send(node.server, "trained", local_model, version=version, meta={"samples": node.num_samples})


class Gossip(Algorithm[NoHyper]):
    """Asynchronous gossip: each worker averages with a random peer after every step."""

    async def worker(self, node: Node) -> None:
        model = node.initial_model()
        node.publish(model, 0)
        for step in range(ROUNDS):
            gradient = await node.gradient(model)
            model -= node.lr * gradient.vector
            node.publish(model, step + 1)
            message = await node.pull(node.peers[int(node.rng.integers(len(node.peers)))])
            model = weighted_mean([model, message.vector])


ALGORITHMS: dict[str, type[Algorithm[Any]]] = {"fedavg": FedAvg, "gossip": Gossip}


@dataclass(frozen=True)
class Measurement:
    """Measurements of one run."""

    seconds: float
    """CPU time in seconds."""
    events: int
    peak_rss: int
    """Peak memory in bytes, including the dataset."""
    round_time: float
    """Mean virtual time per round, in seconds."""


def measure(name: str, num_workers: int, gradients: bool = True) -> Measurement:
    """Measure one simulation. Must be called in a new process."""
    enable_determinism()
    from testbed.engines.sim.simulate import simulate
    from testbed.workload.objective import Objective

    channel = Channel(20e6, 0.010)
    run = RunSpec(
        "scale", AlgorithmConfig(name, name), 1, star([(channel, channel)] * num_workers), Tcp(),
        Workload("fashion-mnist", "softmax", batch_size=8, lr=0.01), Compute(0.020, jitter=Jitter("lognormal", 0.1)),
        Horizon(HORIZON, evaluate_every=1.0, target=0.8), engine="sim",
    )  # fmt: skip
    objective = Objective(run.workload, num_workers, run.seed)
    if not gradients:
        zeros = np.zeros_like(objective.initial)
        objective.gradient = lambda *_: (zeros, 0.0)  # type: ignore[method-assign]
    start = time.process_time()
    result = simulate(run, lambda: ALGORITHMS[name](NoHyper()), objective, lambda snapshot: None)
    seconds = time.process_time() - start
    assert_complete(result.rows, run.network.workers)
    end_time = max(row["arrived"] for row in result.rows["messages"])
    return Measurement(seconds, result.num_events, _read_peak_rss(), end_time / ROUNDS)


def assert_complete(rows: dict[str, list[dict[str, Any]]], workers: tuple[str, ...]) -> None:
    """Assert that all workers completed their steps and that all messages arrived."""
    steps = Counter(span["node"] for span in rows["spans"] if span["phase"] == "compute")
    assert steps == dict.fromkeys(workers, ROUNDS), steps
    assert len(rows["messages"]) == 2 * ROUNDS * len(workers), len(rows["messages"])


def _read_peak_rss() -> int:
    """Return the peak RSS in bytes. Unlike getrusage(2), VmHWM excludes memory used by the parent."""
    status = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    return 1024 * int(status["VmHWM"].split()[0])


def main() -> None:
    """Print one table per algorithm."""
    parser = argparse.ArgumentParser(description="Measure how the sim engine scales with the number of workers.")
    parser.add_argument("--workers", type=int, nargs="+", default=[10, 100, 1000], metavar="N", help="worker counts")
    parser.add_argument("--algorithm", nargs="+", choices=sorted(ALGORITHMS), default=sorted(ALGORITHMS))
    parser.add_argument("--no-gradients", action="store_true", help="simulate only the network")
    args = parser.parse_args()
    if min(args.workers) < 2:
        parser.error("--workers must be at least 2")
    for name in args.algorithm:
        print(f"{name:8} {'seconds':>8} {'events':>9} {'events/s':>9} {'peak MB':>8} {'round':>8}  {'growth':>16}")
        previous = 0.0
        for num_workers in args.workers:
            with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
                result = pool.submit(measure, name, num_workers, not args.no_gradients).result()
            growth = f"{result.seconds / previous:16.1f}" if previous else " " * 16
            print(
                f"{num_workers:8,} {result.seconds:8.2f} {result.events:9,} {result.events / result.seconds:9,.0f} "
                f"{result.peak_rss / 1e6:8.0f} {result.round_time:7.4f}s  {growth}".rstrip(), flush=True,
            )  # fmt: skip
            previous = result.seconds


if __name__ == "__main__":
    main()
