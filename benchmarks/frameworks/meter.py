"""Measurement of the time and the bytes sent per step. It works in any interpreter and needs no testbed."""

import json
import time
from pathlib import Path

WARM_UP, STEPS = 3, 8
"""Number of steps to skip, and to run in total."""


class Meter:
    """Prints the mean of the steps after the warm-up, once `step` has been called `STEPS` times."""

    def __init__(self) -> None:
        self._readings: list[tuple[float, int]] = []

    def step(self) -> None:
        """Record the end of a step."""
        counters = Path("/sys/class/net").glob("*eth*/statistics/tx_bytes")
        self._readings.append((time.monotonic(), sum(int(file.read_text()) for file in counters)))
        if len(self._readings) == STEPS:
            first, last = self._readings[WARM_UP - 1], self._readings[-1]
            seconds, sent = ((new - old) / (STEPS - WARM_UP) for old, new in zip(first, last, strict=True))
            print("measured:", json.dumps({"seconds": seconds, "bytes": sent}), flush=True)
