"""Run a command and print the peak proportional set size (PSS) of its process tree, sampled twice a second.

python benchmarks/peak_memory.py testbed run experiments/custom/lora.yaml
"""

import subprocess
import sys
from contextlib import suppress
from pathlib import Path


def measure_tree(pid: int) -> int:
    """Return the total PSS of a process and its descendants, in bytes."""
    total = 0
    with suppress(OSError, IndexError):  # the process has exited
        total += 1024 * int(Path(f"/proc/{pid}/smaps_rollup").read_text().split("\nPss:")[1].split()[0])
    return total + measure_descendants(pid)


def measure_descendants(pid: int) -> int:
    """Return the total PSS of a process's descendants, in bytes."""
    total = 0
    with suppress(OSError):
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            total += sum(measure_tree(int(child)) for child in children.read_text().split())
    return total


def main() -> None:
    process, peak = subprocess.Popen(sys.argv[1:]), 0
    while process.poll() is None:
        peak = max(peak, measure_tree(process.pid))
        with suppress(subprocess.TimeoutExpired):
            process.wait(0.5)
    print(f"peak memory: {peak / 1e6:,.0f} MB")
    sys.exit(process.returncode)


if __name__ == "__main__":
    main()
