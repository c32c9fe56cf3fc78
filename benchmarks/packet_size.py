"""Compare steps per second on the virtual engine with GSO packets of ten segments and of Linux's 64 kB.

    python benchmarks/packet_size.py [NETWORK ...]

The exit code is 1 if, where runs use large packets, a mean differs by more than 5% and by more than the range of the
seeds with small packets.
"""

import json
from dataclasses import replace
from functools import partial
from itertools import combinations
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory
from typing import NamedTuple
from unittest.mock import patch

import pandas as pd
from checkpoint import Checkpoint, make_parser

from testbed.engines.emulated.run_process import RunProcess
from testbed.network.gso import DEFAULT_SEGMENTS, LINUX_SEGMENTS, suits_large_packets
from testbed.network.planner import plan_changing_network
from testbed.runner.loading import read_experiment
from testbed.spec.run import RunSpec
from testbed.tools.measure.temporary_run import run_in_temp_dir

TOLERANCE = 0.05
ALGORITHMS = ("nbsync", "netmax", "fedavg", "adpsgd", "ssgd")


class Case(NamedTuple):
    """Three sites in a triangle. Two workers share a link to the server."""

    payload: str
    bandwidth: str
    lan: str
    rtts: tuple[int, int, int]
    """Milliseconds of each link."""
    duration: str


CASES = {
    "long-paths": Case("45 MB", "1 Gbit/s", "10 Gbit/s", (70, 140, 200), "25 s"),
    "short-paths": Case("100 MB", "1 Gbit/s", "10 Gbit/s", (10, 20, 25), "15 s"),
    "full-queues": Case("200 MB", "2 Gbit/s", "10 Gbit/s", (36, 50, 60), "15 s"),
    "small-model": Case("10 MB", "10 Gbit/s", "25 Gbit/s", (10, 20, 25), "10 s"),
    "gigabyte": Case("1 GB", "10 Gbit/s", "25 Gbit/s", (10, 20, 25), "9 s"),
}


def build_runs(case: Case, num_seeds: int) -> list[RunSpec]:
    """Return the runs of all algorithms and seeds."""
    lan = {"bandwidth": case.lan, "delay": "50 us"}
    hosts = {"a": ["server", "w1"], "b": ["w2", "w3"], "c": ["w4"]}
    links = []
    for pair, rtt in zip(combinations(hosts, 2), case.rtts, strict=True):
        links.append({"between": pair, "bandwidth": case.bandwidth, "rtt": f"{rtt} ms"})
    sites = {site: {"hosts": names, "lan": lan} for site, names in hosts.items()}
    experiment = {
        "network": {"sites": sites, "links": links, "server": "server"},
        "workload": {"data": "digits", "model": "mlp", "batch_size": 32, "lr": 0.1, "payload": case.payload},
        "compute": {"step": "300 ms", "jitter": {"lognormal": 0.1}},
        "algorithms": ALGORITHMS,
        "fair": True,
        "seeds": list(range(1, num_seeds + 1)),
        "fidelity": {"flows": 0},
        "horizon": {"time": case.duration, "evaluate_every": case.duration, "target": "99%"},
    }
    with TemporaryDirectory() as directory:
        file = Path(directory, "packets.yaml")
        file.write_text(json.dumps(experiment))
        return list(read_experiment(file).runs)


def measure(run: RunSpec, segments: int) -> dict[str, float]:
    """Return a worker's steps per second, and the bytes between sites, which also reflect unfinished rounds."""
    plan = replace(plan_changing_network(run.network, run.tcp, ()), gso_max_segs=segments)
    with patch.object(RunProcess, "plan_network", return_value=plan), run_in_temp_dir(run) as run_dir:
        spans = pd.read_parquet(run_dir.table_path("spans"))
        links = pd.read_parquet(run_dir.table_path("links"))
    steps = spans[(spans["phase"] == "compute") & spans["node"].isin(run.network.workers)]
    ports = [port for link in run.network.links for port in link.ports]
    return {
        "rate": len(steps) / len(run.network.workers) / run.horizon.time,
        "traffic": float(links.groupby("port", observed=True)["bytes"].max()[ports].sum()),
    }


def main() -> None:
    """Print one row per network and algorithm."""
    parser = make_parser(__doc__, "packet-size")
    parser.add_argument("networks", nargs="*", default=list(CASES), metavar="NETWORK", help=", ".join(CASES))
    parser.add_argument("--algorithms", nargs="+", default=ALGORITHMS, choices=ALGORITHMS)
    parser.add_argument("--seeds", type=int, default=6)
    args = parser.parse_args()
    if unknown := set(args.networks) - set(CASES):
        parser.error(f"unknown network {min(unknown)}; choose from {', '.join(CASES)}")
    checkpoint = Checkpoint(args.output, args.budget)
    has_failed = False
    print(f"{'':20}{'steps/s':>8}{'range':>8}{'change':>8}{'traffic':>10}  large packets")
    for network in args.networks:
        runs = build_runs(CASES[network], args.seeds)
        is_used = suits_large_packets(runs[0].network, (), runs[0].tcp, runs[0].scaled_payload)
        for algorithm in args.algorithms:
            small, large = [], []
            for run in runs:
                if run.algorithm.name != algorithm:
                    continue
                for segments, results in ((DEFAULT_SEGMENTS, small), (LINUX_SEGMENTS, large)):
                    key = f"{network} {algorithm} {run.seed} {segments}"
                    results.append(checkpoint.get(key, partial(measure, run, segments)))
            rates = [result["rate"] for result in small]
            spread = (max(rates) - min(rates)) / mean(rates)
            changes = pd.DataFrame(large).mean() / pd.DataFrame(small).mean() - 1
            if is_used and abs(changes["rate"]) > max(TOLERANCE, spread):
                has_failed = True
            figures = f"{mean(rates):8.3f}{spread:8.1%}{changes['rate']:+8.1%}{changes['traffic']:+10.1%}"
            print(f"{network:12}{algorithm:8}{figures}  {'used' if is_used else 'not used'}", flush=True)
    raise SystemExit(int(has_failed))


if __name__ == "__main__":
    main()
