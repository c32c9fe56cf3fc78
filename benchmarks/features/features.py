"""Time every command, Python entry point and dashboard page, on a small input and on one ten times as large.

    python benchmarks/features/features.py [--only TEXT ...] [--skip TEXT ...] [--checkout DIR] [--keep DIR]

Each cell has the CPU time and the peak memory of the whole process tree, and then those of a plain script for the same
job (`plain.py`). The last columns give the ratio to that script on the largest input, and the growth of the CPU time.
`--only` and `--skip` select cases by a text in their names. `--checkout` times other code, such as an earlier version.
The exit code is 1 if a case fails.
"""

import argparse
import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

sys.path.insert(1, str(Path(__file__).resolve().parents[1]))
from cases import CASES, NOT_TIMED, Case
from cpu_time import THIS_CHECKOUT, adopt_orphans, read_cpu_time
from inputs import write_inputs
from peak_memory import measure_descendants

HERE = Path(__file__).resolve().parent
TIMEOUT = 1800
Cost = tuple[float, float]
"""CPU seconds and peak bytes."""


@dataclass
class Bench:
    """A directory with the inputs of one scale."""

    folder: Path
    checkout: Path
    finished: set[str] = field(default_factory=set)
    references: dict[str, Cost] = field(default_factory=dict)

    def measure(self, case: Case) -> dict[str, tuple[Cost, Cost]]:
        """Return the cost of a case and that of its reference, by the name of each row."""
        self._prepare(case)
        cost, output = self._execute(case.arguments, case.stdin)
        self.finished.add(case.name)
        if not case.reference:
            rows = map(json.loads, output.splitlines())
            return {f"{case.name}: {name}": (own, plain) for name, own, plain in rows}
        if case.reference not in self.references:
            self.references[case.reference], _ = self._execute(("-m", "plain", *shlex.split(case.reference)))
        return {case.name: (cost, self.references[case.reference])}

    def _prepare(self, case: Case) -> None:
        if case.needs and case.needs not in self.finished:
            needed = next(other for other in CASES if other.name == case.needs)
            self._prepare(needed)
            self._execute(needed.arguments)
            self.finished.add(needed.name)

    def _execute(self, arguments: tuple[str, ...], stdin: str = "") -> tuple[Cost, str]:
        """Run Python, and return its cost and its output."""
        environment = os.environ | {"PYTHONPATH": f"{self.checkout}{os.pathsep}{HERE}"}
        start = read_cpu_time()
        deadline = time.monotonic() + TIMEOUT
        peak = 0
        with subprocess.Popen(
            [sys.executable, *arguments], cwd=self.folder, env=environment, text=True, stdin=subprocess.PIPE,
            stdout=subprocess.PIPE, stderr=subprocess.PIPE,
        ) as process:  # fmt: skip
            unsent: str | None = stdin
            interval = 0.01  # grows, as reading the memory of large processes is slow
            while process.returncode is None:
                peak = max(peak, measure_descendants(os.getpid()))
                if time.monotonic() > deadline:
                    process.kill()
                with suppress(subprocess.TimeoutExpired):
                    output, errors = process.communicate(unsent, timeout=interval)
                interval = min(1.3 * interval, 0.25)
                unsent = None
        if process.returncode:
            raise subprocess.CalledProcessError(process.returncode, arguments, output, errors)
        return (read_cpu_time() - start, peak), output


def format_row(name: str, cells: list[tuple[Cost, Cost]], num_scales: int) -> str:
    """Return a row of a Markdown table."""
    texts = [", ".join(f"{seconds:.2f} s {size / 1e6:.0f} MB" for seconds, size in cell) for cell in cells]
    texts += [""] * (num_scales - len(cells))
    (first, _), _ = cells[0]
    (last, _), (plain, _) = cells[-1]
    growth = f"{last / first:.1f}" if cells[1:] else ""
    return f"| {name[:60]} | {' | '.join(texts)} | {last / plain:.1f} | {growth} |"


def measure_all(cases: list[Case], benches: list[Bench]) -> bool:
    """Print the table, and return whether every case succeeded."""
    has_failed = False
    for case in cases:
        try:
            tables = [bench.measure(case) for bench in (benches if case.grows else benches[:1])]
        except subprocess.CalledProcessError as error:
            print(f"{case.name} failed: {(error.stdout + error.stderr)[-500:]}", file=sys.stderr, flush=True)
            has_failed = True
            continue
        for name in tables[0]:
            print(format_row(name, [table[name] for table in tables], len(benches)), flush=True)
    return not has_failed


def main() -> None:
    """Time the selected cases."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", default=[""], metavar="TEXT")
    parser.add_argument("--skip", nargs="+", default=[], metavar="TEXT")
    parser.add_argument("--checkout", type=Path, default=THIS_CHECKOUT)
    parser.add_argument("--scales", nargs="+", type=int, default=[1, 10], help="sizes of the inputs")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="a new directory for the inputs and the results")
    options = parser.parse_args()
    cases = [case for case in CASES if any(text in case.name for text in options.only)]
    cases = [case for case in cases if not any(text in case.name for text in options.skip)]
    if not cases:
        parser.error("--only matches no case; see cases.py")
    if not (options.checkout / "testbed").is_dir():
        parser.error(f"{options.checkout} has no directory testbed; pass the root of a checkout")
    if options.keep and options.keep.exists():
        parser.error(f"{options.keep} exists; pass a new directory")

    adopt_orphans()
    print("| Feature |", *(f"Scale {scale}: testbed, plain |" for scale in options.scales), "Ratio | Growth |")
    print("| --- " * (len(options.scales) + 3) + "|")
    with tempfile.TemporaryDirectory() as temporary:
        benches = []
        for scale in options.scales:
            folder = Path(options.keep or temporary, f"scale-{scale}")
            folder.mkdir(parents=True)
            write_inputs(folder, scale)
            benches.append(Bench(folder, options.checkout.resolve()))
        has_succeeded = measure_all(cases, benches)
    print("\nNot timed:", "; ".join(f"{name} {reason}" for name, reason in NOT_TIMED.items()))
    sys.exit(0 if has_succeeded else 1)


if __name__ == "__main__":
    main()
