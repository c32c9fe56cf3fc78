"""Compare the speed of training on `sim` and on `virtual`.

    python benchmarks/sim_error.py [CASE or GROUP ...] [--output results/sim-error]

The groups are `ordinary` (step times on the networks of sim_error.yaml), and `full-size` and `held-out` (steps per
second in the cases of sim_error_cases.py). The group `outliers` has times to target, and is not part of the overall
summary. Emulated runs are kept in the output directory, and are repeated only if their settings or revisions change.
Simulated runs are always repeated.
"""

import argparse
import hashlib
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from statistics import mean
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
import yaml
from sim_error_cases import FULL_SIZE, HELD_OUT, OUTLIERS, Case

import testbed
from testbed.engines.preflight import require_engines
from testbed.record.revisions import get_revision, list_components
from testbed.record.run_dir import RunDir
from testbed.runner.executor import LocalExecutor
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import RunSpec, TorchConfig
from testbed.tools.measure.temporary_run import TIMEOUT

CASES_FILE = Path(__file__).with_suffix(".yaml")
ORDINARY = yaml.safe_load(CASES_FILE.read_text())
GROUPS: dict[str, dict[str, Any]] = {
    "ordinary": ORDINARY,
    "full-size": FULL_SIZE,
    "held-out": HELD_OUT,
    "outliers": OUTLIERS,
}


def execute_runs(sections: dict[str, Any], engine: str, root: Path) -> list[tuple[RunSpec, RunDir]]:
    """Execute the runs of an experiment that `root` lacks, and return all of them."""
    document = Document(CASES_FILE.name, sections | {"fidelity": {"flows": 0}})
    runs = [replace(run, torch=TorchConfig(processes=1)) for run in read_document(document, CASES_FILE, engine).runs]
    work = []
    for run in runs:
        revisions = {component: get_revision(component) for component in list_components(run)}
        key = hashlib.sha256(repr((sections, revisions)).encode()).hexdigest()[:16]
        work.append((run, RunDir.for_run(root / key, run)))

    missing = [(run, run_dir) for run, run_dir in work if not run_dir.done]
    if missing:
        LocalExecutor(require_engines(runs), 1, TIMEOUT).run(missing, lambda _: None, keep_going=False)
    for _, run_dir in missing:
        if not run_dir.done:
            raise SystemExit(f"{run_dir.path}: {run_dir.failure}")
    return work


def time_step(sections: dict[str, Any], engine: str, root: Path) -> float:
    """Return the seconds per step in 16 rounds of an experiment's only run."""
    [(_, run_dir)] = execute_runs(sections | {"horizon": {"rounds": 16}}, engine, root)
    return float(testbed.load(run_dir.path.parents[1]).summary["time"].iloc[0])


def read_step_rate(run_dir: RunDir, case: Case) -> float:
    """Return the steps per worker and second of a run.

    A worker's time ends with its last step, as a run has too few rounds to count whole ones. So that a stall at the end
    still counts, its rate is at most that with one more computation in the whole run.
    """
    spans = pd.read_parquet(run_dir.table_path("spans")).query("phase == 'compute'")
    total = 0.0
    for _, worker in spans.groupby("node"):
        steps = (worker["end"] - worker["start"]) / case.step
        total += min(steps.sum() / worker["end"].max(), (steps.sum() + steps.mean()) / case.duration)
    return total / sum(case.workers)


def measure_step_rates(case: Case, engine: str, root: Path) -> dict[str, list[float]]:
    """Return each algorithm's steps per worker and second, by seed."""
    rates = defaultdict(list)
    for run, run_dir in execute_runs(case.build_sections(), engine, root):
        rates[run.algorithm.name].append(read_step_rate(run_dir, case))
    return rates


def format_rates(rates: Sequence[float]) -> str:
    """Format the mean and the range over the seeds."""
    return f"{mean(rates):.3f} ({min(rates):.3f} to {max(rates):.3f})"


def compare_step_times(name: str, sections: dict[str, Any], scratch: Path, cache: Path) -> list[float]:
    """Print both engines' step times, and return the simulator's error."""
    simulated = time_step(sections, "sim", scratch)
    emulated = time_step(sections, "virtual", cache)
    error = simulated / emulated - 1
    print(f"{name}: sim {simulated:.3f} s, virtual {emulated:.3f} s, {error:+.1%}", flush=True)
    return [error]


def compare_step_rates(name: str, case: Case, scratch: Path, cache: Path) -> list[float]:
    """Print both engines' steps per second, and return the simulator's error for each algorithm."""
    simulated = measure_step_rates(case, "sim", scratch)
    emulated = measure_step_rates(case, "virtual", cache)
    print(f"{name}: {case.describe()}; steps per second")
    errors = []
    for algorithm in case.algorithms:
        error = mean(simulated[algorithm]) / mean(emulated[algorithm]) - 1
        rates = f"sim {format_rates(simulated[algorithm])}, virtual {format_rates(emulated[algorithm])}"
        print(f"  {algorithm:6} {rates}, {error:+.1%}", flush=True)
        errors.append(error)
    return errors


def compare_times_to_target(name: str, sections: dict[str, Any], scratch: Path, cache: Path) -> list[float]:
    """Print both engines' times to target for an experiment's only algorithm, and return the simulator's error."""
    times = {}
    for engine, root in (("sim", scratch), ("virtual", cache)):
        _, run_dir = execute_runs(sections, engine, root)[0]
        times[engine] = float(testbed.load(run_dir.path.parents[1]).summary["time"].iloc[0])
    error = times["sim"] / times["virtual"] - 1
    print(f"{name}: sim {times['sim']:.1f} s, virtual {times['virtual']:.1f} s to the target, {error:+.1%}", flush=True)
    return [error]


def print_summary(label: str, errors: Sequence[float]) -> None:
    """Print the quantiles of the absolute errors."""
    magnitudes = np.abs(errors)
    bound = np.quantile(magnitudes, 0.95, method="inverted_cdf")
    quantiles = f"median {np.median(magnitudes):.1%}, 95% within {bound:.1%}, maximum {magnitudes.max():.1%}"
    print(f"{label} ({len(errors)} cases): {quantiles}")


def main() -> None:
    """Print the simulator's error in each case, and a summary of each group."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", default=list(GROUPS), help="cases or groups; all by default")
    parser.add_argument("--output", type=Path, default=Path("results/sim-error"), help="directory for emulated runs")
    args = parser.parse_args()
    known = [*GROUPS, *ORDINARY, *FULL_SIZE, *HELD_OUT, *OUTLIERS]
    for name in args.names:
        if name not in known:
            parser.error(f'unknown case "{name}"; use one of {", ".join(known)}')

    errors: dict[str, list[float]] = defaultdict(list)
    comparisons = {"ordinary": compare_step_times, "outliers": compare_times_to_target}
    for group, cases in GROUPS.items():
        compare = comparisons.get(group, compare_step_rates)
        for name, case in cases.items():
            if group in args.names or name in args.names:
                with TemporaryDirectory() as scratch:
                    errors[group] += compare(name, case, Path(scratch), args.output.resolve() / name)
    for group, values in errors.items():
        print_summary(group, values)
    errors.pop("outliers", None)
    if len(errors) > 1:
        print_summary("all", [error for values in errors.values() for error in values])


if __name__ == "__main__":
    main()
