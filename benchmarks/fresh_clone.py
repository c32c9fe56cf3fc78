"""Time the README's commands in a fresh clone of each commit, with an empty cache.

    python benchmarks/fresh_clone.py COMMIT [COMMIT ...] [--folder DIRECTORY]

The first three steps are those of `make run-experiment`. System packages stay installed, so their time is not included.
Each commit takes 20 to 35 minutes on two cores. Use an idle machine, because other load also increases CPU time.
The clones and their logs are kept only with --folder.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from cpu_time import THIS_CHECKOUT, TIMEOUT, adopt_orphans, read_cpu_time

STEPS = {
    "set-up": ["testbed/setup/build.sh", "experiments/default.yaml"],
    "run": [".venv/bin/testbed", "run", "experiments/default.yaml"],
    "deferred set-up": ["env", "TESTBED_EXTRAS=", "testbed/setup/environment.sh"],
    "repeated run": [".venv/bin/testbed", "run", "experiments/default.yaml"],
    "report": [".venv/bin/testbed", "report", "results/default"],
    "load": [".venv/bin/python", "-c", "import testbed; testbed.load('results/default')"],
    "make test": ["make", "test"],
}


def measure_commit(commit: str, folder: Path) -> dict[str, float]:
    """Clone a commit into a folder, and return the CPU seconds of each step."""
    clone = folder / "clone"
    subprocess.run(["git", "clone", "--quiet", THIS_CHECKOUT, clone], timeout=TIMEOUT, check=True)
    subprocess.run(["git", "-C", clone, "checkout", "--quiet", commit], timeout=TIMEOUT, check=True)
    environment = os.environ | {"XDG_CACHE_HOME": str(folder / "cache")}
    for name in ("PYTHONDONTWRITEBYTECODE", "PYTHONPATH", "TESTBED_KERNEL"):
        environment.pop(name, None)
    seconds = {}
    for step, command in STEPS.items():
        log = folder / f"{step}.log"
        cpu_start = read_cpu_time()
        start = time.monotonic()
        with log.open("w") as output:
            status = subprocess.call(command, cwd=clone, env=environment, stdout=output, stderr=output, timeout=TIMEOUT)
        elapsed = time.monotonic() - start
        seconds[step] = read_cpu_time() - cpu_start
        print(f"{commit:12} {step:16} {seconds[step]:7.1f} s of CPU, {elapsed:6.1f} s elapsed", flush=True)
        if status:
            sys.exit(f"{log.read_text()}\n{commit}: {step} failed")
    return seconds


def main() -> None:
    """Print the time of each step, and the ratio of its CPU time to that of the first commit."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("commits", nargs="+", metavar="COMMIT")
    parser.add_argument("--folder", type=Path)
    options = parser.parse_args()
    for commit in options.commits:
        verify = ["git", "rev-parse", "--quiet", "--verify", commit + "^{commit}"]
        if subprocess.call(verify, cwd=THIS_CHECKOUT, stdout=subprocess.DEVNULL, timeout=TIMEOUT):
            parser.error(f"{commit} is not a commit of this repository; choose one from git log")
        if options.folder and (options.folder / commit).exists():
            parser.error(f"{options.folder / commit} already exists; choose another --folder")
    adopt_orphans()
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(options.folder or temporary).resolve()
        times = {commit: measure_commit(commit, folder / commit) for commit in options.commits}
    baseline, *others = times
    for commit in others:
        for step, seconds in times[commit].items():
            print(f"{commit:12} {step:16} {seconds / times[baseline][step]:7.2f} of {baseline}")


if __name__ == "__main__":
    main()
