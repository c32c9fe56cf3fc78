"""Status that a run and the command share through the slots while the run goes on.

The run reports its progress there because longer lines on a guest's console would change its timing.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from testbed.compute.shared_memory import Slot, Slots


class LiveStatus:
    """A view of the slots in the file `memory`. `ports` are the network's, in the guest's order."""

    def __init__(self, memory: Path, slots: Slots, workers: Sequence[str], ports: Sequence[str]) -> None:
        with memory.open("r+b") as file:
            mapped = slots.map(file.fileno())
        # Two slots for each node, the workers last; then the spectator's.
        self._workers = dict(zip(workers, mapped[:-1:2][-len(workers) :], strict=True))
        self._last, self._ports = mapped[-1], ports

    def set_evaluated(self, evaluated: int, reached: bool) -> None:
        """Tell the run how many of its models are evaluated, and whether one was as good as the target."""
        self._last.integers[Slot.REACHED] = reached  # before the number, which the run waits for
        self._last.integers[Slot.EVALUATED] = evaluated

    def at(self, time: float) -> dict[str, dict[str, Any]]:
        """Return `samples`, `computing` and `fullest` as in `testbed.record.progress.Progress`; `time` is in
        seconds.
        """
        fullest = zip(self._last.integers[Slot.PORTS], self._last.floats[Slot.USED], strict=True)
        return {
            "samples": {name: int(slot.integers[Slot.SAMPLES]) for name, slot in self._workers.items()},
            "computing": {
                name: round(min(1.0, float(slot.floats[Slot.BUSY]) / time), 3) if time > 0 else 0.0
                for name, slot in self._workers.items()
            },
            "fullest": {self._ports[number]: round(float(used), 3) for number, used in fullest if used > 0},
        }
