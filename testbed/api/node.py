"""The node: an algorithm's interface to the participant that it runs on.

Every operation that waits takes a `deadline` in seconds from now; None waits until the run ends. DeadlinePassed is
raised when the deadline passes, PeerLost when the peer that is waited for is gone or never existed. Nodes that have
been in contact with a peer are notified of its end, one message delay later; others find out when they send to it.

If the workload has a `payload`, a vector is charged in proportion to its length. Compressed vectors do not grow in
proportion to the model, so operations that send them take `payload_bytes`: the size that the vector (or each part)
would have for a model with the layout `node.payload_tensors`. It applies only if the payload is a named model.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import Any, Literal, Protocol, TypeVar

import numpy as np

from testbed.api.datatypes import Gradient, Message, Tensor, Vector

T = TypeVar("T")
T_co = TypeVar("T_co", covariant=True)


class Activity(Awaitable[T_co], Protocol[T_co]):
    """A task that runs concurrently on a node. Awaiting it returns its result or raises its error.

    An error that nobody awaits ends the run: at once if nothing refers to the activity any more, otherwise when the
    run's time is over.
    """

    @property
    def done(self) -> bool:
        """Whether it has finished, successfully or not."""
        ...

    def cancel(self) -> None:
        """Stop it where it is, unless it has finished; messages that it was receiving stay unread.

        Whoever awaits it gets asyncio's CancelledError, which ends the run unless it is caught.
        """
        ...


class Optimiser(Protocol):
    """The workload's optimiser, which keeps its own state from one step to the next."""

    @property
    def max_norm(self) -> float | None:
        """The norm to which gradients are clipped (the workload's `clip`); None if they are not clipped."""
        ...

    def step(self, model: Vector, gradient: Vector, lr: float, *, raw: bool = False) -> None:
        """Update `model` in place; for plain SGD that is w <- w - lr g.

        Pass `raw=True` for an average of `node.gradient(..., raw=True)`: it is clipped and regularised first, which is
        the order of a training script that uses DistributedDataParallel.
        """
        ...

    def clip(self, gradient: Vector, scale: float = 1.0) -> Vector:
        """Return the gradient scaled down to a norm of `scale * max_norm`, or the same array if it is within that."""
        ...

    def regularise(self, model: Vector, gradient: Vector) -> Vector:
        """Return the gradient plus the L2 penalty `weight_decay * model`, or the same array under AdamW."""
        ...

    def decay_factor(self, lr: float, *, decouple: bool = False) -> np.float32:
        """Return the factor by which decoupled weight decay shrinks the model, for update rules that bypass `step`.

        It is 1 - lr * weight_decay under AdamW. Otherwise it is 1, because gradients contain the L2 penalty. A rule
        that uses raw gradients and decouples weight decay under every optimiser passes `decouple=True`.
        """
        ...

    def copy(self) -> Optimiser:
        """Return another one with the same state, for a step that may be taken back."""
        ...


