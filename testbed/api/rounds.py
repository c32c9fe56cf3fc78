"""Distribution of a model and collection of updates by a server, in the presence of failures and stragglers."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Annotated, Any

from annotated_types import Ge, Le

from testbed.api.datatypes import Content, MembershipEvent, Message, Seconds, Vector
from testbed.api.errors import DeadlineExceededError, PeerLostError
from testbed.api.node import Node, Task
from testbed.api.start import omit_initial_model, send_model
from testbed.api.tensors import copy_payload

PROBES_PER_TIMEOUT = 4
"""Number of times per timeout that a server checks whether the sampled workers that it awaits still respond."""


@dataclass(frozen=True, kw_only=True)
class RoundOptions:
    """Base class for the hyperparameters of an algorithm that can finish a round without all workers."""

    timeout: Annotated[Seconds, Ge(0), Le(1_000_000)] | None = None
    """Seconds after which a round ends with a quorum of updates (extension); by default it awaits all live workers."""
    quorum: Annotated[int, Ge(1), Le(1_000_000)] | None = None
    """Minimum number of updates per round (extension); defaults to 1 with a timeout, and otherwise to all workers."""

    @property
    def is_elastic(self) -> bool:
        """Whether a round can end without some of its workers."""
        return self.timeout is not None or self.quorum is not None

    def get_quorum(self, num_workers: int) -> int:
        """Return the quorum of a round.

        Args:
            num_workers: Number of workers that are asked for an update.
        """
        return min(self.quorum or (num_workers if self.timeout is None else 1), num_workers)


def sample_workers(node: Node, count: int, *, avoid_lost: bool) -> list[str]:
    """Sample workers uniformly and return them in rank order. Lost workers fill in if too few others remain."""
    if count >= len(node.workers):
        return list(node.workers)
    pool = node.live_workers if avoid_lost else node.workers
    if len(pool) < count:
        chosen = {*pool, *[name for name in node.workers if not node.is_alive(name)][: count - len(pool)]}
        return [name for name in node.workers if name in chosen]
    return [pool[index] for index in sorted(node.selection_rng.choice(len(pool), count, replace=False).tolist())]


@dataclass
class _Round:
    """A round that may end without some of its workers."""

    tag: str
    version: int
    quorum: int
    invited: list[str]
    received: dict[str, Message] = field(default_factory=dict)
    unresponsive: Sequence[str] = ()
    """Invited workers that did not answer the latest probe, although they may not count as lost yet."""
    is_overdue: bool = False
    """Whether all live workers have had their time."""

    @property
    def missing(self) -> list[str]:
        return [worker for worker in self.invited if worker not in self.received]


class Rounds:
    """The server's side of synchronous rounds.

    A round ends when it has a quorum of updates and either all live workers have replied or the timeout has passed.
    Late updates are dropped. A worker that restarts receives the current model at once and may still join the round.
    If too few of a round's sampled workers respond for a quorum, a sole server samples replacements.

    Args:
        node: The server.
        options: Hyperparameters. Unless they derive from `RoundOptions`, every round waits for all workers.
    """

    def __init__(self, node: Node, options: object = None) -> None:
        self._node, self._options = node, options if isinstance(options, RoundOptions) else RoundOptions()
        self._latest: tuple[str, Vector | None, int, dict[str, Any] | None] | None = None
        self._first_version: int | None = None
        self._recipients: Sequence[str] = ()
        self._outdated: set[str] = set()
        """Recipients to which the latest model has not been sent."""
        self._senders: dict[str, Task[None]] = {}
        self._round: _Round | None = None
        self._can_replace = self._options.is_elastic and list(node.members("server")) == [node.name]
        node.on_membership_change(self._on_change)

    def sample(self, count: int) -> list[str]:
        """Sample workers uniformly. With a timeout or quorum, lost workers are chosen only if too few others remain.

        Args:
            count: Number of workers.

        Returns:
            Their names in rank order.
        """
        return sample_workers(self._node, count, avoid_lost=self._options.is_elastic)

    def offer(
        self,
        workers: Sequence[str],
        tag: str,
        model: Content,
        *,
        version: int,
        meta: dict[str, Any] | None = None,
    ) -> None:
        """Set the model that restarted workers receive, without sending it to the others.

        Args:
            workers: Workers that already have the model.
            tag: Message tag.
            model: Model to send, or None for a request without one.
            version: Version of the model.
            meta: JSON-serialisable metadata.
        """
        self._latest = tag, None if model is None else copy_payload(model), version, meta
        self._recipients, self._outdated = workers, set()
        if self._first_version is None:
            self._first_version = version

    @staticmethod
    async def join(node: Node, tag: str) -> tuple[Vector, int]:
        """Return a worker's first model and its version: the initial model or, after a restart, the one on `offer`.

        Args:
            node: The worker.
            tag: Tag of the server's models.
        """
        message = await recv_latest(node, tag, node.server) if node.restarted else None
        return (message.vector, message.version) if message else (node.initial_model(), 0)

    async def broadcast(
        self,
        workers: Sequence[str],
        tag: str,
        model: Content,
        *,
        version: int,
        meta: dict[str, Any] | None = None,
    ) -> None:
        """Send a model to the live workers among `workers`, and to the others when they return.

        With a timeout, this does not block, and a worker whose link is still busy skips to the latest model.
        The initial model is not downloaded; see `send_model`.

        Args:
            workers: Destination workers.
            tag: Message tag.
            model: Model to send, or None for a request without one.
            version: Version of the model.
            meta: JSON-serialisable metadata.
        """
        node = self._node
        self.offer(workers, tag, model, version=version, meta=meta)
        live = [worker for worker in workers if node.is_alive(worker)]
        if self._options.timeout is None:
            self._outdated = set(workers).difference(live)
            if model is not None and version == self._first_version:
                model, meta = omit_initial_model(node, live, model, meta)
            with suppress(PeerLostError):
                await node.broadcast(live, tag, model, version=version, meta=meta)
        else:
            self._outdated = set(workers)
            for worker in live:
                self._update(worker)

    async def gather(self, tag: str, workers: Sequence[str], *, version: int, record: bool = True) -> list[Message]:
        """Receive the updates of a round. The timeout starts with this call.

        Args:
            tag: Tag to match.
            workers: Workers that were asked for an update.
            version: Version to match.
            record: Whether to record the updates as accepted, if a timeout or quorum may drop others.

        Returns:
            At most one update per worker, in the order of `workers`, followed by those of any replacements.
        """
        node, options = self._node, self._options
        expiry = None if options.timeout is None else node.now() + options.timeout
        updates = None
        if not (self._can_replace and node.has_outages and len(workers) < len(node.workers)):
            with suppress(PeerLostError, DeadlineExceededError):
                updates = await node.gather(tag, workers, version=version, deadline=options.timeout)
        if updates is None:
            updates = await self._gather_quorum(tag, workers, version, expiry)
            node.discard(tag, node.workers, version)
        if record and options.is_elastic:
            for update in updates:
                node.log_accepted(update.sender, version)
        return updates

    async def _gather_quorum(
        self, tag: str, workers: Sequence[str], version: int, expiry: float | None
    ) -> list[Message]:
        node, timeout = self._node, self._options.timeout
        self._round = current = _Round(tag, version, self._options.get_quorum(len(workers)), list(workers))
        needs_probes = node.has_outages and self._list_spare(current)
        prober = node.spawn(self._probe(current, timeout / PROBES_PER_TIMEOUT)) if timeout and needs_probes else None
        try:
            self._review()
            for worker in current.invited:  # replacements are appended meanwhile
                remaining = None if expiry is None else expiry - node.now()
                if worker not in current.received and (remaining is None or remaining > 0):
                    with suppress(PeerLostError, DeadlineExceededError):
                        current.received[worker] = await node.recv(tag, worker, version=version, deadline=remaining)
            current.is_overdue = True
            self._review()
            while len(current.invited) - len(current.missing) < current.quorum:
                message = await node.recv(tag, version=version)
                current.received.setdefault(message.sender, message)
                self._review()
            return [current.received[worker] for worker in current.invited if worker in current.received]
        finally:
            self._round = None
            if prober is not None:
                prober.cancel()

    def _review(self) -> None:
        """Collect the queued updates. If a quorum is out of reach, invite replacements or else report a stall."""
        node, current = self._node, self._round
        if current is None:
            return
        while (message := node.poll(current.tag, version=current.version)) is not None:
            current.received.setdefault(message.sender, message)
        lost = [worker for worker in current.missing if not node.is_alive(worker)]
        absent = {*lost, *(worker for worker in current.unresponsive if worker not in current.received)}
        shortfall = current.quorum - len(current.invited) + len(absent)
        if shortfall > 0 and (spare := self._list_spare(current)):
            for index in sorted(node.rng.choice(len(spare), min(shortfall, len(spare)), replace=False)):
                current.invited.append(spare[index])
                self._add_recipient(spare[index])
        if current.is_overdue:
            node.set_stalled(lost if len(current.invited) - len(lost) < current.quorum else ())

    def _list_spare(self, current: _Round) -> list[str]:
        """Return the live workers that could replace an invited one."""
        invited = set(current.invited)
        can_replace = self._can_replace and self._latest is not None
        return [worker for worker in self._node.live_workers if worker not in invited] if can_replace else []

    async def _probe(self, current: _Round, interval: float) -> None:
        """Find silent workers within the round's timeout, which may be much shorter than the failure timeout."""
        await self._node.sleep(interval)
        while (silent := await self._node.find_unresponsive(current.missing, interval)) is not None:
            current.unresponsive = silent
            self._review()

    def _add_recipient(self, worker: str) -> None:
        self._recipients = [*self._recipients, worker]
        self._outdated.add(worker)
        self._update(worker)

    def _on_change(self, peer: str, event: MembershipEvent) -> None:
        self._review()
        if event == "restarted" and peer in self._recipients:
            self._outdated.add(peer)
        if event != "lost" and peer in self._outdated:
            self._update(peer)

    def _update(self, worker: str) -> None:
        if worker not in self._senders or self._senders[worker].done:
            self._senders[worker] = self._node.spawn(self._send_latest(worker))

    async def _send_latest(self, worker: str) -> None:
        while worker in self._outdated and self._latest is not None and self._node.is_alive(worker):
            self._outdated.remove(worker)
            tag, model, version, meta = self._latest
            if model is not None and version == self._first_version:
                model, meta = omit_initial_model(self._node, [worker], model, meta)
            await self._node.post(worker, tag, model, version=version, meta=meta)


