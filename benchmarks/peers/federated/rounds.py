"""Compare the CPU time of a further round of FedAvg with that in pfl and in a plain PyTorch loop.

    pip install --no-deps --ignore-requires-python pfl==0.6.0 "dp-accounting<0.6" prv-accountant    # optional
    python benchmarks/peers/federated/rounds.py [--models mlp cnn] [--rounds 100] [--repeats 3] [--checkouts . DIR]

Each program runs with one thread, once for 5 rounds and once for that many more. The difference in the CPU time of the
whole process tree includes the testbed's network, evaluations and report. The programs alternate, and the times are
medians of the repeats. With --together, they share one core, so that other load on the machine affects all equally.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from statistics import median

HERE = Path(__file__).resolve().parent
FIRST_ROUNDS = 5
TIMEOUT = 3600
SUPERVISOR = """
import subprocess, sys
from cpu_time import adopt_orphans, read_cpu_time
adopt_orphans()
subprocess.run(sys.argv[1:], stdout=sys.stderr, check=True)
print(read_cpu_time())
"""


def measure(program: str, model: str, rounds: int) -> float:
    """Return the CPU seconds of "plain", "with_pfl", or the testbed in a checkout."""
    paths = [str(HERE.parents[1]), *filter(None, [os.environ.get("PYTHONPATH")])]
    arguments = [str(HERE / f"{program}.py"), model, str(rounds)]
    if os.path.isabs(program):
        paths.insert(0, program)
        arguments = ["-m", "testbed", "run", str(HERE / "fedavg.yaml"), "--jobs", "1"]
        arguments += ["--set", f"workload.model=./task.py:{model}", "--set", f"horizon.rounds={rounds}"]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(paths), "OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"}
    with tempfile.TemporaryDirectory() as folder:
        result = subprocess.run(
            [sys.executable, "-c", SUPERVISOR, sys.executable, *arguments], cwd=folder, env=environment,
            capture_output=True, text=True, timeout=TIMEOUT, check=False,
        )  # fmt: skip
    if result.returncode:
        sys.exit(f"{program}: {result.stderr}")
    return float(result.stdout)


def main() -> None:
    """Print the time of a round in each program, and its ratio to that of the plain loop."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--models", nargs="+", choices=["mlp", "cnn", "normalised"], default=["mlp", "cnn"])
    parser.add_argument("--rounds", type=int, default=100)
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--checkouts", nargs="+", type=Path, default=[HERE.parents[2]])
    parser.add_argument("--together", action="store_true")
    options = parser.parse_args()
    if min(options.rounds, options.repeats) < 1:
        parser.error("--rounds and --repeats must be at least 1")
    checkouts = [str(checkout.resolve()) for checkout in options.checkouts]
    programs = ["plain", *(["with_pfl"] if find_spec("pfl") else []), *checkouts]
    if "with_pfl" not in programs:
        print("pfl is not installed, so it is left out.")
    if options.together:
        os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})

    for model in options.models:
        for checkout in checkouts:
            measure(checkout, model, 1)  # fills the caches of the data and the model
        times: dict[str, list[float]] = {program: [] for program in programs}
        with ThreadPoolExecutor(len(programs) if options.together else 1) as pool:
            for _ in range(options.repeats):
                short, long = (
                    list(pool.map(partial(measure, model=model, rounds=FIRST_ROUNDS + further), programs))
                    for further in (0, options.rounds)
                )
                for program, first, whole in zip(programs, short, long, strict=True):
                    times[program].append((whole - first) / options.rounds)
        for program, seconds in times.items():
            ratios = [own / plain for own, plain in zip(seconds, times["plain"], strict=True)]
            spread = f"{min(ratios):.2f} to {max(ratios):.2f}"
            print(f"{model:10} {1e3 * median(seconds):5.0f} ms  {median(ratios):.2f} ({spread})  {program}", flush=True)


if __name__ == "__main__":
    main()
