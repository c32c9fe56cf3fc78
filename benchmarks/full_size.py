"""Run a FedAvg round and an all-reduce with the unscaled resnet18 payload on every built-in network.

    python benchmarks/full_size.py [NETWORK ...]

Networks that define only delays get links of 1 Gbit/s. The exit code is 1 unless every run completes its round with
all resource counters at zero.
"""

import json
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from checkpoint import Checkpoint, make_parser

from testbed.engines.virtual.sizing import compute_guest_size, estimate_memory
from testbed.paths import NETWORKS
from testbed.record.json_file import read_json
from testbed.record.tables import read_rows
from testbed.runner.loading import read_experiment
from testbed.spec.horizon import STOP_GRACE_PERIOD
from testbed.spec.run import RunSpec
from testbed.tools.measure.temporary_run import run_in_temp_dir

DELAY_ONLY_NETWORKS = ("aws13", "ibm10")
ALGORITHMS = ("fedavg", "allreduce")
BUILTIN_NETWORKS = sorted(path.stem for path in NETWORKS.glob("*.yaml"))


def build_run(network: str, algorithm: str, scale: float = 1, rounds: int = 1) -> RunSpec:
    """Return a run with the resnet18 payload and steps of 200 ms on a built-in network."""
    workload = {
        "data": "digits",
        "model": "softmax",
        "batch_size": 32,
        "lr": 0.2,
        "payload": "resnet18",
        "scale": scale,
    }
    experiment = {
        "network": {"use": network, "bandwidth": "1 Gbit/s"} if network in DELAY_ONLY_NETWORKS else network,
        "workload": workload,
        "compute": {"step": "200 ms"},
        "algorithms": [algorithm],
        "fair": False,  # the first round transfers the model in both directions
        "fidelity": {"flows": 1},
        "horizon": {"rounds": rounds, "time": "2 h", "evaluate_every": "2 h", "target": "99%"},
    }
    with TemporaryDirectory() as temp_dir:
        file = Path(temp_dir) / f"on-{network}.yaml"
        file.write_text(json.dumps(experiment))
        return read_experiment(file).runs[0]


def measure(run: RunSpec) -> dict[str, Any]:
    """Return the completion time of the last round (None on timeout) and the resource counters."""
    with run_in_temp_dir(run) as run_dir:
        end = max(row["time"] for row in read_rows(run_dir.table_path("links")))
        resources = read_json(run_dir.path / "fidelity.json").get("resources", {})
    return {"time": end - STOP_GRACE_PERIOD if end < run.horizon.time else None, **resources}


def main() -> None:
    """Run both algorithms on all networks and print a table."""
    parser = make_parser(__doc__, "full-size")
    parser.add_argument("networks", nargs="*", default=BUILTIN_NETWORKS)
    args = parser.parse_args()
    checkpoint, failed = Checkpoint(args.output, args.budget), False
    print(f"{'':28}{'round (s)':>10}{'guest (GB)':>12}{'expected (GB)':>15}{'TCP peak (GB)':>15}  counters")
    for network in args.networks:
        for algorithm in ALGORITHMS:
            run = build_run(network, algorithm)
            result = checkpoint.get(f"{network} {algorithm} 1 1", partial(measure, run))
            nonzero = {name: count for name, count in result["counters"].items() if count != 0}
            failed |= bool(nonzero) or result["time"] is None
            guest, expected = compute_guest_size(run) * 2**20, estimate_memory(run)
            memory = f"{guest / 1e9:12.1f}{expected / 1e9:15.1f}{result['peak_tcp_memory'] / 1e9:15.2f}"
            duration = result["time"] or float("nan")
            print(f"{network:18}{algorithm:10}{duration:10.2f}{memory}  {nonzero or 'clean'}", flush=True)
    raise SystemExit(int(failed))


if __name__ == "__main__":
    main()
