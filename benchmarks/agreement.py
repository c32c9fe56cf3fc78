"""Whether the virtual and the live engine agree: the same experiment on both, side by side.

    python benchmarks/agreement.py [EXPERIMENT]

Where this machine's own kernel lacks what the live engine needs, that engine runs in a guest in real time, which has
one slow processor: four minutes for experiments/real-time.yaml. What else the machine does meanwhile makes live runs
slower; their own record of that stands below the table.
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import pandas as pd

from testbed.analysis.measures.summary import summarise
from testbed.engines.preflight import require_engines, require_kernel
from testbed.engines.virtual.real_time import run_live
from testbed.errors import UserError
from testbed.record import load_results
from testbed.runner.loading import read_single

LIMIT = 3600.0
"""seconds for all live runs together."""
COLUMNS = {"time to target": "{:.1f} s", "time per round": "{:.3f} s", "rounds": "{:.0f}", "sent": "{:.1f} MB"}


def run(experiment: Path, results: Path) -> tuple[Path, Path]:
    """Carry it out on both engines; the folders of their results. UserError where guests have no kernel either."""
    command = [sys.executable, "-m", "testbed", "run", str(experiment), "--results", str(results), "--engine"]
    subprocess.run([*command, "virtual"], check=True, stdout=subprocess.DEVNULL)
    virtual, _ = read_single(experiment, "virtual")
    live, runs = read_single(experiment, "live")
    try:
        require_engines(runs)
    except UserError:
        print("live: in a guest in real time, as this machine's own kernel lacks something")
        run_live(require_kernel(runs), experiment, results, LIMIT)
    else:
        print("live: on this machine's own kernel")
        subprocess.run([*command, "live", "--keep-going"], check=True, stdout=subprocess.DEVNULL)
    return results / virtual.name, results / live.name


def told(folder: Path) -> pd.DataFrame:
    """What one engine says: a row for each algorithm, means over seeds."""
    results = load_results(folder.parent, folder.name)
    last = results.metrics.sort_values("time").groupby(["algorithm", "seed"]).last()
    pace = (last["time"] / last["version"]).groupby("algorithm").mean()
    rows = {
        one.algorithm: (one.time.middle, pace[one.algorithm], one.rounds, (one.payload or 0) / 1e6)
        for one in summarise(results).algorithms
    }
    return pd.DataFrame.from_dict(rows, orient="index", columns=list(COLUMNS))


def compare(virtual: pd.DataFrame, live: pd.DataFrame) -> None:
    """A line for each number of each algorithm."""
    print(f"{'':12} {'':14} {'virtual':>9} {'live':>9}  difference")
    for label in virtual.index:
        for name, form in COLUMNS.items():
            one, other = virtual.loc[label, name], live.loc[label, name]
            print(f"{label:12} {name:14} {form.format(one):>9} {form.format(other):>9}  {other / one - 1:+10.1%}")


def certify(path: Path) -> None:
    """What a live run's own record says of the network and of the machine."""
    found: dict[str, Any] = json.loads(path.read_text())
    trips = [abs(trip["measured"] - trip["expected"]) for trip in found["round_trips"] if trip["measured"]]
    flows = [abs(flow["measured"] / flow["expected"] - 1) for flow in found["goodputs"] if flow["expected"]]
    clock = found["punctuality"]
    print(
        f"{path.parents[1].name:12} round trips within {max(trips) * 1e3:.1f} ms, goodput within {max(flows):.1%}, "
        f"workers woken {clock['woken_late'] * 1e3:.1f} ms late, computing {clock['overtime']:.1%} too long"
    )
    for fault in found["degraded"]:
        print(f"{'':12} degraded: {fault}")


def main() -> None:
    """Run, compare, print."""
    experiment = Path(sys.argv[1] if sys.argv[1:] else "experiments/real-time.yaml")
    with tempfile.TemporaryDirectory() as folder:
        virtual, live = run(experiment, Path(folder))
        compare(told(virtual), told(live))
        print()
        for path in sorted(live.glob("*/seed=*/fidelity.json")):
            certify(path)


if __name__ == "__main__":
    main()
