"""The times at which a script takes its steps, as far as they can be known without running its commands."""

import math
from typing import Any


class Timeline:
    """A script's clock, in seconds. It is infinite after a wait of unknown length, such as that for a program."""

    def __init__(self) -> None:
        self.now = 0.0
        self._origin = 0.0
        """When the first program started, or else the network."""
        self._has_program = False
        self._num_uses = 0
        """Programs and waits so far. The network is in use during each."""

    def start_network(self) -> None:
        """Start the clock. Earlier programs have only prepared the network."""
        self.now = self._origin = 0.0
        self._has_program = False

    def start_program(self, time: float) -> float:
        """Note that a program starts at `time`, and return that time, which is known for the first program."""
        self.note_use()
        if not self._has_program:
            if time == math.inf:
                time = self.now = 0.0
            self._origin = time
            self._has_program = True
        return time

    def note_use(self) -> None:
        """Note that the network is in use, so that earlier changes are not just clean-up."""
        self._num_uses += 1

    def wait(self, seconds: float = math.inf) -> None:
        """Advance the clock."""
        self.wait_until(self.now + seconds, is_use=True)

    def wait_until(self, time: float, is_use: bool) -> None:
        """Advance the clock to `time`, unless that has passed. `is_use` tells whether a program or a wait ends then."""
        self.now = max(self.now, time)
        if is_use:
            self.note_use()

    def stamp(self, time: float) -> dict[str, Any]:
        """Return the fields of a step that happens at `time`."""
        return {"clock": time, "num_uses": self._num_uses, "follows_program": self._has_program}

    def resolve(self, step: dict[str, Any]) -> None:
        """Complete a step once the script has ended. `at` is its time in a run, and is infinite if it is unknown."""
        is_in_thread = step["is_in_thread"]
        if self._has_program and not (step["follows_program"] or is_in_thread):
            step["at"] = 0.0
        else:
            step["at"] = max(0.0, round(step["clock"] - self._origin, 6))
        step["is_cleanup"] = step["num_uses"] == self._num_uses and not is_in_thread
