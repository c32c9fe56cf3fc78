"""Measure generated networks with `testbed network measure`, and compare round times on the measured and true files.

    python benchmarks/network_measure.py [--cases 10] [--first 0]

The hosts run sshd and iperf3 in a guest; `testbed/setup/packages.sh measure` installs both. The exit code is 1 if an
error exceeds 10% although the final check passed, or if the check warns on more than a fifth of the networks.
"""

from __future__ import annotations

import re
import sys
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from checkpoint import Checkpoint, make_parser

from testbed.engines.preflight import require_kernel

sys.path.insert(0, str(Path(__file__).parents[1]))
from tests.support import measured_networks

TOLERANCE = 0.1
DURATION = 10.0
"""The command's default length of a test, in seconds."""


def measure_case(seed: int) -> dict[str, Any]:
    """Return the outcome of the final check on a generated network, and the errors of its round times."""
    network = measured_networks.generate_network(seed)
    with TemporaryDirectory() as name:
        directory = Path(name)
        measured_networks.survey_network(require_kernel([]), directory, network, DURATION)
        result = measured_networks.finish_measurement(directory, network)
        return {
            "kind": network.kind,
            "check": re.findall(r"in emulation \((.*%)\)", result.stdout)[0],
            "warns": "the two times differ" in result.stderr,
            "errors": measured_networks.compare_round_times(directory, network),
        }


def main() -> int:
    """Print a row for each network, and return the exit code."""
    parser = make_parser(__doc__, "network_measure")
    parser.add_argument("--cases", type=int, default=10, help="number of networks")
    parser.add_argument("--first", type=int, default=0, help="seed of the first")
    options = parser.parse_args()
    checkpoint = Checkpoint(options.output, options.budget)
    print("| Seed | Network | Final check | FedAvg | All-reduce |\n| --- | --- | --- | --- | --- |")
    num_warned = 0
    num_missed = 0
    for seed in range(options.first, options.first + options.cases):
        case = checkpoint.get(str(seed), partial(measure_case, seed))
        check = case["check"]
        if case["warns"]:
            num_warned += 1
            check += ", warns"
        elif max(map(abs, case["errors"].values())) > TOLERANCE:
            num_missed += 1
        errors = " | ".join(f"{error:+.1%}" for error in case["errors"].values())
        print(f"| {seed} | {case['kind']} | {check} | {errors} |", flush=True)
    print(f"\n{num_warned} warned, and {num_missed} exceeded {TOLERANCE:.0%} without a warning")
    return int(num_missed > 0 or num_warned > options.cases / 5)


if __name__ == "__main__":
    sys.exit(main())
