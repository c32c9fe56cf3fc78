"""Whether a run in real time was slowed down by its machine: overlong steps, late wake-ups, stolen processor time.

On a virtual clock none of this can happen. Here a machine that is too small, or busy with something else, would
silently give wrong results, so a run that was slowed down is marked.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from testbed.compute.shared_memory import Slot

MOST_OVERTIME = 0.02
"""share of the modelled computing time, as the network's tolerances are a few per cent."""
MOST_LATE = 0.002
"""seconds by which a worker may be woken late on average: a twentieth of a usual step."""
MOST_STOLEN = 0.02
"""share of the processors' time that the hypervisor may give to other virtual machines."""


class Punctuality:
    """The punctuality of one run, measured from the first call of `woke` on."""

    def __init__(self) -> None:
        self._ticks: tuple[int, int] | None = None
        self._latest = 0.0

    def woke(self, late: float) -> None:
        """Note that the session, which has almost nothing to do, was woken `late` seconds late."""
        if self._ticks is None:
            self._ticks = _ticks()
        else:  # the first is late because the session was busy building the network
            self._latest = max(self._latest, late)

    def verdict(self, slots: Sequence[Slot]) -> dict[str, Any]:
        """Return, for `fidelity.json`, the numbers as `punctuality` and a sentence for each excess as `degraded`."""
        workers = [slot for slot in slots[:-1:2] if slot.integers[Slot.STEPS_DUE]]
        due = sum(int(slot.integers[Slot.STEPS_DUE]) for slot in workers)
        late = sum(int(slot.integers[Slot.STEPS_LATE]) for slot in workers)
        modelled = sum(float(slot.floats[Slot.MODELLED]) for slot in workers)
        over = sum(float(slot.floats[Slot.OVERTIME]) for slot in workers)
        overtime = over / modelled if modelled else None  # without modelled step times none is too long
        woken = sum(float(slot.floats[Slot.WOKEN_LATE]) for slot in workers) / max(1, due)
        latest = max([self._latest, *(float(slot.floats[Slot.WOKEN_LATEST]) for slot in workers)])
        stolen = self._stolen()
        faults = []
        if not due:
            faults.append("no worker had finished a step when the run was over: machine too slow, or run too short")
        if overtime is not None and overtime > MOST_OVERTIME:
            faults.append(
                f"computing took {overtime:.1%} longer than modelled, in {late} of {due} steps: "
                "this machine is too slow or too busy for so many workers"
            )
        if woken > MOST_LATE:
            faults.append(f"workers were woken {woken * 1e3:.1f} ms late on average: this machine is too busy")
        if stolen > MOST_STOLEN:
            faults.append(f"{stolen:.0%} of the processors' time went to other virtual machines on the same host")
        numbers = {
            "steps": due, "steps_late": late, "overtime": overtime, "woken_late": woken, "woken_latest": latest,
            "stolen": stolen,
        }  # fmt: skip
        return {"punctuality": numbers, "degraded": faults}

    def _stolen(self) -> float:
        """Return the share of processor time stolen since the first second."""
        if self._ticks is None:
            return 0.0
        (stolen, total), (first_stolen, first_total) = _ticks(), self._ticks
        return (stolen - first_stolen) / max(1, total - first_total)


def _ticks() -> tuple[int, int]:
    """Return the stolen and the total processor time since the machine started."""
    _, *fields = Path("/proc/stat").read_text().split("\n", 1)[0].split()
    numbers = [int(field) for field in fields[:8]]  # the fields after these are included in the first two
    return numbers[7], sum(numbers)
