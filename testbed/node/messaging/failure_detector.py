"""Heartbeat-based detection of peers that stop responding without resetting their connections."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

from testbed.api import PeerLostError
from testbed.node.tasks import TaskSet

PING, PONG = "\0ping", "\0pong"
MAX_LATENESS = 0.01
"""Timer lateness, as a fraction of the timeout, above which the node assumes that it was paused itself."""


class FailureDetector:
    """Detector that pings a peer after half a timeout of silence and suspects it after the other half.

    Suspicion closes no connection and drops no message. It ends when any message arrives from the peer. Until
    `is_active` returns true, pings count as answered without being sent.
    """

    def __init__(
        self, timeout: float, tasks: TaskSet, ping: Callable[[str], object], on_suspect: Callable[[str, str], None],
        is_active: Callable[[], bool] = lambda: True,
    ) -> None:  # fmt: skip
        self.is_active = is_active
        self._timeout, self._tasks, self._ping, self._on_suspect = timeout, tasks, ping, on_suspect
        self._loop = asyncio.get_running_loop()
        self._reason = f"no response for {timeout:g} s"
        self._last_heard: dict[str, float] = {}
        self._monitors: dict[str, asyncio.Task[None]] = {}
        """Task for each monitored peer. It finishes when the peer is suspected."""

    def watch(self, peer: str) -> None:
        """Start monitoring a peer, unless it is monitored or suspected already."""
        if peer not in self._monitors:
            self._last_heard[peer] = self._loop.time()
            self._monitors[peer] = self._tasks.start(self._monitor(peer))

    def forget(self, peer: str) -> None:
        """Stop monitoring or suspecting a peer."""
        if (monitor := self._monitors.pop(peer, None)) is not None:
            monitor.cancel()

    def is_suspected(self, peer: str) -> bool:
        return (monitor := self._monitors.get(peer)) is not None and monitor.done()

    def is_silent(self, peer: str, since: float) -> bool:
        """Return whether nothing has arrived from a peer after a time on the event loop's clock."""
        return self._last_heard.get(peer, since) <= since

    def record_message(self, peer: str) -> bool:
        """Record a message from a peer, and return whether the peer was suspected."""
        if was_suspected := self.is_suspected(peer):
            self.forget(peer)
            self.watch(peer)
        self._last_heard[peer] = self._loop.time()
        return was_suspected

    async def guard(self, peer: str, send: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Wait for a send to a peer. If the peer becomes suspected, the send continues in the background.

        Raises:
            PeerLostError: If the peer is or becomes suspected, or the send fails.
        """
        self.watch(peer)
        if self.is_suspected(peer):
            raise PeerLostError(peer, self._reason)
        task, monitor = self._tasks.start(send()), self._monitors[peer]
        task.add_done_callback(lambda _: task.cancelled() or task.exception())  # it may outlive this call
        try:
            await asyncio.wait((task, monitor), return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            task.cancel()
            raise
        if not task.done() and not monitor.cancelled():
            raise PeerLostError(peer, self._reason)
        await task

    async def _monitor(self, peer: str) -> None:
        interval = self._timeout / 2
        while True:
            heard = self._last_heard[peer]
            await asyncio.sleep(heard + interval - self._loop.time())
            if self._last_heard[peer] != heard:
                continue
            if not self.is_active():
                self._last_heard[peer] = self._loop.time()
                continue
            self._ping(peer)
            due = self._loop.time() + interval
            await asyncio.sleep(interval)
            if self._last_heard[peer] == heard and self._loop.time() <= due + MAX_LATENESS * self._timeout:
                self._on_suspect(peer, self._reason)
                return
