"""How long messages take over links that lose packets: the sim engine's model against the virtual engine.

    python benchmarks/losses.py [--congestion cubic] [--rates 10 100] [--round-trips 20 100] [--losses 0.1 1]

A server sends messages of 1 to 1,000 packets to one worker behind each link. The table has the emulated mean time of
each size, and by how much the simulated one is off. Both are drawn by chance: each `--seed` has another table, by a
tenth and more where losses are rare.
"""

from __future__ import annotations

import argparse
import tempfile
from itertools import product
from pathlib import Path

import pandas as pd

from testbed.calibration.plan import FOLDER
from testbed.engines.emulated.engine import Limits
from testbed.engines.preflight import require_kernel
from testbed.engines.sim.engine import SimEngine
from testbed.engines.virtual.engine import VirtualEngine
from testbed.network.model import Channel, Tcp
from testbed.network.presets import star
from testbed.record.run_dir import RunFolder
from testbed.spec.horizon import Horizon
from testbed.spec.run import AlgorithmChoice, Compute, Fidelity, RunSpec, Workload

PACKET = 1448
"""bytes of a message in a full packet."""
MESSAGES = {1: 200, 10: 100, 100: 50, 1000: 15}
"""By their packets, how many are sent."""
LONGEST = 1500.0
"""virtual seconds."""


def arguments() -> argparse.Namespace:
    """The command line."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").partition("\n")[0])
    parser.add_argument("--congestion", default="cubic", choices=["cubic", "reno", "bbr"])
    parser.add_argument("--rates", type=float, nargs="+", default=[10, 100], help="Mbit/s")
    parser.add_argument("--round-trips", type=float, nargs="+", default=[20, 100], help="ms")
    parser.add_argument("--losses", type=float, nargs="+", default=[0.1, 1], help="per cent, each way")
    parser.add_argument("--seed", type=int, default=1)
    return parser.parse_args()


def spec(asked: argparse.Namespace, engine: str) -> RunSpec:
    """One run over all links."""
    links = [
        Channel(rate * 1e6, trip / 2e3, loss=loss / 100)
        for rate, trip, loss in product(asked.rates, asked.round_trips, asked.losses)
    ]
    hyper = {
        "sizes": [PACKET * packets - 48 for packets in MESSAGES],  # each has a head
        "messages": list(MESSAGES.values()),
    }
    return RunSpec(
        engine, AlgorithmChoice("one_by_one", "one-by-one", hyper, str(FOLDER / "one_by_one.py")), asked.seed,
        star([(link, link) for link in links]), Tcp(asked.congestion), Workload("digits", "softmax", batch=1, lr=0.1),
        Compute(0.01), Horizon(LONGEST, LONGEST, 0.99), engine=engine, fidelity=Fidelity(flows=0),
    )  # fmt: skip


def times(run: RunSpec, results: Path) -> pd.DataFrame:
    """Seconds from sending to arrival: a row for each link, a column for each number of packets."""
    folder = RunFolder.of(results, run)
    if run.engine == "sim":
        SimEngine(lambda said: None).run([(run, folder)])
    else:
        limits = Limits(whole=3600, silence=1200)
        VirtualEngine(require_kernel([run]), lambda said: None, limits=limits, keep_going=True).run([(run, folder)])
    if folder.failure:
        raise SystemExit(folder.failure)
    found = pd.read_parquet(folder.table("messages")).query("tag == 'message'")
    packets = (found["version"] + 48) // PACKET
    taken = (found["arrived"] - found["sent"]).groupby([found["target"], packets]).mean().unstack()
    return taken.loc[list(run.network.workers)]


def main() -> None:
    """Measure and print."""
    asked = arguments()
    with tempfile.TemporaryDirectory() as folder:
        emulated, simulated = (times(spec(asked, engine), Path(folder)) for engine in ("virtual", "sim"))
    print(f"{asked.congestion}: emulated mean time, and the simulated one's error, by packets of a message")
    print(f"{'Mbit/s':>6} {'RTT ms':>6} {'loss %':>6}" + "".join(f"{packets:>17,}" for packets in MESSAGES))
    errors = simulated / emulated - 1
    for worker, (rate, trip, loss) in zip(
        emulated.index, product(asked.rates, asked.round_trips, asked.losses), strict=True
    ):
        cells = [f"{emulated.loc[worker, size]:.3f} s {errors.loc[worker, size]:+7.1%}" for size in MESSAGES]
        print(f"{rate:6g} {trip:6g} {loss:6g}" + "".join(f"{cell:>17}" for cell in cells))
    print(f"{'mean':>20}" + "".join(f"{errors[size].mean():+17.1%}" for size in MESSAGES))


if __name__ == "__main__":
    main()
