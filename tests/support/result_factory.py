"""Factories for synthetic results whose statistics are easy to derive analytically."""

from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from testbed.network.model import Change, Channel, Link, Network, Site, Tcp
from testbed.record.run_dir import RunDir
from testbed.record.tables import write_rows
from testbed.spec.horizon import Horizon
from testbed.spec.network.topology import Topology
from testbed.spec.run import AlgorithmConfig, Compute, RunSpec, Workload

HORIZON = 120.0
TARGET = 0.8


def build_star(rates: tuple[float, ...] = (10e6, 100e6)) -> Network:
    """Build a star with a central server, one worker per bandwidth, and RTTs of 20 ms, 40 ms and so on."""
    names = [f"s{i}" for i in range(len(rates))]
    sites = tuple(Site(name, (f"w{i}",)) for i, name in enumerate(names))
    links = tuple(
        Link(name, "centre", Channel(rate, 0.01 * (i + 1)), Channel(rate, 0.01 * (i + 1)))
        for i, (name, rate) in enumerate(zip(names, rates, strict=True))
    )
    workers = tuple(f"w{i}" for i in range(len(rates)))
    return Network("star", (*sites, Site("centre", ("ps",))), links, workers, "ps")


def make_run_spec(label: str, seed: int, experiment: str = "demo", network: Network | None = None) -> RunSpec:
    """Build a run spec with a 120 s horizon, an 80% target and an evaluation every 2 s."""
    return RunSpec(
        experiment=experiment,
        algorithm=AlgorithmConfig(label, label),
        seed=seed,
        network=network or build_star(),
        tcp=Tcp(),
        workload=Workload("mnist", "mlp", batch_size=32, lr=0.1),
        compute=Compute(step=0.04, slowdown=(1.0, 3.0)),
        horizon=Horizon(HORIZON, evaluate_every=2.0, target=TARGET),
    )


def list_link_changes(topology: Topology, seed: int, horizon: float) -> tuple[Change, ...]:
    """Return the link changes that a topology's events generate during a run."""
    run = make_run_spec("any", seed, network=topology.network)
    return replace(run, events=topology.events, horizon=Horizon(horizon, 1.0, TARGET)).changes


@dataclass
class FakeRun:
    """A synthetic run.

    Attributes:
        curve: Evaluations as (time, accuracy).
        sent: Messages as (time, bytes).
        spans: Activity as (node, phase, start, end).
        arrivals: Notes of a calibration probe as (sender, time).
    """

    label: str
    seed: int
    curve: list[tuple[float, float]]
    sent: list[tuple[float, int]] = field(default_factory=list)
    spans: list[tuple[str, str, float, float]] = field(default_factory=list)
    arrivals: list[tuple[str, float]] = field(default_factory=list)
    experiment: str = "demo"
    engine: str = "virtual"
    flow_model: str = ""

    def write(self, results: Path, network: Network | None = None, algorithm: AlgorithmConfig | None = None) -> RunDir:
        """Write a finished run directory. Model versions start at 1, with 320 samples per version."""
        spec = replace(make_run_spec(self.label, self.seed, self.experiment, network), engine=self.engine)
        spec = replace(spec, algorithm=algorithm or spec.algorithm)
        run_dir = RunDir.for_run(results, spec)
        run_dir.begin(spec, {"flow_model": self.flow_model} if self.flow_model else {})
        for table, rows in self.build_rows().items():
            write_rows(run_dir.table_path(table), table, rows)
        run_dir.finish()
        return run_dir

    def build_rows(self) -> dict[str, list[dict[str, Any]]]:
        """Return the rows of each table."""
        metrics = [
            {"time": t, "node": "ps", "version": v, "samples": 320 * v, "loss": 1.0, "accuracy": a}
            for v, (t, a) in enumerate(self.curve, start=1)
        ]
        messages = [
            {
                "source": "w0",
                "target": "ps",
                "tag": "g",
                "version": v,
                "bytes": b,
                "sent": t,
                "arrived": t + 1,
            }
            for v, (t, b) in enumerate(self.sent)
        ]
        spans = [{"node": n, "phase": p, "start": start, "end": end} for n, p, start, end in self.spans]
        notes = [
            {"time": t, "node": "ps", "name": "arrived", "peer": sender, "value": 0.0} for sender, t in self.arrivals
        ]
        return {"metrics": metrics, "messages": messages, "spans": spans, "notes": notes}


def write_demo_results(results: Path) -> None:
    """Write three seeds each of FedAvg and SSGD.

    FedAvg reaches 80% at 20, 22 and 24 s, and sends 1 MB at 10 and 30 s. SSGD reaches it at 50, 55 and 66 s, and sends
    4 MB at 10, 40 and 100 s.
    """
    for seed, time in ((1, 22.0), (2, 20.0), (3, 24.0)):
        curve = [(10.0, 0.5), (time, 0.8), (100.0, 0.9 + seed / 100)]
        spans = [("w0", "compute", 0.0, 30.0), ("w0", "recv", 30.0, 45.0), ("w0", "send", 45.0, 50.0)]
        spans.append(("ps", "recv", 0.0, 120.0))
        FakeRun("fedavg", seed, curve, [(10.0, 10**6), (30.0, 10**6)], spans).write(results)
    for seed, time in ((1, 55.0), (2, 50.0), (3, 66.0)):
        curve = [(10.0, 0.4), (40.0, 0.79), (time, 0.81)]
        FakeRun("ssgd", seed, curve, [(t, 4 * 10**6) for t in (10.0, 40.0, 100.0)]).write(results)