async def gather_quorum(
    node: Node, tag: str, workers: Sequence[str], *, quorum: int, version: int, grace: float | Callable[[], float] = 0.0
) -> list[Message]:
    """Receive updates like `Node.gather_some`, but wait for workers to return if too few remain for a quorum.

    The updates are recorded as accepted.

    Args:
        node: The server.
        tag: Tag to match.
        workers: Workers to receive from.
        quorum: Minimum number of updates.
        version: Version to match.
        grace: Grace period in seconds, or a function that computes it when the quorum is reached.

    Returns:
        At most one update per worker, in the order of `workers`.
    """
    while True:
        with suppress(PeerLostError):
            updates = await node.gather_some(tag, workers, quorum=quorum, version=version, grace=grace)
            break
        node.set_stalled([worker for worker in workers if not node.is_alive(worker)])
        await node.wait_for_peer()
        node.set_stalled(())
    for update in updates:
        node.log_accepted(update.sender, version)
    return updates


def poll_latest(node: Node, tag: str, sender: str) -> Message | None:
    """Receive the newest queued message without blocking, and drop the older ones.

    Args:
        node: Receiving node.
        tag: Tag to match.
        sender: Sender to match.

    Returns:
        The message, or None if none is queued.

    Raises:
        PeerLostError: If the sender has failed.
    """
    latest = None
    while (message := node.poll(tag, sender)) is not None:
        latest = message
    return latest


