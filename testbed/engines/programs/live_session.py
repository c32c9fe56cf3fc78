"""Session that runs user programs on the host kernel, in real time.

A private mount namespace gives programs the same file system layout as in a guest.
"""

import json
import os
import sys
from pathlib import Path
from typing import Any

from testbed.engines.emulated.status import RESULTS_DIR, report_failure
from testbed.engines.live.kernel_probe import probe_features
from testbed.engines.live.run_process import Session, build_isolated_command
from testbed.engines.mininet.fidelity import ProbeSettings
from testbed.engines.mininet.namespaces import bind, mount
from testbed.network.plan import Plan
from testbed.network.wires import add_wires, split_packets
from testbed.spec.run import RunSpec

PROBE_SETTINGS = ProbeSettings(num_pings=9, max_seconds=1.0, max_attempts=3)
WIRE_FEATURES = ("netem", "ifb", "ingress", "u32", "mirred")


class ProgramSession(Session):
    """Host-side wrapper for the session process."""

    core = -1
    """No CPU pinning, because programs compute in parallel."""

    def plan_network(self, run: RunSpec) -> Plan:
        """Return a plan whose packets take their transmission time, as far as this kernel's features allow."""
        plan = super().plan_network(run)
        split = split_packets(plan, run.changes)
        wired = add_wires(split, run.changes)
        if wired == plan:
            return plan
        errors = probe_features(["tbf", *WIRE_FEATURES])
        if errors["tbf"]:
            return plan
        return split if any(errors.values()) else wired

    def boot(self, task: str, config: dict[str, Any], seed: int) -> None:
        """Start the session."""
        command = build_isolated_command("testbed.engines.programs.live_session", "--mount", "--mount-proc")
        self._spawn([*command, self._write_config(config)], {**os.environ, "PYTHONUNBUFFERED": "1"})


def main(path: str) -> None:
    """Run the programs in the launch config at `path` and report the outcome."""
    from testbed.engines.programs.session import execute_programs

    try:
        config: dict[str, Any] = json.loads(Path(path).read_text())
        results_fd = os.open(config["results"], os.O_PATH)  # the next mount may hide this path
        mount("tmpfs", "/run", "tmpfs")
        RESULTS_DIR.mkdir()
        bind(f"/proc/self/fd/{results_fd}", str(RESULTS_DIR))
        execute_programs(config, RESULTS_DIR, PROBE_SETTINGS)
    except BaseException as error:
        report_failure(error)
    os._exit(0)  # the exit of PID 1 kills all other processes in the namespace


if __name__ == "__main__":
    main(sys.argv[1])
