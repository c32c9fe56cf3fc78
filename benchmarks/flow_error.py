"""Compare the step times of random plans in the simulator's flow model and in its packet model.

    python benchmarks/flow_error.py [--cases 120] [--first 100]

The exit code is 1 if the median error exceeds 6%. After a change to either model, take seeds that did not inform it.
"""

import argparse
from itertools import combinations
from pathlib import Path
from random import Random
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any

from sim_error import print_summary, time_step

MAX_MEDIAN_ERROR = 0.06
ALGORITHMS = ("ssgd", "allreduce", {"fedavg": {"local_steps": 5}}, {"diloco": {"local_steps": 5}})
LAN = {"bandwidth": "10 Gbit/s", "delay": "50 us"}


def draw_log_uniform(rng: Random, low: float, high: float) -> int:
    """Draw an integer whose logarithm is uniformly distributed."""
    ratio: float = (high / low) ** rng.random()
    return round(low * ratio)


def draw_network(rng: Random) -> dict[str, Any]:
    """Draw two to four sites with one to three workers each, and a link between every pair."""
    has_lans = rng.random() < 0.5
    sites: dict[str, Any] = {}
    for name in "abcd"[: rng.randint(2, 4)]:
        sites[name] = {"hosts": [f"{name}{number}" for number in range(rng.randint(1, 3))]}
        if has_lans:
            sites[name]["lan"] = LAN
    sites["a"]["hosts"].insert(0, "server")

    links = []
    for pair in combinations(sites, 2):
        bandwidth = draw_log_uniform(rng, 50, 2000)
        rtt = draw_log_uniform(rng, 10, 200)
        links.append({"between": list(pair), "bandwidth": f"{bandwidth} Mbit/s", "rtt": f"{rtt} ms"})
    return {"sites": sites, "links": links, "server": "server", "tcp": {"slow_start_after_idle": rng.random() < 0.5}}


def draw_plan(seed: int) -> dict[str, Any]:
    """Return the contents of a plan's file, with one algorithm and a model of 2 to 50 MB."""
    rng = Random(seed)
    return {
        "network": draw_network(rng),
        "workload": {"parameters": draw_log_uniform(rng, 0.5e6, 12.5e6), "precision": "fp32"},
        "compute": {"step": f"{draw_log_uniform(rng, 50, 500)} ms"},
        "algorithms": [ALGORITHMS[seed % len(ALGORITHMS)]],
    }


def compare_models(seed: int) -> float:
    """Print both models' step times for a plan, and return the flow model's error."""
    plan = draw_plan(seed)
    with TemporaryDirectory() as scratch:
        flows = time_step(plan | {"sim": {"model": "flow"}}, "sim", Path(scratch))
        packets = time_step(plan | {"sim": {"model": "packet"}}, "sim", Path(scratch))
    error = flows / packets - 1
    print(f"plan {seed}: flow {flows:.3f} s, packet {packets:.3f} s, {error:+.1%}", flush=True)
    return error


def main() -> None:
    """Print the error of each plan, and a summary."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cases", type=int, default=120)
    parser.add_argument("--first", type=int, default=100, help="seed of the first plan")
    args = parser.parse_args()
    errors = [compare_models(seed) for seed in range(args.first, args.first + args.cases)]
    print_summary("flow model", errors)
    raise SystemExit(int(median(map(abs, errors)) > MAX_MEDIAN_ERROR))


if __name__ == "__main__":
    main()
