"""Compare the learning of the built-in algorithms with Flower, DDP and published runs on MNIST.

    python benchmarks/learning.py [--save FILE]

The experiments are in reference/learning. Flower must be in .venv/flower or on the PATH, and MNIST must be installed
with `testbed data get mnist`.
"""

import os
import subprocess
import sys
from argparse import ArgumentParser, RawDescriptionHelpFormatter
from pathlib import Path

import yaml

from docs.generators.learning import LearningCurve, LearningResults, format_frameworks, format_mnist
from testbed.record.json_file import read_json
from testbed.record.tables import read_rows

ROOT = Path(__file__).resolve().parents[1]
REFERENCE = ROOT / "benchmarks" / "reference"
TIMEOUT = 3600


def run_experiment(name: str, results: Path) -> None:
    """Run what is missing or stale of an experiment, and exit if that fails."""
    file = REFERENCE / "learning" / f"{name}.yaml"
    command = [sys.executable, "-m", "testbed", "run", str(file), "--rerun-stale", "--results", str(results)]
    search_path = f"{Path(sys.executable).parent}:{ROOT}/.venv/flower/bin:{os.environ['PATH']}"
    done = subprocess.run(command, env=os.environ | {"PATH": search_path}, timeout=TIMEOUT, check=False)
    if done.returncode:
        raise SystemExit(done.returncode)


def read_curve(run_dir: Path) -> LearningCurve:
    """Read the first evaluation of every round of a run."""
    rounds = {}
    for row in read_rows(run_dir / "metrics.parquet"):
        rounds.setdefault(row["version"], row)
    if list(rounds) != list(range(len(rounds))):
        raise SystemExit(f"{run_dir}: not every round was evaluated; reduce evaluate_every")
    return LearningCurve(
        times=[round(row["time"], 3) for row in rounds.values()],
        accuracies=[round(row["accuracy"], 5) for row in rounds.values()],
    )


def main() -> None:
    """Run both experiments and print their tables."""
    parser = ArgumentParser(description=__doc__, formatter_class=RawDescriptionHelpFormatter)
    parser.add_argument("--results", type=Path, default=Path("results/learning"), help="directory for the runs")
    parser.add_argument("--save", type=Path, metavar="FILE", help="store the curves, for the manual's tables")
    args = parser.parse_args()
    if args.save and (args.save.is_dir() or not args.save.parent.is_dir()):
        parser.error(f"--save: cannot write {args.save}; name a file in an existing directory")
    run_experiment("frameworks", args.results)
    run_experiment("mnist", args.results)
    frameworks = sorted(args.results.glob("frameworks/*/seed=1"))
    mnist = sorted(args.results.glob("mnist/fedavg/seed=*"))
    results = LearningResults(
        curves={run.parent.name: read_curve(run) for run in frameworks},
        mnist=[read_curve(run) for run in mnist],
        published_rounds=yaml.safe_load((REFERENCE / "measurements.yaml").read_text())["mnist"],
        versions=sorted({read_json(run / "env.json")["testbed"] for run in frameworks + mnist}),
    )
    print(f"\n{format_frameworks(results)}\n\n{format_mnist(results)}")
    if args.save:
        results.write(args.save)


if __name__ == "__main__":
    main()
