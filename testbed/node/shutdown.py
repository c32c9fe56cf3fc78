"""When a participant stops: at the horizon, when its host dies, or earlier if it is told to."""

from __future__ import annotations

import asyncio
import math
import os


class RunEnd:
    """A participant's end. All times are seconds since `start`, a moment on the loop's clock."""

    def __init__(self, start: float, horizon: float, death: float = math.inf, control: int | None = None) -> None:
        """An end earlier than the horizon may arrive on the descriptor `control`, once."""
        self._loop = asyncio.get_running_loop()
        self._start, self._horizon, self._death = start, horizon, death
        self.reached: asyncio.Future[None] = self._loop.create_future()
        """Done when the time is over."""
        self._timer = self._set()
        if control is not None:
            self._loop.add_reader(control, self._read_earlier_end, control)

    @property
    def remaining(self) -> float:
        """Seconds until the end."""
        return min(self._horizon, self._death) - (self._loop.time() - self._start)

    @property
    def dies(self) -> bool:
        """Whether the host's death comes before the horizon."""
        return self._death < self._horizon

    def _set(self) -> asyncio.TimerHandle:
        return self._loop.call_at(self._start + min(self._horizon, self._death), self._finish)

    def _finish(self) -> None:
        if not self.reached.done():
            self.reached.set_result(None)

    def _read_earlier_end(self, control: int) -> None:
        self._loop.remove_reader(control)
        if line := os.read(control, 4096):  # empty if the other end is closed
            self._horizon = float(line)
            self._timer.cancel()
            self._timer = self._set()
