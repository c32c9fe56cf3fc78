"""A node's view of which peers are alive, which changes only in response to the network.

A peer is lost when its connection is reset or refused, until a restarted process connects to this node. It also counts
as lost while the failure detector suspects it.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from typing import TYPE_CHECKING, Any

from testbed.api import MembershipEvent, Message, PeerLostError, Vector
from testbed.api.tensors import TensorMessage, get_payload
from testbed.node.messaging.failure_detector import PING, PONG, FailureDetector
from testbed.node.messaging.point_to_point import CURRENT_MODEL, PointToPointMixin
from testbed.node.placement import Participants
from testbed.spec import note_names
from testbed.spec.run import RunSpec

JOIN = "\0join"
"""Tag of the message with which a restarted node opens a connection to another node."""


class MembershipMixin(PointToPointMixin):
    """Mixin that adds membership to a node."""

    workers: Sequence[str]
    server: str
    _run: RunSpec
    _participants: Participants

    if TYPE_CHECKING:  # implemented by the node

        def now(self) -> float: ...

        def log(self, name: str, value: float, peer: str = "") -> None: ...

        def initial_model(self) -> Vector: ...

    def _init_membership(self) -> None:
        self.restarted, self.has_outages = False, self._run.expects_failures
        self.is_ending: Callable[[], bool] = lambda: False
        """Predicate for the end of the run, when peers close their connections without having failed."""
        self._awaits_model = False
        self._restarts: Counter[str] = Counter()
        self._absorbed: set[str] = set()
        self.has_heard_peers = False
        """Whether a message has arrived from a node other than the server."""
        self._reset_membership()

    def _reset_membership(self) -> None:
        """Forget what the algorithm has registered. The node's tasks must have been cancelled."""
        self._published.clear()
        self._pull_requests.clear()
        self._listeners: list[Callable[[str, MembershipEvent], None]] = []
        self._peer_waiters: list[asyncio.Future[str]] = []
        self._stall: tuple[float, Sequence[str]] | None = None
        self._detector: FailureDetector | None = None
        if self._run.detects_failures:
            ping = partial(self.post, tag=PING)
            start = self._run.heartbeat_start
            timeout = self._run.failure_timeout
            self._detector = FailureDetector(timeout, self.tasks, ping, self._on_suspect, lambda: self.now() >= start)

    # Interface for algorithms

    @cached_property
    def peers(self) -> Sequence[str]:
        return [name for name in self.workers if name != self.name]

    @property
    def live_workers(self) -> Sequence[str]:
        return self._filter_live(self.workers)

    @property
    def live_peers(self) -> Sequence[str]:
        return self._filter_live(self.peers)

    def _filter_live(self, names: Sequence[str]) -> Sequence[str]:
        lost = self.mailbox.lost_peers
        return [name for name in names if name not in lost] if lost else names

    def is_alive(self, peer: str) -> bool:
        return peer not in self.mailbox.lost_peers

    def on_membership_change(self, callback: Callable[[str, MembershipEvent], None]) -> None:
        self._listeners.append(self._isolate(callback))

    async def wait_for_peer(self) -> str:
        future: asyncio.Future[str] = asyncio.get_running_loop().create_future()
        self._peer_waiters.append(future)
        return await future

    async def find_unresponsive(self, peers: Sequence[str], timeout: float) -> list[str] | None:
        if self._detector is None:
            return None
        live = self._filter_live(peers)
        is_active = self._detector.is_active()
        for peer in live:
            self._watch(peer)
            if is_active:
                self.post(peer, PING)
        start = asyncio.get_running_loop().time()
        await asyncio.sleep(max([timeout, *(3 * self._participants.get_rtt(self.name, peer) for peer in live)]))
        return [peer for peer in peers if is_active and self._detector.is_silent(peer, start)]

    async def join(self, get_model: Callable[[], Any]) -> Any:
        model = self._get_first_model()
        for peer in self._participants.sort_by_rtt(self.name, self.peers) if self.restarted else ():
            with suppress(PeerLostError):
                message = await self.pull(peer, name=CURRENT_MODEL)
                if len(get_payload(message)):  # empty if it is joining too
                    model = message.tensors if isinstance(message, TensorMessage) else message.vector
                    break
        else:
            if self.restarted:
                self.log(note_names.FROM_SCRATCH, 1)
        self._get_model = get_model
        return model

    def _get_first_model(self) -> Any:
        return self.initial_model()

    def log_accepted(self, worker: str, version: int) -> None:
        self.log(note_names.ACCEPTED, version, worker)

    def set_stalled(self, peers: Sequence[str]) -> None:
        since = self.now() if self._stall is None else self._stall[0]
        self._stall = (since, list(peers)) if peers else None

    # Interface for engines

    def announce_restart(self) -> None:
        """Notify the other nodes of a restart. If there is a server, workers do not notify each other."""
        self.restarted = self._awaits_model = True
        self.log(note_names.RESTARTED, 1)
        skipped = {self.name, *(self.workers if self.server and self.name in self.workers else ())}
        for name in self.indices:
            if name not in skipped:
                self.post(name, JOIN)

    def record_stall(self) -> None:
        """Record the peers for which this node is still waiting."""
        if self._stall is not None:
            (since, peers), self._stall = self._stall, None
            for peer in peers:
                self.log(note_names.STALLED, since, peer)

    def is_expected(self, error: BaseException) -> bool:
        """Return whether an exception results from the failure of a host rather than from a bug."""
        return isinstance(error, PeerLostError) and self.has_outages and error.peer in self.indices

    def absorb_error(self, error: BaseException) -> bool:
        """Record the unhandled error of a background task if it is expected, and return whether it is."""
        if isinstance(error, PeerLostError) and self.is_expected(error):
            if error.peer not in self._absorbed and not self.is_ending():
                self._absorbed.add(error.peer)
                self.log(note_names.TASK_ENDED, 1, error.peer)
            return True
        return False

    def on_peer_lost(self, peer: str, reason: str) -> None:
        """Handle a reset or refused connection, after processing the peer's pending messages."""
        if self._detector is not None:
            self._detector.forget(peer)
        self._processor.aggregate(peer, 0, partial(self._mark_lost, peer, reason, True))

    def on_peer_restarted(self, peer: str) -> None:
        """Handle the first connection from a restarted peer."""
        self._restarts[peer] += 1
        if self._detector is not None:
            self._detector.forget(peer)
        self._processor.aggregate(peer, 0, partial(self._mark_alive, peer, "restarted"))

    def handle_control(self, message: Message) -> bool:
        if message.tag == PING:
            self.post(message.sender, PONG)
        return message.tag in (JOIN, PING, PONG) or super().handle_control(message)

    # State changes

    def _is_monitored(self, peer: str) -> bool:
        """Return whether the detector covers a peer. Nodes wait for the server, since nothing can replace it."""
        return peer not in (self.name, self.server) and peer in self.indices

    def _watch(self, peer: str) -> None:
        if self._detector is not None and self._is_monitored(peer) and self.is_alive(peer):
            self._detector.watch(peer)

    def _observe(self, sender: str, vector: Vector) -> None:
        """Update the membership on the arrival of a message."""
        self.has_heard_peers |= sender != self.server
        if self._awaits_model and len(vector) >= len(self.initial_model()):
            self._awaits_model = False
            self.log(note_names.REJOINED, 1, sender)
        if self._detector is not None and self._is_monitored(sender) and self._detector.record_message(sender):
            self._processor.aggregate(sender, 0, partial(self._mark_alive, sender, "recovered"))

    def _on_suspect(self, peer: str, reason: str) -> None:
        self._processor.aggregate(peer, 0, partial(self._mark_lost, peer, reason, False))

    def _mark_lost(self, peer: str, reason: str, is_disconnected: bool) -> None:
        if self.is_ending():
            return
        was_alive = self.is_alive(peer)
        self._fail_operations(peer, reason, is_disconnected)
        if was_alive and peer in self.indices:
            self._notify(peer, "lost")

    def _mark_alive(self, peer: str, event: MembershipEvent) -> None:
        if event == "restarted" or peer not in self._disconnected:
            self._resume_operations(peer, event == "restarted")
            self._notify(peer, event)
            waiters, self._peer_waiters = self._peer_waiters, []
            for future in waiters:
                if not future.done():
                    future.set_result(peer)

    def _notify(self, peer: str, event: MembershipEvent) -> None:
        self.log(note_names.PEER_LOST if event == "lost" else note_names.PEER_JOINED, 1, peer)
        for callback in self._listeners:
            callback(peer, event)
