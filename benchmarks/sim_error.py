"""Compare the step times of `sim` and `virtual` on ordinary networks: sim_error.py [CASE ...]."""

import sys
from pathlib import Path
from typing import Any

import yaml

import testbed
from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import Document
from testbed.tools.calibrate.differential_runs import run_in_temp_dir

CASES_FILE = Path(__file__).with_suffix(".yaml")
SHARED_SECTIONS = {"horizon": {"rounds": 16}, "fidelity": {"flows": 0}}


def time_step(sections: dict[str, Any], engine: str) -> float:
    """Return the seconds per step of an experiment's only run."""
    document = Document(CASES_FILE.name, sections | SHARED_SECTIONS)
    (run,) = read_document(document, CASES_FILE, engine).runs
    with run_in_temp_dir(run) as run_dir:
        return float(testbed.load(run_dir.path.parents[1]).summary["time"].iloc[0])


def main() -> None:
    """Print both step times and the simulator's error for each case."""
    cases = yaml.safe_load(CASES_FILE.read_text())
    for name in sys.argv[1:] or cases:
        simulated = time_step(cases[name], "sim")
        emulated = time_step(cases[name], "virtual")
        print(f"{name}: sim {simulated:.3f} s, virtual {emulated:.3f} s, {simulated / emulated - 1:+.1%}", flush=True)


if __name__ == "__main__":
    main()
