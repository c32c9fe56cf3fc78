"""Compare the CPU time of `testbed run` in this checkout with that in another, such as an earlier version.

    python benchmarks/cpu_time.py CHECKOUT EXPERIMENT [--repeats 1] [-- extra arguments for `testbed run`]

EXPERIMENT is a file, or the name of a built-in experiment, of which each checkout then runs its own version. CPU time
is the user and system time of the whole process tree, including guests and the report. The checkouts alternate, because
other load on the machine also increases it. The last line says whether their recorded tables are identical.

After each run, it also measures the same command again, `testbed report` and `testbed.load`.
"""

import argparse
import compileall
import ctypes
import os
import resource
import subprocess
import sys
import tempfile
from contextlib import suppress
from functools import partial
from pathlib import Path
from statistics import median

THIS_CHECKOUT = Path(__file__).resolve().parents[1]
PR_SET_CHILD_SUBREAPER = 36
TIMEOUT = 3600


def adopt_orphans() -> None:
    """Become the parent of processes that outlive their command, so that their CPU time is counted."""
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def read_cpu_time() -> float:
    """Wait for all descendants to exit, and return their total CPU seconds."""
    with suppress(ChildProcessError):
        while True:
            os.wait()
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure_python(checkout: Path, folder: str, *arguments: str) -> float:
    """Run Python in a folder with the code of a checkout, and return the CPU seconds."""
    environment = os.environ | {"PYTHONPATH": str(checkout)}
    command = [sys.executable, *arguments]
    start = read_cpu_time()
    result = subprocess.run(
        command, cwd=folder, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False
    )
    if result.returncode:
        sys.exit(f"{checkout}: {result.stdout}{result.stderr}")
    return read_cpu_time() - start


def measure_run(checkout: Path, arguments: list[str]) -> tuple[dict[str, float], dict[Path, bytes]]:
    """Run an experiment and then read it. Return the CPU seconds of each command, and the contents of the tables."""
    with tempfile.TemporaryDirectory() as folder:
        measure = partial(measure_python, checkout, folder)
        seconds = {name: measure("-m", "testbed", "run", *arguments) for name in ("run", "repeated run")}
        results = str(next(Path(folder).rglob("report.html")).parent)
        seconds["report"] = measure("-m", "testbed", "report", results)
        seconds["load"] = measure("-c", "import sys, testbed; testbed.load(sys.argv[1])", results)
        tables = {file.relative_to(folder): file.read_bytes() for file in Path(folder).rglob("*.parquet")}
        return seconds, tables


def main() -> None:
    """Print the CPU time of each run, and the ratio of the medians."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("experiment")
    parser.add_argument("extra", nargs="*")
    parser.add_argument("--repeats", type=int, default=1)
    options = parser.parse_intermixed_args()
    if not (options.checkout / "testbed").is_dir():
        parser.error(f"{options.checkout} has no directory testbed; pass the root of a checkout")
    if options.repeats < 1:
        parser.error("--repeats must be at least 1")
    experiment = os.path.abspath(options.experiment) if os.path.isfile(options.experiment) else options.experiment
    checkouts = {"other": options.checkout.resolve(), "this": THIS_CHECKOUT}
    for checkout in checkouts.values():
        compileall.compile_dir(checkout / "testbed", quiet=2)
    adopt_orphans()
    times: dict[str, list[dict[str, float]]] = {name: [] for name in checkouts}
    tables = {}
    for _ in range(options.repeats):
        for name, checkout in checkouts.items():
            seconds, tables[name] = measure_run(checkout, [experiment, *options.extra])
            times[name].append(seconds)
            print(f"{name:5} {seconds['run']:7.1f} s of CPU   {checkout}", flush=True)
    for command in times["this"][0]:
        this, other = (median(seconds[command] for seconds in times[name]) for name in ("this", "other"))
        print(f"{command:12} {this:7.1f} s against {other:7.1f} s: {this / other:.2f}")
    outcome = "identical" if tables["this"] == tables["other"] else "different"
    print(f"The results are {outcome}.")


if __name__ == "__main__":
    main()
