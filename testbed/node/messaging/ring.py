"""Pipelined ring collectives.

In each step, every member sends one shard to its successor. The member at which a shard starts splits it into pieces
(see `ring_plan`), and the others forward each piece as soon as it arrives. Splitting changes neither the
order of summation nor the number of bytes, apart from headers. The version of a message is its step. The first piece of
a split shard announces the number of pieces and the length of the shard in its metadata. If members
agree on the learning rate, the first piece of every shard also passes one member's proposal on around the ring.
"""

import asyncio
import math
from collections import defaultdict, deque
from collections.abc import Callable, Coroutine, Sequence
from functools import cached_property
from typing import Any, NamedTuple, Protocol

import numpy as np

from testbed.api import Message, Vector, split_evenly
from testbed.network.link_state import LinkStates
from testbed.node.learning_rate import SAMPLES, LearningRate, Proposal
from testbed.node.messaging.ring_plan import (
    MIN_PIPELINED_BYTES,
    SHORT_SHARD_QUEUES,
    RingPlan,
    count_unpaced_pieces,
    plan_ring,
)
from testbed.node.payload import Payload
from testbed.node.wire.wire_format import Frame, pack
from testbed.node.wire.wire_names import WireNames
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec

MIN_REAL_TIME_INTERVAL = 0.001
"""Shortest interval in seconds between pieces that a node can sustain in real time."""


class RingNode(Protocol):
    """A ring's view of its node."""

    name: str
    _lr: LearningRate
    _payload: Payload
    _wire_names: WireNames

    @property
    def _pack_frame(self) -> Callable[[str, int, float, dict[str, Any] | None, Vector | None, int], Frame]: ...

    def now(self) -> float: ...

    def warn(self, text: str, *, action: str = "") -> None: ...

    def recv(self, tag: str, sender: str, *, version: int) -> Coroutine[Any, Any, Message]: ...

    def _compute_padding(self, size: int, payload_bytes: int | None) -> int: ...

    async def _send(self, peers: list[str], tag: str, frame: Frame, timeout: float | None) -> None: ...


class Step(NamedTuple):
    """One step of a ring collective."""

    tag: str
    version: int
    addend: Vector | None = None
    """Local contribution to the shard that arrives in this step."""
    unit: int = 1
    """Number of values that hold one number of a wider type, and must not be split."""


