"""Compare CPU time and simulated round time with SimGrid and ns-3 on identical traffic.

    sudo apt install g++ libsimgrid-dev libns3-dev
    python benchmarks/peers/compare.py [--workers 10 100 1000]

SimGrid is compared with the sim engine on 100 FedAvg rounds over a homogeneous star, without gradient computation.
ns-3 is compared with the virtual engine on 120 s of the quickstart's FedAvg traffic, and on one round with the
full-size ResNet-18 payload. Times cover the whole process, except for the virtual engine, where only the guest's
training phase is timed, as the rest is start-up and gradient computation. `--workers` without a count skips SimGrid.
Absolute times depend on the machine, so compare only ratios or results from one invocation.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

import yaml

from testbed.record import load

sys.path.insert(0, str(Path(__file__).parents[1]))
from guest_cpu import measure_run

SOURCE_DIR = Path(__file__).parent
QUICKSTART, NUM_WORKERS = SOURCE_DIR.parents[1] / "experiments" / "quickstart.yaml", 8
NS3_LIBRARIES = [f"-lns3-{part}" for part in ("internet", "traffic-control", "point-to-point", "network", "core")]


@dataclass(frozen=True)
class ProcessResult:
    """Output and CPU time of a finished process."""

    output: str
    seconds: float
    """User plus system CPU time."""


def run(command: list[str]) -> ProcessResult:
    """Run a command, and exit with its status if it fails."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        output = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        sys.exit(process.returncode)
    return ProcessResult(output, usage.ru_utime + usage.ru_stime)


def compile_program(source: str, work_dir: Path, *libraries: str) -> str:
    """Compile a C++ benchmark into `work_dir` and return the path of the executable."""
    program = work_dir / Path(source).stem
    run(["g++", "-O2", "-std=c++17", str(SOURCE_DIR / source), "-o", str(program), *libraries])
    return str(program)


def compare_simgrid(program: str, num_workers: int) -> None:
    """Benchmark the sim engine against SimGrid and print the result."""
    peer = run([program, str(num_workers)])
    scale = [
        str(SOURCE_DIR.parent / "scale.py"),
        "--algorithm",
        "fedavg",
        "--no-gradients",
        "--workers",
        str(num_workers),
    ]
    result = run([sys.executable, *scale])
    peer_round, our_round = float(peer.output.split()[4]), float(result.output.split()[-1].rstrip("s"))
    print_row("SimGrid", f"{num_workers:,} workers", peer.seconds, result.seconds, peer_round, our_round)


def compare_ns3(program: str, work_dir: Path, full_size: bool) -> None:
    """Benchmark the virtual engine against ns-3 and print the result."""
    experiment = yaml.safe_load(QUICKSTART.read_text()) | {"algorithms": ["fedavg"], "seeds": [1], "fair": False}
    if full_size:
        experiment["workload"]["payload"] = "resnet18"
        experiment["horizon"] |= {"rounds": 1, "time": "300 s"}
    cost = measure_run(experiment, work_dir)
    messages = load(cost.results).messages
    uploads = messages[messages["target"] == "server"]
    peer = run([program, *(["--rounds=1", "--seconds=300", f"--bytes={uploads['bytes'].max()}"] if full_size else [])])
    ends = [float(line) for line in peer.output.splitlines() if not line.startswith("#")]
    rounds = uploads.groupby("version")["arrived"].agg(["max", "size"])
    complete_rounds = rounds[rounds["size"] == NUM_WORKERS]
    our_round = complete_rounds["max"].max() / len(complete_rounds)
    scenario = "full size" if full_size else "quickstart"
    print_row("ns-3", scenario, peer.seconds, cost.cpu, ends[-1] / len(ends), our_round)


def print_row(peer: str, scenario: str, peer_cpu: float, our_cpu: float, peer_round: float, our_round: float) -> None:
    """Print one row of the comparison table."""
    ratio, rounds = f"{peer_cpu / our_cpu:.2f}x", f"{peer_round:.4f} s, {our_round:.4f} s"
    print(f"{peer:8} {scenario:14} {peer_cpu:7.2f} s {our_cpu:7.2f} s {ratio:>8}   {rounds}", flush=True)


def main() -> None:
    """Compile and run the benchmarks."""
    parser = argparse.ArgumentParser(description="Benchmark the testbed against SimGrid and ns-3.")
    parser.add_argument("--workers", type=int, nargs="*", default=[10, 100, 1000], metavar="N", help="worker counts")
    args = parser.parse_args()
    print(f"{'baseline':8} {'scenario':14} {'base CPU':>9} {'our CPU':>9} {'speedup':>8}   round time (base, ours)")
    with tempfile.TemporaryDirectory() as name:
        work_dir = Path(name)
        star = compile_program("star_simgrid.cc", work_dir, "-lsimgrid") if args.workers else ""
        for num_workers in args.workers:
            compare_simgrid(star, num_workers)
        fedavg = compile_program("fedavg_ns3.cc", work_dir, *NS3_LIBRARIES)
        for full_size in (False, True):
            compare_ns3(fedavg, work_dir, full_size)


if __name__ == "__main__":
    main()
