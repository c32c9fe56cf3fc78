"""A small live run. Its links have no latency, because the host kernel may lack netem."""

import dataclasses
from pathlib import Path
from typing import Any

from testbed.engines.emulated.engine import Timeouts
from testbed.engines.live.engine import LiveEngine
from testbed.network.model import Channel, Link, Network, Site, Tcp
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.run import REAL_TIME_TOLERANCES, AlgorithmConfig, Compute, RunSpec, Workload

RATE = 20e6
"""Bandwidth of each worker's link, in bit/s."""


def make_run(algorithm: str = "ssgd", **changes: Any) -> RunSpec:
    """Return a run with a parameter server and two heterogeneous workers. `changes` override fields of the spec."""
    sites = (Site("hub", ("server",)), Site("a", ("w1",)), Site("b", ("w2",)))
    links = tuple(Link("hub", name, Channel(RATE), Channel(RATE)) for name in ("a", "b"))
    run = RunSpec(
        "small", AlgorithmConfig(algorithm, algorithm), 1, Network("star", sites, links, ("w1", "w2"), "server"), Tcp(),
        Workload("digits", "mlp", batch_size=16, lr=0.1), Compute(0.040, (1.0, 2.0)),
        Horizon(time=3, evaluate_every=1, target=0.8), engine="live", fidelity=REAL_TIME_TOLERANCES,
    )  # fmt: skip
    return dataclasses.replace(run, **changes)


def execute_run(results: Path, run: RunSpec) -> RunDir:
    """Execute a run, even if the measured network is out of tolerance."""
    run_dir = RunDir.for_run(results, run)
    LiveEngine(lambda progress: None, limits=Timeouts(total=120, idle=110), keep_going=True).run([(run, run_dir)])
    return run_dir
