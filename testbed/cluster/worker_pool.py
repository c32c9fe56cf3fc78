"""The Dask workers that carry out runs: those whose machines match this one."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from typing import Any

from distributed import Client, Future

from testbed.cluster.fingerprint import Traits, difference
from testbed.cluster.task import go

JOIN_TIMEOUT = 600.0
"""seconds to wait for a usable Dask worker; clusters with a queue may start them late."""
ANSWER_TIMEOUT = 120.0
"""seconds for a Dask worker to describe its machine, from when it joins."""
PAUSE = 0.2
_START = "start its Dask worker in the project's environment"


class Roster:
    """Checks every Dask worker that joins; `slots` has the usable ones, and how many runs each takes at once."""

    def __init__(self, client: Client, order: Mapping[str, Any], here: Traits) -> None:
        """`order` asks `testbed.cluster.task_main` to describe its machine; `here` are this machine's traits."""
        self.slots: dict[str, int] = {}
        self._client, self._order, self._here = client, order, here
        self._asked: dict[str, Future[Any]] = {}
        self._threads: dict[str, int] = {}
        self._last_join = 0.0

    def update(self) -> list[str]:
        """Add Dask workers that have joined, drop those that have left, and return faults of unusable ones."""
        present = self._client.nthreads()
        for address in present.keys() - self._threads.keys():
            self._asked[address] = send(self._client, self._order, address)
            self._last_join = time.monotonic()
        for address in self._threads.keys() - present.keys():
            self._asked.pop(address, None)
            self.slots.pop(address, None)
        self._threads = present
        answered = [address for address, future in self._asked.items() if future.done()]
        return [fault for address in answered if (fault := self._check(address, self._asked.pop(address)))]

    def gather(self) -> list[str]:
        """Wait for the first usable Dask worker and the answers of all that are there, and return their faults.

        TimeoutError if none joins or none answers.
        """
        join_deadline, faults = time.monotonic() + JOIN_TIMEOUT, self.update()
        deadline = math.inf
        while not faults and (not self.slots or self._asked):
            answer_deadline = min(self._last_join, join_deadline) + ANSWER_TIMEOUT
            if self.slots:  # further workers must not keep a usable cluster waiting
                deadline = min(deadline, answer_deadline)
            else:
                deadline = answer_deadline if self._asked else join_deadline
            if time.monotonic() > deadline:
                if self.slots:
                    break  # the others are busy and may answer later
                raise TimeoutError
            time.sleep(PAUSE)
            faults = self.update()
        return faults

    def _check(self, address: str, future: Future[Any]) -> str:
        """Return what is wrong with a Dask worker; empty if it is usable."""
        try:
            answer = future.result(timeout=ANSWER_TIMEOUT)
        except Exception as error:  # for example, it cannot import this project's code
            return f"{address} cannot carry out runs: {type(error).__name__}: {error}; {_START}"
        if answer is None:
            return ""  # it is about to close
        if fault := difference(self._here, answer["traits"]) or answer["fault"]:
            return f"{answer['machine']} ({address}): {fault}"
        self.slots[address] = min(self._threads[address], answer["at_once"])
        return ""


def send(client: Client, order: Mapping[str, Any], address: str) -> Future[Any]:
    """Submit an order to this Dask worker and no other."""
    return client.submit(go, order, workers=[address], allow_other_workers=False, pure=False)
