"""Measure generated networks with `testbed network measure`, and compare round times on the measured and true files.

    python benchmarks/network_measure.py [--cases 10] [--first 0]

The hosts run sshd and iperf3 in a guest; `testbed/setup/packages.sh measure` installs both. The exit code is 1 if an
error exceeds 10% although the final check passed, or if the check warns on more than a fifth of the networks.

The ten networks have two to four hosts and bottlenecks of 3 to 150 Mbit/s, and take about 10 CPU minutes. These are the
errors over five rounds, with OpenSSH 9.2 and iperf3 3.12.

    seed  network            final check    FedAvg  all-reduce
    0     asymmetric access  -1.8%          -0.5%   -2.4%
    1     asymmetric mesh    -7.3%          0.0%    0.0%
    2     shared uplink      +4.4%          -1.4%   +1.7%
    3     connection cap     0.0%           0.0%    0.0%
    4     stock buffers      +6.1%          0.0%    0.0%
    5     host limits        -20.6%, warns  -5.9%   -0.1%
    6     random loss        +9.1%          -1.5%   +25.8%
    7     shared uplink      +1.0%          -1.5%   +2.7%
    8     shallow queues     -14.4%, warns  -5.7%   +0.6%
    9     BBR                -9.0%          -1.2%   -0.3%

The exit code is 1, because network 6 passes the final check. The command warns instead that few packets were lost.
Its tests of 10 s give losses of 0.95% and 0.65% for a true 0.76%. With tests of 50 s, the errors are +8.4% and +11.9%,
and nothing warns. On the true network, all-reduce's round takes 21.4 to 25.1 s over five seeds.

Another run gave +10.7% for FedAvg on network 0, and +12.2% for all-reduce on network 8. Both final checks were then
off by over 10%. The networks have no other traffic, and the same emulator provides both times.
"""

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
            "warns": bool(re.search(r"the two times differ|the emulation is \d+% too fast", result.stderr)),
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
