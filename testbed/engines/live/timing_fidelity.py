"""Detection of host overload in real-time runs: step overruns, wake-up latency and CPU steal time.

An overloaded host would silently distort the results, so affected runs are marked as degraded. Runs in virtual time are
not affected.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from testbed.compute.shared_memory import Slot

MAX_OVERRUN = 0.02
"""Tolerated overrun as a fraction of the modelled compute time, comparable to the network tolerances."""
MAX_WAKEUP_LATENCY = 0.002
"""Tolerated mean wake-up latency in seconds, which is 5% of a typical step."""
MAX_STEAL = 0.02
"""Tolerated fraction of CPU time that the hypervisor gives to other virtual machines."""


class TimingMonitor:
    """Timing statistics of a run, collected from the first call of `record_wakeup`."""

    def __init__(self) -> None:
        self._start_ticks: tuple[int, int] | None = None
        self._max_lag = 0.0

    def record_wakeup(self, lag: float) -> None:
        """Record a wake-up latency of the mostly idle session process, in seconds."""
        if self._start_ticks is None:
            self._start_ticks = _read_cpu_ticks()
        else:  # the first wake-up is delayed by network set-up
            self._max_lag = max(self._max_lag, lag)

    def summarise(self, slots: Sequence[Slot]) -> dict[str, Any]:
        """Return the `fidelity.json` entries: statistics as `punctuality`, and warnings as `degraded`."""
        workers = [slot for slot in slots[:-1:2] if slot.header[Slot.TIMED_STEPS]]
        num_steps = sum(int(slot.header[Slot.TIMED_STEPS]) for slot in workers)
        num_late = sum(int(slot.header[Slot.LATE_STEPS]) for slot in workers)
        modelled_time = sum(float(slot.floats[Slot.MODELLED_TIME]) for slot in workers)
        excess = sum(float(slot.floats[Slot.OVERRUN]) for slot in workers)
        overrun = excess / modelled_time if modelled_time else None  # undefined without modelled step times
        mean_lag = sum(float(slot.floats[Slot.WAKE_LATENCY]) for slot in workers) / max(1, num_steps)
        max_lag = max([self._max_lag, *(float(slot.floats[Slot.MAX_WAKE_LATENCY]) for slot in workers)])
        steal = self._compute_steal()
        warnings = []
        if not num_steps:
            warnings.append("no worker completed a step: the machine is too slow or the run is too short")
        if overrun is not None and overrun > MAX_OVERRUN:
            warnings.append(
                f"computation took {overrun:.1%} longer than modelled, in {num_late} of {num_steps} steps: "
                "this machine is too slow or too busy for this many workers"
            )
        if mean_lag > MAX_WAKEUP_LATENCY:
            warnings.append(f"mean wake-up latency was {mean_lag * 1e3:.1f} ms: this machine is too busy")
        if steal > MAX_STEAL:
            warnings.append(f"{steal:.0%} of CPU time was stolen by other virtual machines on the same host")
        stats = {
            "steps": num_steps, "steps_late": num_late, "overtime": overrun, "woken_late": mean_lag,
            "woken_latest": max_lag, "stolen": steal,
        }  # fmt: skip
        return {"punctuality": stats, "degraded": warnings}

    def _compute_steal(self) -> float:
        """Return the fraction of CPU time stolen since the first wake-up."""
        if self._start_ticks is None:
            return 0.0
        (steal, total), (start_steal, start_total) = _read_cpu_ticks(), self._start_ticks
        return (steal - start_steal) / max(1, total - start_total)


def _read_cpu_ticks() -> tuple[int, int]:
    """Return the steal and total CPU ticks since boot."""
    _, *fields = Path("/proc/stat").read_text().split("\n", 1)[0].split()
    ticks = [int(field) for field in fields[:8]]  # the guest fields are already included in user and nice
    return ticks[7], sum(ticks)