async def recv_latest(node: Node, tag: str, sender: str) -> Message:
    """Receive a message like `Node.recv`, but skip to the newest, as a worker that has missed rounds should.

    Args:
        node: Receiving node.
        tag: Tag to match.
        sender: Sender to match.

    Raises:
        PeerLostError: If the sender has failed.
    """
    message = await node.recv(tag, sender)
    return poll_latest(node, tag, sender) or message


async def serve_model(
    node: Node, tag: str, get_model: Callable[[], tuple[Vector, int]], *, now: bool = True
) -> dict[str, Vector]:
    """Send an asynchronous server's model to all workers, and again to each worker that restarts.

    The initial model is not downloaded; see `send_model`.

    Args:
        node: The server.
        tag: Message tag.
        get_model: Callback that returns the current model and its version.
        now: Whether to send the model now. If false, only restarted workers receive it.

    Returns:
        The model from which each worker starts. A restart replaces that worker's entry.
    """

    def on_change(peer: str, event: MembershipEvent) -> None:
        if event == "restarted" and peer in node.workers:
            model, version = get_model()
            sent[peer] = copy_payload(model)
            node.post(peer, tag, model, version=version)

    sent = dict.fromkeys(node.workers, copy_payload(get_model()[0]) if now else node.initial_model())
    node.on_membership_change(on_change)
    if now:
        model, version = get_model()
        with suppress(PeerLostError):
            await send_model(node, node.workers, tag, model, version=version)
    return sent
