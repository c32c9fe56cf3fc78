"""Compare transfer times over lossy links between the sim and virtual engines.

    python benchmarks/losses.py [--congestion cubic] [--rates 10 100] [--round-trips 20 100] [--losses 0.1 1]

A server sends messages of 1 to 1,000 packets to one worker per link. The table shows the mean emulated time for each
size and the relative error of the simulation. Both are stochastic: at low loss rates, they vary by 10% or more by seed.
"""

import argparse
import tempfile
from itertools import product
from pathlib import Path

import pandas as pd

from testbed.engines.emulated.engine import Timeouts
from testbed.engines.preflight import require_kernel
from testbed.engines.sim.engine import SimEngine
from testbed.engines.virtual.engine import VirtualEngine
from testbed.network.model import MSS, Channel, Tcp
from testbed.network.presets import star
from testbed.record.run_dir import RunDir
from testbed.spec.engines import ENGINES
from testbed.spec.horizon import Horizon
from testbed.spec.run import Compute, FidelityConfig, FlowModel, RunSpec, Workload
from testbed.tools.calibrate.plan import select_probe

HEADER_SIZE = 48
"""Size of a message header in bytes."""
MESSAGES = {1: 200, 10: 100, 100: 50, 1000: 15}
"""Number of messages to send, by size in packets."""
HORIZON = 1500.0
"""Maximum duration in seconds of virtual time."""


def parse_args() -> argparse.Namespace:
    """Parse the command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--congestion", default="cubic", choices=["cubic", "reno", "bbr"])
    parser.add_argument("--rates", type=float, nargs="+", default=[10, 100], help="Mbit/s")
    parser.add_argument("--round-trips", type=float, nargs="+", default=[20, 100], help="ms")
    parser.add_argument("--losses", type=float, nargs="+", default=[0.1, 1], help="one-way packet loss in percent")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--model", default="auto", choices=["auto", "flow"], help="the simulator's model")
    return parser.parse_args()


def build_run(args: argparse.Namespace, engine: str) -> RunSpec:
    """Build a run with one link per combination of bandwidth, RTT and packet loss."""
    grid = product(args.rates, args.round_trips, args.losses)
    links = [Channel(rate * 1e6, rtt / 2e3, loss=loss / 100) for rate, rtt, loss in grid]
    sizes = [MSS * packets - HEADER_SIZE for packets in MESSAGES]
    return RunSpec(
        engine, select_probe("one_by_one", "one-by-one", sizes=sizes, messages=list(MESSAGES.values())), args.seed,
        star([(link, link) for link in links]), Tcp(args.congestion),
        Workload("digits", "softmax", batch_size=1, lr=0.1), Compute(0.01), Horizon(HORIZON, HORIZON, 0.99),
        engine=engine, fidelity=FidelityConfig(flows=0), sim=FlowModel(model=args.model),
    )  # fmt: skip


def measure(run: RunSpec, results: Path) -> pd.DataFrame:
    """Return mean transfer times in seconds, with one row per link and one column per message size."""
    run_dir = RunDir.for_run(results, run)
    if ENGINES[run.engine].simulated:
        SimEngine(lambda _: None).run([(run, run_dir)])
    else:
        limits = Timeouts(total=3600, idle=1200)
        VirtualEngine(require_kernel([run]), lambda _: None, limits=limits, keep_going=True).run([(run, run_dir)])
    if run_dir.failure:
        raise SystemExit(run_dir.failure)
    messages = pd.read_parquet(run_dir.table_path("messages")).query("tag == 'message'")
    packets = (messages["version"] + HEADER_SIZE) // MSS
    durations = (messages["arrived"] - messages["sent"]).groupby([messages["target"], packets]).mean().unstack()
    return durations.loc[list(run.network.workers)]


def main() -> None:
    """Run both engines and print the comparison."""
    args = parse_args()
    with tempfile.TemporaryDirectory() as temp_dir:
        emulated, simulated = (measure(build_run(args, engine), Path(temp_dir)) for engine in ("virtual", "sim"))
    print(f"{args.congestion}: mean emulated time and simulation error, by message size in packets")
    print(f"{'Mbit/s':>6} {'RTT ms':>6} {'loss %':>6}" + "".join(f"{packets:>17,}" for packets in MESSAGES))
    errors = simulated / emulated - 1
    grid = product(args.rates, args.round_trips, args.losses)
    for worker, (rate, rtt, loss) in zip(emulated.index, grid, strict=True):
        cells = [f"{emulated.loc[worker, size]:.3f} s {errors.loc[worker, size]:+7.1%}" for size in MESSAGES]
        print(f"{rate:6g} {rtt:6g} {loss:6g}" + "".join(f"{cell:>17}" for cell in cells))
    print(f"{'mean':>20}" + "".join(f"{errors[size].mean():+17.1%}" for size in MESSAGES))


if __name__ == "__main__":
    main()
