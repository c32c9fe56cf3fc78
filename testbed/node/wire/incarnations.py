"""Identification of a node's successive processes, so that no connection spans a restart.

A process is identified by its start time. A session comprises all connections between two processes.
"""

from collections.abc import Callable, Mapping
from typing import Any


class Incarnation:
    """One process of a node, which started at `start_time` on the run's `clock`.

    Before the time `first_outage`, there is only one process per node, and sessions need no description.
    """

    def __init__(
        self, start_time: float, clock: Callable[[], float], on_restart: Callable[[str], None],
        first_outage: float = 0.0,
    ) -> None:  # fmt: skip
        self._first_outage = first_outage
        self._start_time, self._clock, self._on_restart = start_time, clock, on_restart
        self._peer_starts: dict[str, float] = {}
        self._session_starts: dict[str, float] = {}

    def get_peer_start(self, peer: str) -> float | None:
        """Return the start time of a peer, or None if it has not connected to this process."""
        return self._peer_starts.get(peer)

    def begin_session(self, peer: str) -> None:
        """Record the first attempt to connect to a peer."""
        self._session_starts.setdefault(peer, max(self._clock(), self._start_time))

    def describe_session(self, peer: str) -> dict[str, Any]:
        """Return the fields that identify a session in a HELLO frame."""
        if self._clock() < self._first_outage:
            return {}
        return {"start": self._start_time, "since": self._session_starts[peer], "to": self._peer_starts.get(peer)}

    def accept(self, peer: str, hello: Mapping[str, Any], is_lost: bool, discard_session: Callable[[], None]) -> bool:
        """Return whether an incoming connection belongs to the current processes, and handle a restart of the peer."""
        hello = {"start": 0.0, "since": 0.0, "to": None, **hello}
        start, known = hello["start"], self._peer_starts.get(peer)
        is_for_predecessor = (hello["since"] if hello["to"] is None else hello["to"]) < self._start_time
        if is_for_predecessor or (known is not None and start < known):
            return False
        if start != known:
            self._peer_starts[peer] = start
            is_outdated = known is not None or self._session_starts.get(peer, start) < start or (is_lost and start > 0)
            if is_outdated:
                discard_session()
                self._session_starts.pop(peer, None)
            if is_outdated or start > self._start_time:
                self._on_restart(peer)
        return True
