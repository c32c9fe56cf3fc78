"""Compare the results of one experiment on the virtual and live engines.

    python benchmarks/agreement.py [EXPERIMENT]

If the host kernel does not support the live engine, it runs in a real-time guest with one slow CPU, which takes four
minutes for experiments/real-time.yaml. Other load on the host slows down live runs, so their timing fidelity is printed
below the table.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import pandas as pd

from testbed.analysis.comparison import summarise
from testbed.engines.preflight import require_engines, require_kernel
from testbed.errors import UserError
from testbed.record import load_results
from tests.support.loading import read_single
from tests.support.real_time_guest import run_live

TIMEOUT = 3600.0
"""Total timeout for the live runs, in seconds."""
COLUMNS = {"time to target": "{:.1f} s", "time per round": "{:.3f} s", "rounds": "{:.0f}", "sent": "{:.1f} MB"}


def run(experiment: Path, results: Path) -> tuple[Path, Path]:
    """Run the experiment on both engines and return their result directories.

    Raises:
        UserError: If a guest kernel is required but unavailable.
    """
    command = [sys.executable, "-m", "testbed", "run", str(experiment), "--results", str(results), "--engine"]
    subprocess.run([*command, "virtual"], check=True, stdout=subprocess.DEVNULL)
    virtual, _ = read_single(experiment, "virtual")
    live, runs = read_single(experiment, "live")
    try:
        require_engines(runs)
    except UserError:
        print("live: using a real-time guest, because the host kernel lacks required features")
        run_live(require_kernel(runs), experiment, results, TIMEOUT)
    else:
        print("live: using the host kernel")
        subprocess.run([*command, "live", "--keep-going"], check=True, stdout=subprocess.DEVNULL)
    return results / virtual.name, results / live.name


def load_summary(directory: Path) -> pd.DataFrame:
    """Return one row per algorithm, averaged over seeds."""
    results = load_results(directory.parent, directory.name)
    last = results.metrics.sort_values("time").groupby(["algorithm", "seed"]).last()
    round_time = (last["time"] / last["version"]).groupby("algorithm").mean()
    rows = {
        result.algorithm: (
            result.time.value,
            round_time[result.algorithm],
            result.rounds,
            (result.total_bytes or 0) / 1e6,
        )
        for result in summarise(results).algorithms
    }
    return pd.DataFrame.from_dict(rows, orient="index", columns=list(COLUMNS))


def print_comparison(virtual: pd.DataFrame, live: pd.DataFrame) -> None:
    """Print each metric of each algorithm for both engines."""
    print(f"{'':12} {'':14} {'virtual':>9} {'live':>9}  difference")
    for label in virtual.index:
        for name, fmt in COLUMNS.items():
            base, value = virtual.loc[label, name], live.loc[label, name]
            print(f"{label:12} {name:14} {fmt.format(base):>9} {fmt.format(value):>9}  {value / base - 1:+10.1%}")


def print_fidelity(path: Path) -> None:
    """Print the network and timing fidelity of a live run."""
    fidelity: dict[str, Any] = json.loads(path.read_text())
    rtt_errors = [abs(rtt["measured"] - rtt["expected"]) for rtt in fidelity["round_trips"] if rtt["measured"]]
    rate_errors = [abs(flow["measured"] / flow["expected"] - 1) for flow in fidelity["goodputs"] if flow["expected"]]
    timing = fidelity["punctuality"]
    print(
        f"{path.parents[1].name:12} RTT within {max(rtt_errors) * 1e3:.1f} ms, goodput within {max(rate_errors):.1%}, "
        f"wakeup latency {timing['woken_late'] * 1e3:.1f} ms, compute overrun {timing['overtime']:.1%}"
    )
    for reason in fidelity["degraded"]:
        print(f"{'':12} degraded: {reason}")


def main() -> None:
    """Run the experiment and print the comparison."""
    experiment = Path(sys.argv[1] if sys.argv[1:] else "experiments/real-time.yaml")
    with tempfile.TemporaryDirectory() as temp_dir:
        virtual, live = run(experiment, Path(temp_dir))
        print_comparison(load_summary(virtual), load_summary(live))
        print()
        for path in sorted(live.glob("*/seed=*/fidelity.json")):
            print_fidelity(path)


if __name__ == "__main__":
    main()
