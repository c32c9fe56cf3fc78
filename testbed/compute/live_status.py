"""Status exchange between a run and the main process through shared memory.

Reporting progress on the guest console instead would affect virtual time.
"""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from testbed.compute.shared_memory import Slot, SlotLayout


class LiveStatus:
    """Status view of the shared-memory file at `path`. `ports` must be in the order used by the guest."""

    def __init__(self, path: Path, layout: SlotLayout, workers: Sequence[str], ports: Sequence[str]) -> None:
        with path.open("r+b") as file:
            slots = layout.map(file.fileno())
        # Each node has two slots, with workers last. The observer's slot follows.
        self._workers = dict(zip(workers, slots[:-1:2][-len(workers) :], strict=True))
        self._status, self._ports = slots[-1], ports
        self._slots = slots
        self._clocks = self._read_clocks()

    @property
    def is_waiting(self) -> bool:
        """Whether the guest is paused for a gradient or an evaluation."""
        return any(slot.header[Slot.IS_WAITING] for slot in self._slots)

    @property
    def is_computing(self) -> bool:
        """Whether a worker is in a job."""
        return any(slot.header[Slot.IS_COMPUTING] for slot in self._workers.values())

    def poll_clocks(self) -> bool:
        """Return whether virtual time has advanced since the last call."""
        previous = self._clocks
        self._clocks = self._read_clocks()
        return self._clocks != previous

    def _read_clocks(self) -> list[float]:
        return [slot.floats.item(Slot.CLOCK) for slot in self._slots[::2]]

    def set_stopped(self) -> None:
        """Tell the compute processes to abandon the run's jobs and evaluations."""
        self._status.header[Slot.IS_STOPPED] = 1

    def set_evaluated(self, count: int, target_reached: bool) -> None:
        """Publish the number of evaluated models and whether any has reached the target."""
        self._status.header[Slot.TARGET_REACHED] = target_reached  # must precede the polled counter
        self._status.header[Slot.NUM_EVALUATED] = count

    def read_position(self) -> tuple[float, int, int]:
        """Return the time at which the latest job started, the number of samples processed, and the latest round."""
        jobs = self._slots[:-1:2]
        time = max(0.0, *(slot.floats.item(Slot.TIME) for slot in jobs))
        samples = sum(slot.header.item(Slot.SAMPLES) for slot in jobs)
        return time, samples, max(slot.header.item(Slot.ROUND) for slot in jobs)

    def read_progress(self, time: float) -> dict[str, dict[str, Any]]:
        """Return the `Progress` fields for sample counts, compute utilisation and busiest ports at `time` seconds."""
        busiest = zip(self._status.header[Slot.PORTS], self._status.floats[Slot.UTILISATION], strict=True)
        busy_times = {name: float(slot.floats[Slot.BUSY_TIME]) for name, slot in self._workers.items()}
        return {
            "samples": {name: int(slot.header[Slot.SAMPLES]) for name, slot in self._workers.items()},
            "computing": {name: round(min(1.0, t / time), 3) if time > 0 else 0.0 for name, t in busy_times.items()},
            "fullest": {self._ports[index]: round(float(load), 3) for index, load in busiest if load > 0},
        }