def split_in_units(length: int, count: int, unit: int) -> list[slice]:
    """Like `split_evenly`, at multiples of `unit`."""
    parts = split_evenly(length // unit, count)
    return parts if unit == 1 else [slice(part.start * unit, part.stop * unit) for part in parts]


class _Piece(NamedTuple):
    vector: Vector
    num_pieces: int
    """Number of pieces in the shard."""
    length: int
    """Number of elements in the shard."""


class _Pacer:
    """Schedule of the pieces that concurrent operations send to one successor.

    A piece waits until the previous one has had its time on the link and has been accepted by the socket. Time lost to
    slow start or a retransmission is not made up, because that burst would overflow the queue.
    """

    def __init__(self) -> None:
        self.lock = asyncio.Lock()
        self.delayed: deque[tuple[float, asyncio.Task[None]]] = deque()
        """Sends that overlap because of `processing.per_message`, with the times at which they reach the socket."""
        self._due = -math.inf

    async def wait(self, now: Callable[[], float], interval: float) -> None:
        """Wait until a piece may be sent, and reserve `interval` seconds for it. The caller must hold `lock`."""
        start = now()
        if start < self._due:
            await asyncio.sleep(self._due - start)
            start = self._due  # a late wake-up does not postpone later pieces
        while self.delayed and self.delayed[0][0] <= now():
            if not (task := self.delayed.popleft()[1]).done():
                await asyncio.wait([task])
                start = now()
        self._due = start + interval


class Ring:
    """The state that a node's ring collectives share."""

    def __init__(self, node: RingNode, run: RunSpec, get_host: Callable[[str], str | None]) -> None:
        self.node, self._run, self._get_host = node, run, get_host
        self.pacers: dict[str, _Pacer] = defaultdict(_Pacer)
        self.shard_bytes: dict[str, int] = defaultdict(int)
        """Size of one shard of every operation in progress, by successor."""
        self.is_paced = run.tcp.ring_pacing
        self.stripe_size = run.tcp.streams * run.network.framing.mss
        self.min_interval = MIN_REAL_TIME_INTERVAL if ENGINES[run.engine].real_time else 0.0

    @cached_property
    def send_delay(self) -> float:
        """Seconds for which the host delays every send."""
        return self._run.network.get_site(self._get_host(self.node.name) or "").processing.per_message

    @cached_property
    def _link_states(self) -> LinkStates:
        return LinkStates(self._run.network, self._run.changes)

    def is_large(self, successor: str, size: int) -> bool:
        """Return whether the vectors in progress in a group of `size` members are worth pipelining."""
        # Shards differ by one element, so allow for the rounding of each.
        return (self.shard_bytes[successor] + 4) * size >= MIN_PIPELINED_BYTES * self._run.workload.scale

    def plan(self, group: Sequence[str], total: int) -> RingPlan:
        """Return the current plan for shards of `total` bytes. An unknown member fails only when it is contacted."""
        own = self._get_host(self.node.name) or ""
        hosts = tuple(self._get_host(name) or own for name in group)
        network, tcp = self._run.network, self._run.tcp
        state = self._link_states.advance(self.node.now())
        paced = plan_ring(network, state, tcp, hosts, True)
        if paced.queue < total <= SHORT_SHARD_QUEUES * paced.queue:
            return paced
        return plan_ring(network, state, tcp, hosts, False)

    def get_link_state(self) -> object:
        """Return an object that is replaced whenever a link changes."""
        return self._link_states.advance(self.node.now())

    async def circulate(
        self, group: Sequence[str], steps: Sequence[Step], shard: Vector, payload_bytes: int | None, keep: int,
        proposal: Proposal | None,
    ) -> list[Vector]:  # fmt: skip
        """Send `shard` in the first step, and the result of the previous step in every other.

        The result of a step is the shard that arrives in it, plus its addend.

        Args:
            group: Member names in ring order.
            steps: The steps, whose tags and versions are the same on all members.
            shard: Initial shard. Neither it nor the results may be modified, because receivers may share them.
            payload_bytes: Size of every shard for a named payload model.
            keep: Number of shards to return.
            proposal: This member's position in the schedule, if the members agree on one.

        Returns:
            The last `keep` of the initial shard and the results of the steps.
        """
        if not steps:
            return [shard]
        return await _Operation(self, group, steps, shard, payload_bytes, keep, proposal).run()


class _Operation:
    """One collective. One task receives pieces and queues them, and another sends them.

    Unless shards are split or paced, there is nothing to overlap, and both tasks finish a step before the next begins.
    """

    def __init__(
        self, ring: Ring, group: Sequence[str], steps: Sequence[Step], shard: Vector, payload_bytes: int | None,
        keep: int, proposal: Proposal | None,
    ) -> None:  # fmt: skip
        self._ring, self._node, self._group = ring, ring.node, group
        self._steps, self._shard, self._payload_bytes = steps, shard, payload_bytes
        self._size = self._measure(len(shard))
        self._index = list(group).index(ring.node.name)
        self._left, self._right = group[self._index - 1], group[(self._index + 1) % len(group)]
        self._results = deque([[shard]], keep)
        self._proposal = proposal
        self._proposed = [] if proposal is None else [proposal.value]
        """The values that this member sends in each step: its own, and then those that it has received."""
        self._outbox: asyncio.Queue[_Piece] = asyncio.Queue()
        self._num_sent = self._num_received = 0
        """Number of steps whose shard has been sent, and received."""
        self._is_pipelined = False
        self._get_interval: Callable[[int], float] | None = None
        """Function from the size of a piece to the time until the next; None if pieces are not paced."""
        self._tasks: dict[asyncio.Task[None], None] = {}
        self._finished: asyncio.Future[None]

    async def run(self) -> list[Vector]:
        self._ring.shard_bytes[self._right] += self._size
        try:
            while min(self._num_sent, self._num_received) < len(self._steps):
                self._finished = asyncio.get_running_loop().create_future()
                self._start(self._send())
                self._start(self._receive())
                await self._finished
        finally:
            self._ring.shard_bytes[self._right] -= self._size
            for task in self._tasks:
                task.cancel()
        if self._proposal is not None:
            self._node._lr.agree(self._proposal, self._proposed[: len(self._group)])
        return [pieces[0] if len(pieces) == 1 else np.concatenate(pieces) for pieces in self._results]

    def _start(self, coro: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.ensure_future(coro)
        self._tasks[task] = None
        task.add_done_callback(self._on_done)
        return task

    def _on_done(self, task: asyncio.Task[None]) -> None:
        """End the wait in `run` at the first error, or when no task is left."""
        del self._tasks[task]
        error = None if task.cancelled() else task.exception()
        if self._finished.done():
            return
        if task.cancelled():
            self._finished.cancel()
        elif error is not None:
            self._finished.set_exception(error)
        elif not self._tasks:
            self._finished.set_result(None)

    def _measure(self, length: int) -> int:
        """Return the size in bytes of a shard of `length` elements, including its padding."""
        return 4 * length + self._node._payload.compute_padding(4 * length, self._payload_bytes)

    def _plan(self, size: int) -> int:
        """Set up pacing for shards of `size` bytes if they need it, and return their number of pieces."""
        ring = self._ring
        total = max(size, ring.shard_bytes[self._right])
        if not ring.is_paced:
            return count_unpaced_pieces(size, total, ring.stripe_size)
        plan, header = ring.plan(self._group, total), len(pack(self._steps[0].tag, 0, 0.0).header)
        if plan.streams > plan.max_streams:
            text = f"ring collectives can be several times too slow, as their {plan.streams} streams overflow a queue"
            self._node.warn(text, action=f"use at most {plan.max_streams:.0f} streams, or a larger queue")
        count, may_pace = plan.count_pieces(size, total, header, ring.min_interval)
        if may_pace and plan.pacing_rates[self._index] < math.inf:
            self._get_interval = self._follow_rate(plan, total, header)
        return count

    def _follow_rate(self, plan: RingPlan, total: int, header: int) -> Callable[[int], float]:
        """Return a function from the size of a piece to its time on the link, at the rate when it is called."""
        state = self._ring.get_link_state()

        def get_interval(size: int) -> float:
            nonlocal plan, state
            if self._ring.get_link_state() is not state:
                state = self._ring.get_link_state()
                plan = self._ring.plan(self._group, total)
            return plan.compute_interval(self._index, header, size)

        return get_interval

    def _split_shard(self) -> None:
        """Queue the pieces of the initial shard. Operations that were spawned together have all started by now."""
        count = self._plan(self._size) if self._ring.is_large(self._right, len(self._group)) else 1
        self._is_pipelined = count > 1 or self._get_interval is not None
        for part in split_in_units(len(self._shard), count, self._steps[0].unit):
            self._outbox.put_nowait(_Piece(self._shard[part], count, len(self._shard)))

    def _join_pipeline(self, length: int) -> None:
        """Start pipelining because another member has split a larger shard of `length` elements."""
        self._plan(self._measure(length))
        self._is_pipelined = True
        if self._num_sent > self._num_received:  # the sending task has finished its step
            self._start(self._send())

    async def _receive(self) -> None:
        """Receive the next shard or, in a pipelined operation, all remaining shards."""
        recv, left = self._node.recv, self._left
        while self._num_received < len(self._steps):
            tag, version, addend, unit = self._steps[self._num_received]
            message = await recv(tag, left, version=version)
            count, length = message.meta.get("pieces", 1), message.meta.get("length", len(message.vector))
            if self._proposed:
                self._proposed.append(message.meta[SAMPLES])
            if count > 1 and not self._is_pipelined:
                self._join_pipeline(length)
            parts = [] if addend is None else split_in_units(len(addend), count, unit)
            self._results.append(pieces := [])
            for index in range(count):
                if index:
                    message = await recv(tag, left, version=version)
                pieces.append(message.vector if addend is None else message.vector + addend[parts[index]])
                self._outbox.put_nowait(_Piece(pieces[-1], count, length))
            self._num_received += 1
            if not self._is_pipelined:
                return

    async def _send(self) -> None:
        """Send the next shard or, in a pipelined operation, all remaining shards."""
        if not self._num_sent:
            self._split_shard()
        while self._num_sent < len(self._steps):
            step, piece = self._steps[self._num_sent], await self._outbox.get()
            count = piece.num_pieces
            meta = {"pieces": count, "length": piece.length} if count > 1 else None
            if self._proposed:
                meta = {SAMPLES: self._proposed[self._num_sent]} | (meta or {})
            padding, remainder = divmod(self._node._compute_padding(4 * piece.length, self._payload_bytes), count)
            for index in range(count):
                if index:
                    piece, meta = await self._outbox.get(), None
                await self._send_piece(step, piece.vector, padding + (index < remainder), meta)
            self._num_sent += 1
            if not self._is_pipelined:
                return

    async def _send_piece(self, step: Step, vector: Vector, padding: int, meta: dict[str, Any] | None) -> None:
        """Send a piece when it is due. If the host delays every send, return without waiting for that delay."""
        ring, now = self._ring, self._node.now
        if self._get_interval is None:
            if self._is_pipelined and ring.send_delay:
                self._start(self._transmit(step, vector, padding, meta))
            else:
                await self._transmit(step, vector, padding, meta)
            return
        pacer = ring.pacers[self._right]
        async with pacer.lock:
            await pacer.wait(now, self._get_interval(vector.nbytes + padding))
            if ring.send_delay:
                task = self._start(self._transmit(step, vector, padding, meta))
                pacer.delayed.append((now() + ring.send_delay, task))
            else:
                await self._transmit(step, vector, padding, meta)

    async def _transmit(self, step: Step, vector: Vector, padding: int, meta: dict[str, Any] | None) -> None:
        node = self._node
        frame = node._pack_frame(step.tag, step.version, node.now(), node._wire_names.encode(meta), vector, padding)
        await node._send([self._right], step.tag, frame, None)
