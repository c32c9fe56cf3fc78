"""Factories for short test runs with three workers on the digits dataset."""

import dataclasses
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from testbed.engines.emulated.engine import Timeouts
from testbed.engines.virtual.engine import VirtualEngine
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, Jitter, RunSpec, Workload
from tests.support.timeout import TIMEOUT


def star(*channels: Channel) -> Network:
    """Build a star with a server at the hub and one worker per channel."""
    names = [f"w{rank + 1}" for rank in range(len(channels))]
    sites = (Site("hub", ("server",)), *(Site(f"site{name}", (name,)) for name in names))
    links = tuple(Link("hub", f"site{name}", channel, channel) for name, channel in zip(names, channels, strict=True))
    return Network("star", sites, links, tuple(names), "server")


LOSSLESS_STAR = star(Channel(20e6, 0.010), Channel(10e6, 0.020), Channel(5e6, 0.040))
LOSSY_STAR = star(
    Channel(20e6, 0.010, loss=0.02, jitter=0.002),
    Channel(10e6, 0.020, loss=0.01, jitter=0.001),
    Channel(5e6, 0.040),
)


def make_small_run(
    algorithm: str = "ssgd", seed: int = 1, hyper: dict[str, Any] | None = None, **overrides: Any
) -> RunSpec:
    """Build a short run; `overrides` replace fields of the `RunSpec`."""
    run = RunSpec(
        "small", AlgorithmConfig(algorithm, algorithm, hyper or {}), seed, LOSSLESS_STAR, Tcp(),
        Workload("digits", "mlp", batch_size=16, lr=0.1), Compute(0.02, (1.0, 1.0, 2.0), Jitter("lognormal", 0.1)),
        Horizon(time=6, evaluate_every=1, target=0.8),
    )  # fmt: skip
    return dataclasses.replace(run, **overrides)


def make_scenario_run(file: str, seconds: float, hyper: dict[str, Any] | None = None, **overrides: Any) -> RunSpec:
    """Build a run of an algorithm in tests/virtual/scenarios."""
    choice = AlgorithmConfig(
        file, file, hyper or {}, str(Path(__file__).parents[1] / "virtual" / "scenarios" / f"{file}.py")
    )
    overrides.setdefault("compute", Compute(0.02, (1.0, 1.0, 2.0)))
    overrides.setdefault("workload", Workload("digits", "mlp", batch_size=16, lr=0.1, momentum=0.9))
    return dataclasses.replace(make_small_run(horizon=Horizon(seconds, seconds, 0.8), **overrides), algorithm=choice)


def write_failing_algorithm(directory: Path) -> AlgorithmConfig:
    """Write an algorithm whose first computation raises `ComputeError`."""
    (file := directory / "bad.py").write_text(
        "from testbed.api import Algorithm\n"
        "class Bad(Algorithm):\n"
        "    async def worker(self, node):\n"
        "        await node.gradient(node.initial_model()[:1])\n"
    )
    return AlgorithmConfig("bad", "bad", {}, str(file))


def run_virtual(
    kernel: Path, results: Path, runs: Sequence[RunSpec], **settings: Any
) -> tuple[list[RunDir], list[Progress]]:
    """Execute runs on the virtual engine and return their directories and all progress updates."""
    updates: list[Progress] = []
    run_dirs = [RunDir.for_run(results, run) for run in runs]
    settings.setdefault("limits", Timeouts(total=TIMEOUT, idle=TIMEOUT))
    VirtualEngine(kernel, updates.append, **settings).run(list(zip(runs, run_dirs, strict=True)))
    return run_dirs, updates
