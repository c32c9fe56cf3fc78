"""Short runs on a cluster: whether they give the local tables, and what each costs a worker.

    python benchmarks/slurm.py tables [--runs 500]     four tasks on two nodes of a private Slurm; needs root
    python benchmarks/slurm.py cost [--runs 20] [--checkout DIRECTORY] [--engine virtual] [--model cnn]

`cost` gives the CPU time of one Dask worker and all its descendants, for one run and for each further run.
"""

import argparse
import ctypes
import os
import resource
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
PR_SET_CHILD_SUBREAPER = 36
TIMEOUT = 3600
RUN = [sys.executable, "-m", "tests.support.without_report", "run", "x.yaml"]


def write_experiment(directory: Path, options: argparse.Namespace, num_runs: int) -> None:
    """Write an experiment whose runs train two workers for five seconds."""
    (directory / "x.yaml").write_text(
        "network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 40 ms}}\n"
        f"workload: {{data: digits, model: {options.model}, batch_size: 32, lr: 0.1}}\n"
        "compute: {step: 40 ms}\n"
        "algorithms: [fedavg]\n"
        "horizon: {time: 5 s, evaluate_every: 0.5 s, target: 70%}\n"
        f"seeds: 1..{num_runs}\n"
        f"engine: {options.engine}\n"
    )


def compare_tables(directory: Path, options: argparse.Namespace) -> bool:
    """Run the experiment under Slurm and locally, and return whether all tables are equal."""
    sys.path.insert(0, str(ROOT))
    from tests.support.private_slurm import find_missing_requirement, read_tables, start_slurm

    if reason := find_missing_requirement():
        sys.exit(f"this benchmark {reason}")
    num_runs = options.runs or 500
    with start_slurm(directory / "home") as login:
        write_experiment(login.cwd, options, num_runs)
        login.run(f"sbatch --wait --ntasks 4 --wrap '{' '.join(RUN)} --cluster slurm'", timeout=TIMEOUT)
    write_experiment(directory, options, num_runs)
    subprocess.run(RUN, cwd=directory, check=True, stdout=subprocess.DEVNULL, timeout=TIMEOUT)
    local = read_tables(directory / "results")
    remote = read_tables(login.cwd / "results")
    print(f"{num_runs} runs: {len(local.items() & remote.items())} of {len(local)} tables are equal byte for byte")
    return local == remote


def read_children_time() -> float:
    """Return the CPU seconds of all descendants that have been waited for."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure_worker(parent: Path, options: argparse.Namespace, num_runs: int) -> float:
    """Return the CPU seconds that a new worker needs for one command."""
    from distributed import LocalCluster

    directory = Path(tempfile.mkdtemp(dir=parent))
    write_experiment(directory, options, num_runs)
    with LocalCluster(n_workers=0, host="127.0.0.1", dashboard_address="127.0.0.1:0") as cluster:
        command = [sys.executable, "-m", "dask", "worker", cluster.scheduler_address, "--host", "127.0.0.1"]
        command += ["--nthreads", "1", "--no-nanny", "--no-dashboard", "--dashboard-address", "127.0.0.1:0"]
        worker = subprocess.Popen(command, cwd=directory, stderr=subprocess.DEVNULL)
        client = [*RUN, "--cluster", cluster.scheduler_address]
        subprocess.run(client, cwd=directory, check=True, capture_output=True, timeout=TIMEOUT)
        start = read_children_time()  # includes the client, but nothing of the worker yet
    worker.wait(TIMEOUT)
    time.sleep(2)  # for the fork server, which ends after its parent
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    return read_children_time() - start


def main() -> None:
    """Run the chosen benchmark."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("benchmark", choices=["tables", "cost"])
    parser.add_argument("--runs", type=int)
    parser.add_argument("--checkout", type=Path, default=ROOT)
    parser.add_argument("--engine", default="sim")
    parser.add_argument("--model", default="softmax")
    options = parser.parse_args()
    os.environ["PYTHONPATH"] = str(options.checkout.resolve())
    with tempfile.TemporaryDirectory() as directory:
        if options.benchmark == "tables":
            sys.exit(not compare_tables(Path(directory), options))
        ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1)  # so that the time of orphans counts too
        num_runs = options.runs or 20
        measure_worker(Path(directory), options, 1)  # fills the caches
        one = measure_worker(Path(directory), options, 1)
        many = measure_worker(Path(directory), options, num_runs)
        further = (many - one) / (num_runs - 1)
        print(f"CPU seconds: {one:.1f} for one run, {many:.1f} for {num_runs}, and {further:.2f} for each further run")


if __name__ == "__main__":
    main()
