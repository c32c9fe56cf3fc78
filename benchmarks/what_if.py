"""Check the recommendations of `testbed what-if` on the virtual engine.

    python benchmarks/what_if.py [--first-seed 11] [--engine sim] [--jobs 1] [--results DIR] [NAME ...]

The command predicts the speedup of the best change. The experiment is then emulated on the same seeds, with and
without the recommended `relax` key. The exit code is 1 unless each speedup is within 15% or the predicted interval.

With `--engine sim`, the experiments `slow-link`, `connection-limit`, `slow-hosts` and `remote-server` take 2.5 CPU
minutes on a 2 GHz Xeon. On three seeds, they give:

    algorithm  change                                    simulated           emulated
    SSGD       double one link's bandwidth               1.97x [1.95, 1.98]  1.94x
    ASGD       use 8 TCP streams                         1.77x [1.63, 2.23]  1.71x
    AllReduce  double the hosts' processing speed        1.69x [1.67, 1.74]  1.71x
    FedAvg     move the server from Sydney to Frankfurt  4.92x [4.35, 6.92]  4.20x

TCP's slow start dominates the last row. Without `--engine sim`, `what-if` confirms such a change on `virtual`.
"""

import argparse
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import yaml

import testbed as tb
from testbed.analysis.comparison import Comparison
from testbed.record.results import load
from testbed.runner.events import Listener
from testbed.runner.experiment import ExecutionOptions, run_experiment
from testbed.scripting.experiment import parse_experiment

TOLERANCE = 0.15
NUM_SEEDS = 3
EXPERIMENTS = yaml.safe_load("""
offices:
  network:
    sites: {hamburg: {hosts: [server, w1, w2]}, austin: {hosts: [w3, w4]}, pune: {hosts: [w5, w6]}}
    links:
      - {between: [hamburg, austin], bandwidth: 100 Mbit/s, rtt: 130 ms}
      - {between: [hamburg, pune], bandwidth: 50 Mbit/s, rtt: 140 ms, loss: 0.2%}
      - {between: [austin, pune], bandwidth: 30 Mbit/s, rtt: 250 ms, loss: 0.2%}
    server: server
  workload: {data: digits, model: mlp, batch_size: 32, lr: 0.3, partition: {dirichlet: 0.3}, payload: 4 MB}
  compute: {step: 150 ms, slowdown: {w5: 1.5, w6: 1.5}}
  algorithms: [fedavg]
  horizon: {time: 15 min, evaluate_every: 2 s, target: 93%, until_target: true}
slow-link:
  network:
    sites: {paris: {hosts: [server, w1, w2]}, oslo: {hosts: [w3]}, lima: {hosts: [w4]}}
    links:
      - {between: [paris, oslo], bandwidth: 20 Mbit/s, rtt: 20 ms}
      - {between: [paris, lima], bandwidth: 2 Mbit/s, rtt: 60 ms}
    server: server
    events: [{at: 5 s, between: [paris, lima], bandwidth: 1 Mbit/s}]
  compute: {step: 50 ms}
  algorithms: [ssgd]
remote-server:
  network: {use: aws13, bandwidth: 50 Mbit/s, workers: {ireland: 2, frankfurt: 2}, server: sydney}
  compute: {step: 50 ms, slowdown: [1, 1, 1, 2], jitter: {lognormal: 0.1}}
  algorithms: [{fedavg: {local_steps: 3}}]
connection-limit:
  network: {preset: mesh, workers: 4, link: {bandwidth: 100 Mbit/s, rtt: 20 ms}, connection_bandwidth: 1 Mbit/s}
  compute: {step: 100 ms, jitter: {lognormal: 0.1}}
  algorithms: [asgd]
slow-hosts:
  network: {preset: ring, workers: 3, link: {bandwidth: 50 Mbit/s, rtt: 10 ms}, processing: {throughput: 4 Mbit/s}}
  compute: {step: 50 ms}
  algorithms: [allreduce]
""")
COMMON = {
    "workload": {"data": "digits", "model": "softmax", "batch_size": 32, "lr": 0.1, "payload": "100 kB"},
    "horizon": {"time": "300 s", "evaluate_every": "0.1 s", "target": "90%", "until_target": True},
    "engine": "virtual",
}


def emulate(experiment: dict[str, Any], results: Path, jobs: int | None) -> float:
    """Return the median time to target of an experiment's only algorithm."""
    if run_experiment(
        parse_experiment(experiment), results, ExecutionOptions(jobs, report=False), Listener()
    ).num_failed:
        sys.exit(f"runs of {experiment['name']} failed")
    (summary,) = Comparison(load(results / experiment["name"])).ranking.values()
    return summary.time.value


def check(name: str, seeds: list[int], engine: str | None, results: Path, jobs: int | None) -> bool:
    """Print the predicted and the emulated speedup, and return whether they agree."""
    experiment = {"name": name, "seeds": seeds, **COMMON, **EXPERIMENTS[name]}
    prediction = tb.what_if(experiment, engine=engine, results=results, jobs=jobs, progress=False)
    (relax,) = prediction.best.values()
    best = prediction.table.query("group != 'diagnosis'").iloc[0]
    before = emulate(experiment, results, jobs)
    after = emulate({**experiment, "name": f"{name}-relaxed", "relax": relax}, results, jobs)
    speedup = before / after
    error = best.speedup / speedup - 1
    predicted = f"{best.speedup:.2f}x [{best.low:.2f}, {best.high:.2f}]"
    print(f"| {best.algorithm} | {best.change} | {predicted} | {speedup:.2f}x | {error:+.1%} |", flush=True)
    return bool(abs(error) <= TOLERANCE or best.low <= speedup <= best.high)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help=", ".join(EXPERIMENTS))
    parser.add_argument("--first-seed", type=int, default=11)
    parser.add_argument("--engine", help="engine of the prediction; by default, what-if chooses")
    parser.add_argument("--jobs", type=int)
    parser.add_argument("--results", type=Path, help="directory in which to keep the runs")
    args = parser.parse_args()
    if unknown := set(args.names) - EXPERIMENTS.keys():
        parser.error(f"unknown experiment: {', '.join(sorted(unknown))}")
    seeds = list(range(args.first_seed, args.first_seed + NUM_SEEDS))
    print("| Algorithm | Recommendation | Predicted | Emulated | Error |\n| --- | --- | --- | --- | --- |")
    with TemporaryDirectory() as scratch:
        agree = [
            check(name, seeds, args.engine, args.results or Path(scratch), args.jobs)
            for name in args.names or EXPERIMENTS
        ]
    sys.exit(0 if all(agree) else 1)


if __name__ == "__main__":
    main()
