"""Scalability test for network parsing. A quadratic algorithm would far exceed the CPU time limit."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.timeout import TIMEOUT

SITES = 10_000
READER = """
import resource, sys
from pathlib import Path
from testbed.spec.network.topology import parse_topology
resource.setrlimit(resource.RLIMIT_CPU, (60, 60))
resource.setrlimit(resource.RLIMIT_AS, (4 << 30, 4 << 30))
network = parse_topology(sys.argv[1], [], Path(sys.argv[2])).network
print(len(network.workers), network.get_site(network.workers[-1]).name)
"""


@pytest.mark.exhaustive
def test_parses_long_chain_in_linear_time(tmp_path: Path) -> None:
    sites = "".join(f"  s{n}: {{hosts: [w{n}]}}\n" for n in range(SITES))
    links = "".join(f"  - {{between: [s{n}, s{n + 1}], bandwidth: 10 Mbit/s, rtt: 2 ms}}\n" for n in range(SITES - 1))
    (tmp_path / "chain.yaml").write_text(f"sites:\n{sites}links:\n{links}")
    result = subprocess.run(
        [sys.executable, "-c", READER, "./chain.yaml", tmp_path],
        check=False, capture_output=True, text=True, timeout=TIMEOUT,
    )  # fmt: skip
    assert (result.stdout, result.stderr) == (f"{SITES} s{SITES - 1}\n", "")
