"""The final check, which compares a real exchange of messages with an emulated one. The file is not fitted to it.

The slowest path decides the time, so the check says little about much faster ones. Each message is timed from its own
start, so the real time is too short if a busy host starts some of them late.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import combinations
from pathlib import Path
from statistics import median

from testbed.analysis.quantities import format_amount, format_volume
from testbed.errors import EmulationUnavailableError
from testbed.network.routes import compute_rtt
from testbed.record.tables import read_rows
from testbed.spec.horizon import Horizon
from testbed.spec.network.topology import Topology, load_topology
from testbed.spec.run import AlgorithmConfig, Compute, FidelityConfig, RunSpec, Workload
from testbed.tools.measure.probes import REPORT_INTERVAL
from testbed.tools.measure.records import ExchangeRecord, Pair, compute_exchange_time
from testbed.tools.measure.temporary_run import run_in_temp_dir

TOLERANCE = 0.1
"""Largest relative error of the emulated time that passes."""
_RESOLUTION = 2 * REPORT_INTERVAL
"""Seconds that iperf3's reports and the uneven starts of its connections can add to a real time."""


@dataclass(frozen=True)
class ExchangeCheck:
    """The seconds in which all hosts exchanged messages of `size` bytes."""

    size: int
    real_times: Sequence[float]
    emulated_time: float
    engine: str

    @property
    def error(self) -> float:
        """Error of the emulated time, relative to the median real time."""
        return self.emulated_time / median(self.real_times) - 1

    def describe(self) -> str:
        """Return a sentence with both times."""
        spread = f"{format_amount(min(self.real_times))} to {format_amount(max(self.real_times))} s"
        real = f"{format_amount(median(self.real_times))} s in reality ({spread})"
        method = "simulation" if self.engine == "sim" else "emulation"
        emulated = f"{format_amount(self.emulated_time)} s in {method} ({self.error:+.1%})"
        return f"Exchanging {format_volume(self.size)} between all hosts at once took {real}, and {emulated}."

    def list_warnings(self, may_share_links: bool = False) -> list[str]:
        """Return a warning if the times disagree. `may_share_links` tells that the tests left no other explanation."""
        if abs(self.error) <= TOLERANCE:
            return []
        if abs(self.emulated_time - median(self.real_times)) < _RESOLUTION:
            problem = f"the two times differ, but by less than the {_RESOLUTION:g} s that the check can resolve"
            return [f"{problem}; measure again with --replace and a larger --model-size"]
        if self.error < 0 and may_share_links:
            problem = f"the emulation is {-self.error:.0%} too fast, so round times on this network may be too short"
            cause = "Paths between different hosts probably share a link, which the tests cannot locate"
            return [f"{problem}. {cause}; if you know the link, add it to the file in place of those paths"]
        problem = f"the two times differ by more than {TOLERANCE:.0%}, so round times on this network may too"
        return [f"{problem}; measure again with --replace and a longer --duration, while the hosts are idle"]


def check_exchanges(path: Path, exchanges: Sequence[ExchangeRecord], workers: Mapping[str, str]) -> ExchangeCheck:
    """Compare real exchanges with an emulated one that carries the same data. `workers` names each host in the file.

    iperf3 cannot deliver an exact size. The comparison therefore times what arrived on every connection, up to the
    size of a message, and the emulation also sends what followed.
    """
    size = exchanges[0].size
    recorded = [item for item in exchanges if item.flows]
    if not recorded:
        return check_exchange(path, size, [item.time for item in exchanges])
    totals: dict[Pair, list[float]] = {}
    for flow in (flow for item in recorded for flow in item.flows):
        source, target = flow.pair
        totals.setdefault((workers[source], workers[target]), []).append(flow.received[-1][1])
    size = int(min(size, *map(min, totals.values())))
    real_times = [compute_exchange_time(item.flows, size) for item in recorded]
    excess = {pair: median(sizes) - size for pair, sizes in totals.items()}
    return check_exchange(path, size, real_times, excess)


def check_exchange(
    path: Path, size: int, real_times: Sequence[float], excess: Mapping[Pair, float] | None = None
) -> ExchangeCheck:
    """Emulate the exchange on a network file, or simulate it if this machine cannot run a guest.

    `excess` has the bytes that follow the message between two workers.

    Raises:
        RuntimeError: If the run fails.
    """
    topology = load_topology(path)
    horizon = 600 + 100 * max(real_times)
    time_exchange = partial(_time_exchange, topology, size, excess or {}, horizon)
    try:
        return ExchangeCheck(size, real_times, time_exchange("virtual"), "virtual")
    except EmulationUnavailableError:
        return ExchangeCheck(size, real_times, time_exchange("sim"), "sim")


def _time_exchange(topology: Topology, size: int, excess: Mapping[Pair, float], horizon: float, engine: str) -> float:
    network = topology.network
    rtts = [compute_rtt(network, a, b) for a, b in combinations(network.workers, 2)]
    multiples = {" ".join(pair): amount / size for pair, amount in excess.items()}
    hyperparameters = {"start": 2 + 5 * max(rtts), "excess": multiples}
    probe = Path(__file__).with_name("exchange.py")
    run = RunSpec(
        experiment="exchange",
        algorithm=AlgorithmConfig("exchange", "exchange", hyperparameters, str(probe)),
        seed=1,
        network=network,
        tcp=topology.tcp,
        workload=Workload("digits", "softmax", batch_size=1, lr=0.1, payload=size),
        compute=Compute(0.0),
        horizon=Horizon(horizon, horizon, 0.99, rounds=1),
        engine=engine,
        fidelity=FidelityConfig(flows=0),
    )
    with run_in_temp_dir(run) as run_dir:
        messages = [row for row in read_rows(run_dir.table_path("messages")) if row["tag"] == "data"]
    if len(messages) != 2 * len(rtts):
        raise RuntimeError(f"only {len(messages)} of {2 * len(rtts)} messages arrived")
    return float(max(row["arrived"] - row["sent"] for row in messages))