class Node(Protocol):
    """One participant, as seen by the algorithm that runs on it."""

    name: str
    role: str
    rank: int
    """Index among the nodes of the same role, from 0."""
    workers: Sequence[str]
    """Names of all workers, in rank order."""
    peers: Sequence[str]
    """Names of all workers except this node, in rank order."""
    sites: Sequence[Sequence[str]]
    """The workers of each site that has any, in the order of the network; workers of a site share its uplink."""
    server: str
    """Name of the server (the first one, if there are several); empty if the algorithm has none."""
    samples: int
    """Number of training samples that this node holds; 0 unless it is a worker."""
    batch: int
    """Mini-batch size of the workload."""
    tensors: Sequence[Tensor]
    """Layout of the model's tensors in the flat vector, without gaps."""
    payload_tensors: Sequence[Tensor]
    """Layout of the model that the workload's `payload` names, with numbered tensors; otherwise `tensors`."""
    rng: np.random.Generator
    """This node's own random stream, derived from the run's seed."""

    @property
    def lr(self) -> float:
        """The workload's current learning rate; it may drop after a given number of samples of all workers together."""
        ...

    def members(self, role: str) -> Sequence[str]:
        """Names of the nodes of a role, in rank order; empty if the algorithm does not have that role."""
        ...

    def nearest(self, role: str) -> str:
        """Return the node of a role in this node's site, else the one with the least delay; empty if there is none."""
        ...

    def optimiser(self) -> Optimiser:
        """Return a new optimiser, for an algorithm that applies gradients itself."""
        ...

    # Time and concurrency

    def now(self) -> float:
        """Return the seconds since training began."""
        ...

    async def sleep(self, seconds: float) -> None:
        """Wait for a number of seconds."""
        ...

    def spawn(self, activity: Coroutine[Any, Any, T]) -> Activity[T]:
        """Run a coroutine concurrently; it starts when the caller next waits."""
        ...

    # Computing

    def initial_model(self) -> Vector:
        """Return the initial model, which is the same on every node."""
        ...

    async def gradient(
        self, model: Vector, *, batch: int | None = None, again: bool = False, raw: bool = False, distinct: bool = False
    ) -> Gradient:
        """Return the mean gradient of this worker's next mini-batch at `model`; takes one modelled step.

        `batch` replaces the workload's mini-batch size, and the time scales with it. With `again` it is the mini-batch
        that this worker has computed on last, which takes as long but counts as no new samples. A worker computes one
        thing at a time.

        The gradient is clipped and contains the L2 penalty, as the workload specifies. With `raw` it is the gradient of
        the loss alone; see `Optimiser.step`.

        A mini-batch that spans two epochs may contain a sample twice. With `distinct` it starts at the next epoch
        instead, so `batch=node.samples, distinct=True` gives the full local gradient.
        """
        ...

    async def train(self, model: Vector, steps: int, *, batch: int | None = None, reset: bool = True) -> Vector:
        """Return `model` after `steps` local steps on this worker's next mini-batches.

        Uses the workload's optimiser with the current learning rate. The optimiser starts afresh, or with `reset=False`
        where this worker's last `train` left it. Takes `steps` modelled steps.
        """
        ...

    async def charge_compression(
        self, method: Literal["quantisation", "top_k", "low_rank", "dct"], fraction: float = 1.0
    ) -> None:
        """Wait for the modelled time of encoding and decoding `fraction` of the model once.

        Returns immediately unless the experiment sets `compute.compression`. `all_reduce(..., bits=...)` charges its
        own quantisation, and aggregation is charged automatically when a vector arrives.
        """
        ...

    def snapshot(self, model: Vector, version: int) -> None:
        """Submit the current model for evaluation, which happens later and takes no time of the run.

        Call it at every new version, counted from 1: the engine keeps as many as the experiment asks for. If every
        worker has a model of its own, each submits its own after every step: the engine evaluates their mean and each
        one individually, all as of the same moment. If all hold the same model, the first worker submits it for all.
        """
        ...

    def note(self, name: str, value: float, peer: str = "") -> None:
        """Record a metric of the algorithm's own: a staleness, a weight, a number of steps."""
        ...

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
        """Send a message to a peer; returns when at most about one message is still unsent.

        Messages to one peer arrive in order, except that one without a vector may overtake those with one. If the
        deadline passes before the call returns, the message is dropped: the peer never sees it, and others to the same
        peer are not affected. A message that was sent may still be lost together with the peer. One to the node itself
        arrives immediately. The vector is copied by the call, so the caller may modify it afterwards.
        """
        ...

    async def recv(
        self, tag: str, sender: str | None = None, *, version: int | None = None, deadline: float | None = None
    ) -> Message:
        """Return the oldest unread message with that tag, waiting until there is one.

        Only messages from `sender` and of `version` count, where these are given.
        """
        ...

    def poll(self, tag: str, sender: str | None = None, *, version: int | None = None) -> Message | None:
        """Like `recv`, but returns None at once if there is no such message yet; raises PeerLost if none can come."""
        ...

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
        """Send the same message to several peers concurrently; this node may be one of them.

        A lost peer does not hold up the others; PeerLost is raised once all have been served. A deadline drops the
        message only for the peers to which it has not been handed over yet.
        """
        ...

    async def gather(
        self, tag: str, senders: Sequence[str], *, version: int | None = None, deadline: float | None = None
    ) -> list[Message]:
        """Return one message with that tag from each sender, in the order of `senders` regardless of arrival.

        If the deadline passes, or a sender is lost before its message has arrived, the messages that did arrive stay
        unread.
        """
        ...

    async def gather_some(
        self,
        tag: str,
        senders: Sequence[str],
        *,
        quorum: int,
        version: int,
        grace: float | Callable[[], float] = 0.0,
        deadline: float | None = None,
    ) -> list[Message]:
        """Return the messages of that version that come in time, one from each sender, in the order of `senders`.

        Waits until `quorum` are there, and from then on at most `grace` seconds for the others; a function is asked for
        that number at that moment. What these senders send later under this tag, of that version or an older one, is
        dropped. Lost senders are not waited for; PeerLost is raised if too few are left. If the deadline passes before
        the quorum is there, messages that did arrive stay unread; after that, it ends the grace.
        """
        ...

    # Snapshots that others pull without this node's involvement

    def publish(self, vector: Vector, version: int, *, name: str = "model", payload_bytes: int | None = None) -> None:
        """Make a snapshot available to `pull`, replacing the last one of that name. A pull gets one of them whole."""
        ...

    async def pull(
        self, peer: str, *, name: str = "model", after: int | None = None, deadline: float | None = None
    ) -> Message:
        """Return the peer's newest snapshot of that name; waits for the first one if none is published yet.

        With `after`, the pull waits at the peer for a version later than that. The result is this node's own copy; a
        node may pull from itself. A reply that arrives after the deadline is discarded.
        """
        ...

    # Pairwise exchange

    def on_exchange(
        self, give: Callable[[], Vector], take: Callable[[Message], None], *, at_once: bool = False
    ) -> None:
        """Define this node's part in every exchange, whichever side starts it.

        `give()` returns the vector for the peer, then `take(message)` receives the peer's; nothing runs between the
        two. Peers that ask before this call wait.

        A node that is asked calls `give` when the other's vector has arrived. With `at_once` it calls it while that
        vector is still on its way, which takes half the time at best: on links with equal capacity both ways that TCP
        can fill. The node's own steps may then run between `give` and `take`; `own += (message.vector - given) / 2`
        preserves them, where `given` is what `give` returned last: it is called again if an exchange with a third node
        came in between.
        """
        ...

    async def exchange(self, peer: str, *, deadline: float | None = None) -> Message:
        """Swap vectors with a peer, atomically: between `give` and `take` neither side exchanges with a third.

        Calls `give` and `take` on both sides, and also returns the message that was taken. No pattern of exchanges
        deadlocks: if two nodes ask each other, that is one exchange; if the peer is busy, one side waits and the other
        asks again, depending on their order among the nodes. Raises ValueError before `on_exchange`, and for a node
        with itself.

        The vectors travel one after the other, as in AD-PSGD's public code, or both at the same time, as in BlueFog's
        `pair_gossip`: `on_exchange` selects which.

        A request that is cancelled or times out is withdrawn, and a peer that was busy, or had not called
        `on_exchange`, takes nothing. Only if the peer's answer was already on its way has it taken its part while this
        node has not.
        """
        ...

    # Averages with neighbours

    async def mix(
        self,
        weights: Mapping[str, float],
        tag: str,
        vector: Vector,
        *,
        version: int = 0,
        deadline: float | None = None,
    ) -> Vector:
        """Return the weighted mean of this node's vector and its neighbours', who call this with the same tag.

        `weights` has those of the neighbours, and the rest of 1 is this node's own (see `mixing_weights`). Vectors of
        another `version` are not mixed in.
        """
        ...

    # Group operations. Every member calls the same operation with the same group in the same order; concurrent
    # operations need different tags. ValueError if the group lacks this node or names one twice.
    # After an error its members are at different steps: continue under another tag. Only a lost member's neighbours
    # in the ring, which follows the group's order, are notified; the others wait for them, so set a deadline.

    async def reduce_scatter(
        self, group: Sequence[str], tag: str, vector: Vector, *, deadline: float | None = None
    ) -> Vector:
        """Sum vectors over the group; each member keeps the part (see `parts`) of its own index in it.

        A ring algorithm: len(group) - 1 steps, one part in each. The ring fixes the order of summation.
        """
        ...

    async def all_gather(
        self,
        group: Sequence[str],
        tag: str,
        part: Vector,
        *,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Vector:
        """Concatenate every member's part in the order of the group; lengths may differ. Also a ring algorithm."""
        ...

    async def all_to_all(
        self,
        group: Sequence[str],
        tag: str,
        parts: Sequence[Vector],
        *,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> list[Vector]:
        """Send `parts[i]` to the i-th member, and return what each member sent here, in the order of the group.

        One step, in which every member sends to all others at the same time. Lengths may differ.
        """
        ...

    async def all_reduce(
        self,
        group: Sequence[str],
        tag: str,
        vector: Vector,
        *,
        bits: int | None = None,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Vector:
        """Return the sum over the group, identical on every member to the last bit: reduce-scatter, then all-gather.

        With `bits`, numbers travel with 1, 2, 4 or 8 bits (see `packed`). Each member sums its own part of all vectors
        in float32, so every number is rounded twice, however large the group: before the sum and after it.
        `payload_bytes` is the size before that quantisation.
        """
        ...
