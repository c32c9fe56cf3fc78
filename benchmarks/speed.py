"""Break down the wall-clock time of an emulated experiment and report its speed relative to real time.

    python benchmarks/speed.py [EXPERIMENT] [-- extra arguments for `testbed run`]

Runs the experiment in a temporary directory and reads the timestamps in each run's profile.json. "first step" is
measured from the start of the run. Timings are noisy, so compare only ratios or results from one invocation.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from itertools import pairwise
from pathlib import Path

from testbed.spec.spec_yaml import read_spec_yaml

PHASES = {
    "booted": "boot",
    "built": "network",
    "probed": "probe",
    "ready": "workers",
    "training": "start",
    "done": "traffic",
    "evaluated": "shutdown, evaluation",
}


def main() -> None:
    """Run the experiment and print one row per run."""
    args = sys.argv[1:]
    extra = args[args.index("--") + 1 :] if "--" in args else []
    positional = args[: args.index("--")] if "--" in args else args
    experiment = positional[0] if positional else "experiments/quickstart.yaml"
    with tempfile.TemporaryDirectory() as temp_dir:
        command = [sys.executable, "-m", "testbed", "run", experiment, "--results", temp_dir, *extra]
        start = time.monotonic()
        if status := subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode:
            sys.exit(status)
        elapsed = time.monotonic() - start
        headings = "  ".join(f"{name:>8}" for name in PHASES.values())
        print(f"{'run':18} {'first step':>10}  {headings}  wait  speed")
        virtual_time = 0.0
        for path in sorted(Path(temp_dir).glob("*/*/seed=*/profile.json")):
            run = read_spec_yaml((path.parent / "spec.yaml").read_text())
            stamps = json.loads(path.read_text())
            ends = [0.0, *(stamp["host"] for stamp in stamps)]
            phases = dict(zip((stamp["state"] for stamp in stamps), (b - a for a, b in pairwise(ends)), strict=True))
            pause_times = {stamp["state"]: stamp["held"] for stamp in stamps}
            wait_time = pause_times["done"] - pause_times["training"]
            first_step = next(stamp["host"] for stamp in stamps if stamp["state"] == "training")
            name = f"{run.algorithm.label} seed {run.seed}"
            cells = "  ".join(f"{phases[state]:{max(8, len(title))}.2f}" for state, title in PHASES.items())
            speed = run.horizon.time / phases["done"]
            print(f"{name:18} {first_step:9.2f}s  {cells}  {wait_time:4.2f}  {speed:4.1f}x")
            virtual_time += run.horizon.time
        print(f"{virtual_time:.0f} s of virtual time in {elapsed:.1f} s of total wall-clock time")


if __name__ == "__main__":
    main()
