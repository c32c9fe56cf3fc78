"""The node that an algorithm talks to, built on a carrier of frames and a computer.

The carrier is TCP or the simulated network; nothing here depends on which. `testbed.node.point_to_point` has the operations
that are made of messages: publish and pull, exchange, group operations.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Coroutine, Sequence
from contextlib import suppress
from functools import cached_property, partial
from itertools import islice
from typing import Any, TypeVar

from testbed.api import ComputeFailed, DeadlinePassed, Gradient, Message, PeerLost, Vector
from testbed.compute.backend import Computer
from testbed.compute.shared_memory import Job
from testbed.node.frames import Frame, Head, pack
from testbed.node.mailbox import Mailbox, Others
from testbed.node.payload import Payload
from testbed.node.placement import Participants, Place
from testbed.node.point_to_point import CONTROL, Sharing
from testbed.node.processing import MessageProcessor
from testbed.node.protocols import Carrier, Records
from testbed.node.quorum import Quorum
from testbed.node.tasks import Running
from testbed.spec.run import RunSpec
from testbed.workload.optimiser import Optimiser
from testbed.workload.partition.iid import node_stream
from testbed.workload.step_time import StepTimes

T = TypeVar("T")


class RunningNode(Sharing):
    """`testbed.api.Node`. Times are seconds since training began."""

    def __init__(
        self, run: RunSpec, place: Place, participants: Participants, computer: Computer, records: Records
    ) -> None:
        self.name, self.role, self.rank, self.number = place.name, place.role, place.rank, place.number
        self._participants, self.numbers = participants, participants.numbers
        self.workers: Sequence[str] = run.network.workers
        self.sites: Sequence[Sequence[str]] = participants.sites
        self.server = next(iter(self.members("server")), "")
        self.batch, self.tensors = run.workload.batch, computer.tensors
        self.rng = node_stream(run.seed, place.number)
        self.mailbox = Mailbox()
        self.carrier: Carrier
        self.start = 0.0
        self.waits: dict[int, str] = {}
        """What is being waited for, oldest first; for the message about a deadlock."""
        self.on_end: Callable[[], None] = lambda: None
        """Called when this node finds that the run has had its last round, or its last sample."""
        self._waiting = 0
        self._run, self._records, self._computer = run, records, computer
        self._clock: Callable[[], float] = asyncio.get_running_loop().time
        self._processor = asyncio.Lock()
        self._times = StepTimes(run.compute, self.batch, place.rank, run.seed)
        self._taken = 0  # samples
        self._last_batch: tuple[int, int] | None = None  # its first sample and its size
        self._next_snapshot = 0.0
        self._unevaluated: tuple[float, int, Vector, int] | None = None  # time, version, model and samples
        self.samples = computer.samples
        self._set_up_sharing()
        self._payload = Payload(run.workload, self.tensors, len(computer.initial))
        self.payload_tensors = self._payload.tensors
        slowdown = run.compute.slowdown[self.rank] if self.role == "worker" and run.compute.slowdown else 1.0
        self._processing = MessageProcessor(run.compute, slowdown, self.activities, self._span)

    @property
    def lr(self) -> float:
        return self._run.workload.lr_at(self._computer.processed, self.batch * len(self.workers))

    def optimiser(self) -> Optimiser:
        return Optimiser(self._run.workload)

    def members(self, role: str) -> Sequence[str]:
        return self._participants.members(role)

    def nearest(self, role: str) -> str:
        return self._participants.nearest(self.name, role)

    @cached_property
    def peers(self) -> Sequence[str]:
        return [name for name in self.workers if name != self.name]

    # Time

    def now(self) -> float:
        return self._clock() - self.start

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    def spawn(self, activity: Coroutine[Any, Any, T]) -> Running[T]:
        return self.activities.spawn(activity)

    # Computing

    def initial_model(self) -> Vector:
        return self._computer.initial.copy()

    async def gradient(
        self, model: Vector, *, batch: int | None = None, again: bool = False, raw: bool = False, distinct: bool = False
    ) -> Gradient:
        if again and batch is not None:
            raise ValueError("a mini-batch has the same size again; leave out batch")
        kind = Job.RAW_GRADIENT if raw and self.optimiser().modifies_gradients else Job.GRADIENT
        vector, loss = await self._compute(kind, model, 1, batch, True, again, distinct)
        return Gradient(vector, loss)

    async def train(self, model: Vector, steps: int, *, batch: int | None = None, reset: bool = True) -> Vector:
        if steps == 0:
            return model.copy()
        vector, _ = await self._compute(Job.TRAIN, model, steps, batch, reset)
        return vector

    async def _compute(
        self, kind: Job, model: Vector, steps: int, batch: int | None, reset: bool, again: bool = False,
        distinct: bool = False,
    ) -> tuple[Vector, float]:  # fmt: skip
        """Start the job, let the modelled time pass, then collect the result, which is ready by then.

        If a step takes the time that it really took, that is only known afterwards.
        """
        if self.role != "worker":
            raise ComputeFailed(f"{self.name} is a {self.role}, which has no training data; only workers can compute")
        self._check(model)
        size = self.batch if batch is None else batch
        if size < 1 or steps < 0:
            fault = f"{self.name} cannot compute {steps} steps of {size} samples"
            raise ComputeFailed(f"{fault}; steps must be at least 0, samples at least 1")
        model = model.copy() if self._processor.locked() else model
        async with self._processor:
            made = None
            if again:
                if self._last_batch is None:
                    raise ValueError(f"{self.name} has computed on no mini-batch yet, so there is none to take again")
                first, size = self._last_batch
            else:
                if distinct and (rest_of_epoch := -self._taken % self.samples) < size:
                    self._taken += rest_of_epoch
                first, self._taken = self._taken, self._taken + steps * size
                self._last_batch = self._taken - size, size
            self._computer.begin(kind, model, first, size, steps, reset, self.lr)
            try:
                with self._span("compute") as begun:
                    real = None
                    if self._run.compute.measured:
                        await self._computer.done()
                        made, real = self._computer.collect(), self._computer.cost
                    modelled = self._times.following(steps, size, begun, real)
                    await asyncio.sleep(modelled - (self.now() - begun))  # in real time, some of it has passed
                    if made is None:
                        await self._computer.done(self.start + begun + modelled)
            finally:
                made = made or self._computer.collect()  # also when cancelled: the slot must be free for the next job
            self._computer.count(0 if again else steps * size)
            if self._run.last_sample is not None and self._computer.processed >= self._run.last_sample:
                self.on_end()
            return made

    async def charge_compression(self, method: str, fraction: float = 1.0) -> None:
        if not 0 <= fraction < math.inf:
            raise ValueError(f"the compressed fraction of the model must be finite and 0 or more, not {fraction}")
        await self._processing.compress(method, round(fraction * self._payload.model_bytes))

    def _check(self, model: Vector) -> None:
        expected = self._computer.initial
        if model.shape != expected.shape or model.dtype != expected.dtype:
            raise ComputeFailed(
                f"{self.name} was given a model of type {model.dtype}{list(model.shape)}; "
                f"this workload needs float32[{len(expected)}]"
            )

    def snapshot(self, model: Vector, version: int) -> None:
        self._check(model)
        if self._run.last_round is not None and version >= self._run.last_round:
            self.on_end()
        now = self.now()
        if self.role == "worker" and version:
            self._computer.set_replica(self.name, now, version, model)
            return
        if now < self._next_snapshot:
            if version:
                self._unevaluated = now, version, model.copy(), self._computer.processed
            return
        self._unevaluated = None
        every = self._run.horizon.evaluate_every
        self._next_snapshot = (now // every + 1) * every
        self._computer.submit_snapshot(self.name, now, version, model)

    def submit_final_snapshot(self) -> None:
        """Submit the latest model for evaluation if it fell between two evaluations. Called when the run ends."""
        if self._unevaluated is not None:
            self._computer.submit_snapshot(self.name, *self._unevaluated)
            self._unevaluated = None

    def note(self, name: str, value: float, peer: str = "") -> None:
        self._records.write("notes", time=self.now(), node=self.name, name=name, peer=peer, value=float(value))

    # Messages

    def send(
        self,
        peer: str,
        tag: str,
        vector: Vector | None = None,
        *,
        version: int = 0,
        meta: dict[str, Any] | None = None,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Coroutine[Any, Any, None]:
        return self.broadcast(
            [peer], tag, vector, version=version, meta=meta, deadline=deadline, payload_bytes=payload_bytes
        )

    def broadcast(
        self,
        peers: Sequence[str],
        tag: str,
        vector: Vector | None = None,
        *,
        version: int = 0,
        meta: dict[str, Any] | None = None,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Coroutine[Any, Any, None]:
        # Copied because the caller may modify its own while this is in progress.
        own = None if vector is None else vector.copy()
        padding = 0 if own is None else self._pad(own.nbytes, payload_bytes)
        frame = pack(tag, version, self.now(), meta, own, padding)
        frame.receivers = len(peers)
        return self._send(list(peers), tag, frame, deadline)

    def _pad(self, size: int, payload_bytes: int | None) -> int:
        """Return the padding for a vector. Real sockets must carry all its bytes, so any excess is recorded."""
        padding = self._payload.compute_padding(size, payload_bytes)
        if self._run.engine == "sim":
            return padding
        if (excess := self._payload.track_excess(size, padding)) is not None:
            self.note("payload_excess", excess)
        return max(padding, 0)

    async def _send(self, peers: list[str], tag: str, frame: Frame, deadline: float | None) -> None:
        if self.name in peers:
            self._take_own(frame)
            peers = [peer for peer in peers if peer != self.name]
        if peers:
            size = frame.size - len(frame.head)
            with self._span("send", peers[0] if len(peers) == 1 else "", len(peers) * size):
                # Concurrently, as a peer whose connection is full must not hold up the others.
                sending = self._hand_over(peers[0], frame) if len(peers) == 1 else self._side_by_side(peers, frame)
                await self.waiting(sending, f"{tag!r} to be sent to {_listed(peers)}", deadline)

    def _take_own(self, frame: Frame) -> None:
        """Deliver a message to oneself, as any receiver would read it. It crosses no link, so it is not recorded."""
        head, vector = frame.received()
        self._put(Message(self.name, head.tag, head.version, vector, head.meta))

    async def _side_by_side(self, peers: list[str], frame: Frame) -> None:
        sending = (self._hand_over(peer, frame) for peer in peers)
        for outcome in await asyncio.gather(*sending, return_exceptions=True):
            if outcome is not None:
                raise outcome

    async def _hand_over(self, peer: str, frame: Frame) -> None:
        """Send a frame. A peer that cannot be reached, say as it ended before the first contact, counts as lost."""
        try:
            await self.carrier.send(peer, frame)
        except PeerLost as lost:
            self.lose(peer, lost.why)
            raise

    def recv(
        self, tag: str, sender: str | None = None, *, version: int | None = None, deadline: float | None = None
    ) -> Coroutine[Any, Any, Message]:
        return self._recv(tag, sender, version, deadline)

    async def _recv(
        self, tag: str, sender: str | None, version: int | None, deadline: float | None, others: Others = tuple
    ) -> Message:
        if sender is not None:
            self._know(sender)
        message = self.mailbox.take(tag, sender, version)
        if message is not None:
            return message
        with self._span("recv", sender or ""):
            what = f"{tag!r} from {sender or 'anyone'}" + ("" if version is None else f" of version {version}")
            return await self.waiting(self.mailbox.wait(tag, sender, version, others), what, deadline)

    def poll(self, tag: str, sender: str | None = None, *, version: int | None = None) -> Message | None:
        return self.mailbox.take(tag, sender, version)

    async def gather(
        self, tag: str, senders: Sequence[str], *, version: int | None = None, deadline: float | None = None
    ) -> list[Message]:
        async def all_messages() -> list[Message]:
            messages: list[Message] = []
            try:
                for place, sender in enumerate(senders):
                    others = partial(islice, senders, place + 1, None)
                    messages.append(await self._recv(tag, sender, version, None, others))
            except BaseException:
                self.mailbox.put_back(messages)
                raise
            return messages

        if deadline is None:
            return await all_messages()
        return await self.waiting(all_messages(), f"{tag!r} from all", deadline)

    async def gather_some(
        self, tag: str, senders: Sequence[str], *, quorum: int, version: int,
        grace: float | Callable[[], float] = 0.0, deadline: float | None = None,
    ) -> list[Message]:  # fmt: skip
        if not 0 < quorum <= len(set(senders)):
            raise ValueError(f"{len(set(senders))} senders cannot make a quorum of {quorum}")
        self._know(*senders)
        due = math.inf if deadline is None else self.now() + deadline
        some = Quorum(self.mailbox, tag, senders, version)
        try:
            with self._span("recv"):
                what = f"{tag!r} of version {version} from {quorum} of {len(senders)}"
                await self.waiting(some.wait_for(quorum), what, deadline)
                left = min(grace() if callable(grace) else grace, due - self.now())
                with suppress(DeadlinePassed):
                    await self.waiting(some.wait_for_rest(), what, None if left == math.inf else left)
        except BaseException:
            some.give_back()
            raise
        return some.close(senders)

    def _know(self, *peers: str) -> None:
        """PeerLost for a name that nobody has."""
        for peer in peers:
            if peer not in self.numbers:
                raise PeerLost(peer, f"no such node; there are {', '.join(self.numbers)}")

    async def waiting(self, awaitable: Coroutine[Any, Any, T], what: str, deadline: float | None) -> T:
        """Await something under a name, until the deadline. DeadlinePassed when that passes."""
        self._waiting += 1
        number = self._waiting
        self.waits[number] = what
        try:
            if deadline is None:
                return await awaitable
            async with asyncio.timeout(deadline):
                return await awaitable
        except TimeoutError:
            raise DeadlinePassed(f"{self.name} waited {deadline:g} s for {what}") from None
        finally:
            del self.waits[number]

    # Records

    def deliver(self, sender: str, head: Head, vector: Vector) -> None:
        """Record a frame that has arrived and pass it on to whoever it is for."""
        self._records.write(
            "messages", source=sender, target=self.name, tag=head.tag, version=head.version,
            bytes=head.size, sent=head.sent, arrived=self.now(),
        )  # fmt: skip
        message = Message(sender, head.tag, head.version, vector, head.meta)
        unscaled = round((head.payload + head.padding) / self._run.workload.scale)
        self._processing.aggregate(sender, unscaled, partial(self._put, message))

    def lose(self, peer: str, why: str) -> None:
        """Handle the loss of a peer once the messages that have already arrived from it are processed."""
        self._processing.aggregate(peer, 0, partial(super().lose, peer, why))

    def _put(self, message: Message) -> None:
        if not (message.tag.startswith(CONTROL) and self.handle_control(message)):
            self.mailbox.put(message)

    def _span(self, phase: str, peer: str = "", size: int = 0) -> _Span:
        return _Span(self, self._records, phase, peer, size)


class _Span:
    """Records how long its body took, even if the horizon cuts it short; nothing if it took no time.

    Entering returns the time at which it began. Not a generator, as there are millions of these.
    """

    __slots__ = ("_begun", "_node", "_records", "_what")

    def __init__(self, node: RunningNode, records: Records, phase: str, peer: str, size: int) -> None:
        self._node, self._records, self._what = node, records, (phase, peer, size)

    def __enter__(self) -> float:
        self._begun = self._node.now()
        return self._begun

    def __exit__(self, *_: object) -> None:
        if (end := self._node.now()) > self._begun:
            name, (phase, peer, size) = self._node.name, self._what
            self._records.write("spans", node=name, phase=phase, peer=peer, start=self._begun, end=end, bytes=size)


def _listed(peers: Sequence[str]) -> str:
    return ", ".join(peers[:4]) + (f" and {len(peers) - 4} more" if len(peers) > 4 else "")
