"""Compare the estimated error of `workload.scale` with the error measured on the virtual engine.

    python benchmarks/scale_error.py [NETWORK ...] [--algorithms fedavg dga] [--divisors 10 150]

Each algorithm runs for two rounds with the resnet18 payload, at full size and at each scale.
"""

from functools import partial
from itertools import product
from typing import Any

from checkpoint import Checkpoint, make_parser
from full_size import build_run

from testbed.record.annotations.scale_error import TOLERANCE
from testbed.record.tables import read_rows
from testbed.runner.validation.scale_simulation import compare_messages, estimate_scale_error
from testbed.spec.run import RunSpec
from testbed.tools.measure.temporary_run import run_in_temp_dir

ROUNDS = 2
VERDICTS = {(True, True): "warned", (False, False): "within 10%", (True, False): "MISSED", (False, True): "false alarm"}
"""Verdicts, keyed by whether the (measured, estimated) errors exceed the tolerance."""


def record_messages(run: RunSpec) -> list[dict[str, Any]]:
    """Execute a run and return its messages."""
    with run_in_temp_dir(run) as run_dir:
        return read_rows(run_dir.table_path("messages"))


def main() -> None:
    """Print measured and estimated errors."""
    parser = make_parser(__doc__, "scale-error")
    parser.add_argument("networks", nargs="*", default=["aws10", "star", "netmax-racks"])
    parser.add_argument("--algorithms", nargs="+", default=["fedavg", "dga"])
    parser.add_argument("--divisors", nargs="+", type=int, default=[10, 150, 1000])
    args = parser.parse_args()
    checkpoint = Checkpoint(args.output, args.budget)
    print(f"{'':34}{'elapsed':>10}{'estimate':>10}{'transfer':>10}{'estimate':>10}")
    for network, algorithm, divisor in product(args.networks, args.algorithms, args.divisors):
        runs = [build_run(network, algorithm, scale, ROUNDS) for scale in (1 / divisor, 1)]
        key = f"{network} {algorithm}"
        tables = [checkpoint.get(f"{key} {run.workload.scale}", partial(record_messages, run)) for run in runs]
        measured, estimate = compare_messages(*tables), estimate_scale_error(*runs)
        verdict = estimate.unknown or VERDICTS[measured.magnitude > TOLERANCE, estimate.magnitude > TOLERANCE]
        errors = (measured.elapsed, estimate.elapsed, measured.transfer, estimate.transfer)
        cells = "".join(f"{error:+10.0%}" for error in errors)
        print(f"{network:16}{algorithm:10}1/{divisor:<6}{cells}  {verdict}", flush=True)


if __name__ == "__main__":
    main()
