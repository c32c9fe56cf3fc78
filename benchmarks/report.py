"""Measure the run time and output size of `testbed report` for ten algorithms and five one-hour runs each.

    python benchmarks/report.py [--algorithms 10] [--seeds 5] [--step 10 1]
    python benchmarks/report.py --configurations 1000

The runs are synthetic: 16 workers exchange a model with a parameter server every `--step` seconds. Only report
generation is timed, including process startup. Generating the input runs takes most of the total time.
With --configurations, the input is instead a sweep over the bandwidth, with one short run per configuration.
"""

import argparse
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import numpy as np
import pandas as pd

from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.record.run_dir import RunDir
from testbed.record.tables import TABLES, get_schema
from testbed.runner.loading import read_experiment
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmConfig, Compute, RunSpec, Workload

HOUR = 3600.0
NUM_WORKERS = 16
MODEL_BYTES = 203_608
"""Model size in bytes."""
SWEEP = """
network: {preset: star, workers: 16, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.1}
compute: {step: 40 ms}
algorithms: [fedavg]
horizon: {time: 1 h, evaluate_every: 2 s, target: 80%}
engine: sim
"""


def generate_tables(algorithm: int, seed: int, step: float) -> dict[str, pd.DataFrame]:
    """Generate the tables of a synthetic run. Algorithms with a higher index converge more slowly."""
    rng = np.random.default_rng((algorithm, seed))
    times, num_rounds = np.arange(0, HOUR, 2.0), int(HOUR / step)
    score = 0.95 * (1 - np.exp(-times / (300 + 100 * algorithm + 20 * seed))) + rng.normal(0, 0.01, len(times))
    version, node = (
        np.tile(np.arange(num_rounds), NUM_WORKERS),
        np.repeat([f"w{n + 1}" for n in range(NUM_WORKERS)], num_rounds),
    )
    start = step * version
    arrival = start + step * (0.6 + 0.1 * rng.random(len(start)))
    model = {"version": version, "bytes": MODEL_BYTES}
    up = {"source": node, "target": "server", "tag": "trained", "sent": start + 0.4 * step, "arrived": arrival}
    down = {"source": "server", "target": node, "tag": "model", "sent": start + 0.7 * step, "arrived": start + step}
    compute_spans = {
        "node": node,
        "phase": "compute",
        "peer": "",
        "start": start,
        "end": start + 0.4 * step,
        "bytes": 0,
    }
    recv_spans = {**compute_spans, "phase": "recv", "peer": "server", "start": start + 0.4 * step, "end": start + step}
    ports = [f"{a}>{b}" for n in range(NUM_WORKERS) for a, b in ((f"site{n + 1}", "hub"), ("hub", f"site{n + 1}"))]
    seconds = np.repeat(np.arange(HOUR), len(ports))
    link = {"time": seconds, "port": np.tile(ports, int(HOUR)), "bytes": MODEL_BYTES, "packets": 140, "drops": 0}
    return {
        "metrics": pd.DataFrame(
            {"time": times, "node": "server", "version": np.arange(len(times)), "samples": 320 * np.arange(len(times)),
             "loss": 1.0, "accuracy": score.clip(0, 1)}
        ),
        "messages": pd.concat([pd.DataFrame(up | model), pd.DataFrame(down | model)]),
        "spans": pd.concat([pd.DataFrame(compute_spans), pd.DataFrame(recv_spans)]),
        "links": pd.DataFrame({**link, "queue": 0.0, "utilisation": rng.random(len(seconds))}),
    }  # fmt: skip


def write_run(results: Path, algorithm: int, seed: int, step: float) -> int:
    """Write a finished run under `results` and return its number of rows."""
    channel, label = Channel(10e6, 0.01), f"algorithm{algorithm}"
    run = RunSpec(
        "hour", AlgorithmConfig(label, label), seed, star([(channel, channel)] * NUM_WORKERS), Tcp(),
        Workload("fashion-mnist", "mlp", batch_size=32, lr=0.1), Compute(0.040), Horizon(HOUR, 2.0, 0.8),
    )  # fmt: skip
    return write_tables(results, run, generate_tables(algorithm, seed, step))


def write_tables(results: Path, run: RunSpec, tables: dict[str, pd.DataFrame]) -> int:
    """Store the tables as a finished run and return their number of rows."""
    run_dir = RunDir.for_run(results, run)
    run_dir.begin(run, {})
    for name in TABLES:
        columns = get_schema(name).names
        frame = tables.get(name, pd.DataFrame(columns=columns)).reindex(columns=columns)
        frame.to_parquet(run_dir.table_path(name), schema=get_schema(name), index=False)
    run_dir.finish()
    return sum(map(len, tables.values()))


def measure_sweep(num_configurations: int) -> None:
    """Time the report of a sweep."""
    bandwidths = ", ".join(f"{1000 + index} kbit/s" for index in range(num_configurations))
    tables = generate_tables(0, 1, HOUR / 2)
    del tables["links"]
    with tempfile.TemporaryDirectory() as temp_dir:
        file = Path(temp_dir) / "sweep.yaml"
        file.write_text(f"{SWEEP}matrix: {{network.links.bandwidth: [{bandwidths}]}}\n")
        for run in read_experiment(file).runs:
            write_tables(file.with_name("results"), run, tables)
        start = time.perf_counter()
        command = [sys.executable, "-m", "testbed", "report", file.name]
        subprocess.run(command, cwd=temp_dir, check=True, stdout=subprocess.DEVNULL)
        print(f"{num_configurations} configurations: {time.perf_counter() - start:.1f} s")


def main() -> None:
    """Time the report for each round duration."""
    parser = argparse.ArgumentParser(description="Measure report generation time and size for long runs.")
    parser.add_argument("--algorithms", type=int, default=10)
    parser.add_argument("--seeds", type=int, default=5)
    parser.add_argument("--step", type=float, nargs="+", default=[10.0, 1.0], help="round duration in seconds")
    parser.add_argument("--configurations", type=int, help="time a sweep of this size instead")
    args = parser.parse_args()
    if args.configurations:
        measure_sweep(args.configurations)
        return
    for step in args.step:
        with tempfile.TemporaryDirectory() as temp_dir:
            pairs = [(algorithm, seed) for algorithm in range(args.algorithms) for seed in range(1, args.seeds + 1)]
            num_rows = sum(write_run(Path(temp_dir), algorithm, seed, step) for algorithm, seed in pairs)
            start = time.perf_counter()
            command = [sys.executable, "-m", "testbed", "report", f"{temp_dir}/hour"]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
            seconds = time.perf_counter() - start
            size = (Path(temp_dir) / "hour" / "report.html").stat().st_size
        print(f"a round every {step:g} s: {num_rows:,} rows, {seconds:.1f} s, {size / 1e6:.1f} MB", flush=True)


if __name__ == "__main__":
    main()
