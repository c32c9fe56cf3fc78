"""Engine lookup by name. Engines are imported on first use; their capabilities are in `testbed.spec.engines`."""

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Protocol

from testbed.spec.engines import ENGINES
from testbed.system.checks import Check
lazy from testbed.engines.emulated.engine import Timeouts
lazy from testbed.engines.hosts.coordinator import get_coordinator
lazy from testbed.engines.hosts.engine import HostsEngine
lazy from testbed.engines.live import checks as live
lazy from testbed.engines.live.engine import LiveEngine
lazy from testbed.engines.programs.engine import ProgramEngine
lazy from testbed.engines.sim.engine import SimEngine
lazy from testbed.engines.virtual import checks as virtual
lazy from testbed.engines.virtual.engine import VirtualEngine
lazy from testbed.system.dependencies import check_python

if TYPE_CHECKING:
    from testbed.engines.scheduler import ProgressCallback, WorkItem
    from testbed.spec.run import RunSpec


class Engine(Protocol):
    """Common engine interface."""

    def run(self, work: Sequence[WorkItem]) -> int:
        """Execute the runs and return the number of failures."""


def create_engine(
    run: RunSpec,
    on_progress: ProgressCallback,
    kernel: Path | None,
    jobs: int | None,
    timeout: float,
    keep_going: bool,
    pdb: bool = False,
) -> Engine:
    """Create the engine that a run requires.

    Args:
        run: A representative run.
        on_progress: Callback for progress updates.
        kernel: Path of the guest kernel, if the engine needs one.
        jobs: Maximum number of parallel runs; None to derive it from the host's resources.
        timeout: Wall-clock seconds allowed per run.
        keep_going: Train even if the measured network is out of tolerance.
        pdb: Open the debugger at an exception, on the sim engine.
    """
    info = ENGINES[run.engine]
    if info.simulated:
        return SimEngine(on_progress, jobs=jobs, timeout=timeout, pdb=pdb)
    if info.real_network:
        return HostsEngine(get_coordinator(), on_progress, timeout)
    if run.algorithm.programs:
        kernel = kernel if info.needs_kernel else None
        return ProgramEngine(kernel, on_progress, jobs=jobs, timeout=timeout, keep_going=keep_going)
    if info.real_time:
        return LiveEngine(on_progress, limits=Timeouts(timeout), keep_going=keep_going)
    assert kernel is not None
    return VirtualEngine(kernel, on_progress, jobs=jobs, limits=Timeouts(timeout), keep_going=keep_going)


def check_host(engine: str) -> list[Check]:
    """Check the host against all requirements of an engine, including optional ones."""
    if ENGINES[engine].real_time and ENGINES[engine].emulated:
        return live.check_requirements()
    if ENGINES[engine].needs_kernel:
        return virtual.check_requirements()
    return [check_python()]
