"""Networks of thousands of sites: quadratic cost would exceed the limit on processor time many times over."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

SITES = 10_000
READER = """
import resource, sys
from pathlib import Path
from testbed.spec.network.topology import topology
resource.setrlimit(resource.RLIMIT_CPU, (60, 60))
resource.setrlimit(resource.RLIMIT_AS, (4 << 30, 4 << 30))
network = topology(sys.argv[1], [], Path(sys.argv[2])).network
print(len(network.workers), network.site_of(network.workers[-1]).name)
"""


def test_a_long_chain_of_sites_is_read_in_linear_time(tmp_path: Path) -> None:
    sites = "".join(f"  s{n}: {{hosts: [w{n}]}}\n" for n in range(SITES))
    links = "".join(f"  - {{between: [s{n}, s{n + 1}], rate: 10 Mbit/s, rtt: 2 ms}}\n" for n in range(SITES - 1))
    (tmp_path / "chain.yaml").write_text(f"sites:\n{sites}links:\n{links}")
    done = subprocess.run(
        [sys.executable, "-c", READER, "./chain.yaml", tmp_path],
        check=False, capture_output=True, text=True, timeout=600,
    )  # fmt: skip
    assert (done.stdout, done.stderr) == (f"{SITES} s{SITES - 1}\n", "")
