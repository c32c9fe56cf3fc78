"""Helpers for running any algorithm on heterogeneous workers and links."""

from collections.abc import Sequence
from typing import Any

import numpy as np

from testbed.api import Vector
from testbed.engines.sim.trial import Trial
from testbed.network.model import Channel, Network
from testbed.network.presets import star
from testbed.node.algorithm_loader import find_algorithm, list_algorithm_names
from testbed.spec.run import AlgorithmConfig, Jitter
from testbed.spec.serialisation import deserialise
from tests.support.quadratic import WORKLOAD, Quadratic, solve

NAMES = list_algorithm_names()
SETTINGS: dict[str, dict[str, Any]] = {
    "async_diloco": {"local_steps": 10},
    "decoupled_diloco": {"local_steps": 10, "quorum": 4},
    "dgc": {"share": 0.1},
    "diloco": {"local_steps": 10},
    "gssp": {"groups": 2},
    "halos": {"merge_after": 2, "region_every": 2, "region_lr": 0.5, "global_lr": 0.5},
    "netmax": {"period": 3.0, "grid": 6},
    "noloco": {"local_steps": 10},
    "pipeline": {"layers": 8, "activation_bytes": 64, "micro_batches": 4},
    "splitfed": {"layers": 2, "activation_bytes": 64, "local_steps": 2, "server_speedup": 4},
    "sparseloco": {"local_steps": 10},
    "streamed_aggregation": {"chunks": 4},
    "streaming_diloco": {"local_steps": 10, "delay": 2},
}
"""Hyperparameter overrides that fit enough rounds into a short test."""
VARIANTS: dict[str, tuple[str, dict[str, Any]]] = {
    "allreduce in one chunk": ("allreduce", {"chunks": 1}),
    "dpsgd with tracking": ("dpsgd", {"momentum": "tracking"}),
    "hips without a barrier": ("hips", {"asynchronous": True}),
    "hop with skipping": ("hop", {"skip": 10}),
    "hop with old models": ("hop", {"staleness": 2}),
    "pipeline replanned": ("pipeline", {"layers": 8, "activation_bytes": 64, "cuts": "balanced", "replan": 5}),
    "streamed_aggregation stale, by site": ("streamed_aggregation", {"chunks": 4, "levels": 2, "bound": 2}),
    "ssp with extra steps": ("ssp", {"extra": 3}),
    "sgp overlapped": ("sgp", {"overlap": 1}),
    "dse_sgd with variance reduction": ("dse_sgd", {"variance_reduction": True}),
    "esync pipelined": ("esync", {"query": "pipelined"}),
    "nbsync with a limit": ("nbsync", {"n_max": 3}),
    "prague at random": ("prague", {"generator": "random"}),
    "adpsgd on more edges": ("adpsgd", {"graph": "exponential"}),
}
SPEEDS = (1.0, 1.2, 1.7, 3.0, 10.0)


def build_random_star(workers: int, seed: int = 3) -> Network:
    """Build a star network with a random bandwidth and latency for each link direction."""
    rng = np.random.default_rng(seed)

    def channel() -> Channel:
        return Channel(float(rng.uniform(1e6, 1e8)), float(rng.uniform(0, 0.02)))

    return star([(channel(), channel()) for _ in range(workers)])


def run(name: str, seconds: float, speeds: Sequence[float] = SPEEDS, **overrides: Any) -> Trial:
    name, settings = VARIANTS.get(name, (name, SETTINGS.get(name, {})))
    cls = find_algorithm(AlgorithmConfig(name, name))
    return solve(
        cls, deserialise(cls.Hyper, settings), workers=len(speeds), speeds=tuple(speeds),
        jitter=Jitter("lognormal", 0.5), network=build_random_star(len(speeds)), horizon=seconds, **overrides,
    )[0]  # fmt: skip


def count_steps(result: Trial, min_time: float) -> float:
    """Return the total step count at the last snapshot, asserting that it was taken after `min_time`."""
    snapshot = max(result.snapshots, key=lambda snapshot: snapshot.samples)
    assert snapshot.time > min_time
    return snapshot.samples / WORKLOAD.batch_size


class CountingQuadratic(Quadratic):
    """Quadratic objective that counts the compute jobs of each worker."""

    def __init__(self, workers: int) -> None:
        super().__init__(workers)
        self.job_counts = [0] * workers

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        self.job_counts[rank] += 1
        return super().gradient(model, rank, first, batch)

    def train(self, model: Vector, rank: int, *job: Any) -> tuple[Vector, float]:
        self.job_counts[rank] += 1
        return super().train(model, rank, *job)


def assert_progress(name: str, num_jobs: int) -> None:
    """Assert that every worker completes at least `num_jobs` compute jobs."""
    problem = CountingQuadratic(len(SPEEDS))
    run(name, 5.0 * num_jobs, problem=problem, finished=lambda: min(problem.job_counts) >= num_jobs)
    assert min(problem.job_counts) >= num_jobs, problem.job_counts
