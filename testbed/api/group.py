"""All-reduce in a group of workers that can shrink and grow, without a coordinator.

While nothing fails, this is a plain ring all-reduce. After a failure, a timeout or a restart, the workers rendezvous:
each announces the version of its state to all others, and the first of them in rank order announces the new members.
Members whose state is out of date copy it from another member, and the interrupted all-reduce is repeated.

The learning rate follows the number of samples that all workers have processed. Once a worker has missed a step,
members that read it at different times can get different rates, so they agree on one alongside each all-reduce.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import count, cycle
from typing import Any

import numpy as np

from testbed.api.datatypes import MembershipEvent, Message, Vector
from testbed.api.errors import PeerLostError
from testbed.api.node import Node, Optimiser
from testbed.api.rounds import RoundOptions
from testbed.api.tensors import require_vector
from testbed.api.vectors import split_evenly

READY, VIEW, STATE, RATES = "group ready", "group view", "group state", "rates"
Fields = dict[str, Any]


@dataclass(frozen=True, kw_only=True)
class GroupOptions(RoundOptions):
    """Base class for the hyperparameters of an algorithm that uses `Group`."""

    def __post_init__(self) -> None:
        if self.timeout == 0:
            raise ValueError("an all-reduce needs a timeout above 0 s; use more than the duration of a round")


class Group:
    """A worker's membership in an elastic all-reduce group. Every worker creates one.

    If the timeout expires although all members are present, it is too short for the network and is doubled. Workers
    that cannot reach each other may form several groups if the quorum allows it. When these merge, the state with the
    highest version is kept.

    Args:
        node: The worker.
        options: Hyperparameters. `GroupOptions` set the timeout of an all-reduce and of a rendezvous, and the minimum
            number of members.
        state: Vectors that are identical on all members, such as the model. Update them in place after `average`.
        optimiser: Optimiser whose state is identical on all members.
    """

    def __init__(
        self, node: Node, options: object, state: Sequence[Vector], optimiser: Optimiser | None = None
    ) -> None:
        options = options if isinstance(options, RoundOptions) else RoundOptions()
        self._node, self._options, self._state, self._optimiser = node, options, state, optimiser
        self.members: Sequence[str] = node.workers
        """Current members in ring order. All workers may assign the same order before the first `average`."""
        self.version = 0
        """Number of completed all-reduce operations that the state includes."""
        self.is_synchronised = not node.restarted
        """False from a restart until the first `average` returns."""
        self.contributed = False
        """Whether the last result includes this worker's vector."""
        self.previous_lr = self._lr = node.lr
        """Learning rate at the start of the last round. Like `node.lr` after `average`, it is equal on all members."""
        self._view: str | None = None if node.restarted else ""
        self._lineage = ""
        """View in which the last all-reduce was completed."""
        self._timeout, self._timed_out = options.timeout, False
        self._needs_rendezvous, self._is_member = node.restarted, not node.restarted
        self._is_reporter = node.rank == 0 and not node.restarted
        self._ready: dict[str, Fields] = {}
        """Announcement of each worker that is waiting for a view, including this one."""
        self._answered: dict[str, list[float]] = {}
        """Latest ticket of each worker that a view has answered."""
        self._tickets = count()
        self._next_view: Fields | None = None
        self._changed = asyncio.Event()
        self._attempt: asyncio.Timeout | None = None
        node.on_message(READY, self._on_ready)
        node.on_message(VIEW, lambda message: self._on_view(message.meta))
        node.on_membership_change(self._on_change)

    async def average(
        self, describe: Callable[[int], tuple[str, int | None]], vector: Vector, chunks: int = 0
    ) -> Vector:
        """Average a vector over the members, repeating the all-reduce until it succeeds.

        If this worker is out of date, `state` and `version` are replaced first and its vector is left out.

        Args:
            describe: Function from the resulting version to the tag and quantisation bit width of the operation.
            vector: Local contribution.
            chunks: Number of parts that are reduced concurrently; 0 reduces the vector as a whole.

        Returns:
            The mean, bitwise identical on all members.
        """
        require_vector(vector, "Group.average")
        node, self.contributed = self._node, self.is_synchronised
        while True:
            view = await self._rendezvous() if self._needs_rendezvous or self._list_waiting() else None
            if view is not None and self._is_interrupted():
                continue
            timeout = self._timeout and self._timeout * (2 if view and view["sources"] else 1)
            try:
                async with asyncio.timeout(timeout) as self._attempt:
                    if view is not None:
                        await self._copy_state(view["sources"])
                    contribution = vector if self.contributed else np.zeros_like(vector)
                    total = await self._reduce_round(*describe(self.version + 1), contribution, chunks)
                break
            except (PeerLostError, TimeoutError) as error:
                self._timed_out = isinstance(error, TimeoutError) and not self._needs_rendezvous
                self._needs_rendezvous = True
            finally:
                self._attempt = None
        if not self.is_synchronised and not self.version:
            node.log("from_scratch", 1)
        self.version, self._lineage, self.is_synchronised = self.version + 1, self._view or "", True
        if self.contributed and self._options.is_elastic:
            node.log_accepted(node.name, self.version)
        return total / np.float32(len(self.members) if view is None else max(view["contributors"], 1))

    def snapshot(self, model: Vector) -> None:
        """Submit the model for evaluation if this worker does so for the group.

        Args:
            model: Parameters, which are identical on all members.
        """
        if self._is_reporter:
            self._node.snapshot(model, self.version)
        elif self._node.has_lr_schedule:  # the next round may start before the reporter has finished this one
            self._node.end_round(self.version)

    async def _reduce_round(self, tag: str, bits: int | None, vector: Vector, chunks: int) -> Vector:
        """Sum the vectors, and adopt the learning rates of the last member to contribute."""
        node = self._node
        if not (node.has_lr_schedule and (node.has_outages or self._view)):
            total = await self._all_reduce(tag, bits, vector, chunks)
            self.previous_lr, self._lr = self._lr, node.lr
            return total
        own = np.array([self.contributed, node.now(), node.lr, self._lr]).view(np.float32)
        rates = partial(node.all_gather, self.members, f"{tag} {RATES}{self._view}", own)
        total, gathered = await self._run_all([partial(self._all_reduce, tag, bits, vector, chunks), rates])
        rows = gathered.view(np.float64).reshape(-1, 4).tolist()
        *_, self._lr, self.previous_lr = max(reversed(rows), key=lambda row: row[:2])
        node.hold_lr(self._lr)
        return total

    async def _all_reduce(self, tag: str, bits: int | None, vector: Vector, chunks: int) -> Vector:
        node, tag_suffix = self._node, self._view or ""
        if not chunks:
            return await node.all_reduce(self.members, tag + tag_suffix, vector, bits=bits)
        parts = enumerate(split_evenly(len(vector), chunks))
        reduce = partial(node.all_reduce, self.members, bits=bits)
        operations = [partial(reduce, f"{tag} {index}{tag_suffix}", vector[part]) for index, part in parts]
        return np.concatenate(await self._run_all(operations))

    async def _run_all(self, operations: Sequence[Callable[[], Awaitable[Vector]]]) -> list[Vector]:
        """Run operations concurrently. If one loses a peer, the others are cancelled and their errors are dropped."""

        async def attempt(operation: Callable[[], Awaitable[Vector]]) -> Vector | PeerLostError:
            try:
                return await operation()
            except PeerLostError as error:
                return error

        tasks, results = [self._node.spawn(attempt(operation)) for operation in operations], []
        try:
            for task in tasks:
                if isinstance(result := await task, PeerLostError):
                    raise result
                results.append(result)
            return results
        finally:
            for task in tasks:
                task.cancel()

    async def _copy_state(self, sources: dict[str, str]) -> None:
        """Send or receive the state. `sources` maps each member that is out of date to the one that updates it."""
        node, tag = self._node, f"{STATE}{self._view}"
        for receiver in (name for name, source in sources.items() if source == node.name):
            buffers, steps = self._optimiser.pack_state() if self._optimiser else (self._state[0][:0], 0)
            meta = {"steps": steps, "lineage": self._lineage}
            node.post(receiver, tag, np.concatenate([*self._state, buffers]), version=self.version, meta=meta)
        if node.name in sources:
            message = await node.recv(tag, sources[node.name])
            *vectors, buffers = np.split(message.vector, np.cumsum([len(vector) for vector in self._state]))
            for target, vector in zip(self._state, vectors, strict=True):
                target[:] = vector
            if self._optimiser is not None:
                self._optimiser.set_state(buffers, message.meta["steps"])
            self.version, self._lineage, self.contributed = message.version, message.meta["lineage"], False

    # Rendezvous

    async def _rendezvous(self) -> Fields:
        """Wait until this worker is a member of a new view, and return the view."""
        node = self._node
        expiry = None if self._timeout is None else node.now() + self._timeout
        self._announce()
        while self._next_view is None:
            remaining = None if expiry is None or expiry <= node.now() else expiry - node.now()
            self._changed.clear()
            self._decide(is_expired=expiry is not None and remaining is None)
            try:
                await asyncio.wait_for(self._changed.wait(), remaining)
            except TimeoutError:
                expiry = 0.0
        node.set_stalled(())
        view, self._next_view = self._next_view, None
        return view

    def _announce(self) -> None:
        node = self._node
        self._ready[node.name] = ready = {
            "ticket": [node.now(), next(self._tickets)], "view": self._view, "state": [self.version, self._lineage],
            "contributes": self.contributed, "member": self._is_member, "reporter": self._is_reporter,
            "timeout": self._timeout, "timed_out": self._timed_out,
        }  # fmt: skip
        for peer in node.peers:
            node.post(peer, READY, meta=ready)

    def _list_waiting(self) -> list[str]:
        return [name for name in self._node.live_workers if name in self._ready] if self._ready else []

    def _decide(self, is_expired: bool) -> None:
        """Announce a view if this worker is the leader and need not wait for others.

        A worker that is not a member waits for all live workers, since they may be training without it.
        """
        node, waiting = self._node, self._list_waiting()
        quorum, live = self._options.get_quorum(len(node.workers)), node.live_workers
        node.set_stalled([name for name in node.workers if name not in live] if len(live) < quorum else ())
        ready = {name: self._ready[name] for name in waiting}
        leader = next((name for name in waiting if ready[name]["member"]), waiting[0])
        is_complete = len(waiting) == len(live) or (is_expired and self._is_member)
        if leader != node.name or len(waiting) < quorum or not is_complete:
            return
        newest = max(item["state"] for item in ready.values())
        current = [name for name in waiting if ready[name]["state"] == newest]
        timeout = self._timeout and max(item["timeout"] for item in ready.values())
        if timeout and set(waiting) == set(self.members) and any(item["timed_out"] for item in ready.values()):
            timeout *= 2
            node.log("timeout_raised", timeout)
        members = [name for name in dict.fromkeys([*self.members, *waiting]) if name in ready]
        view = {
            "id": " {}@{:.6f}.{}".format(node.name, *ready[node.name]["ticket"]), "members": members,
            "tickets": {name: item["ticket"] for name, item in ready.items()}, "timeout": timeout,
            "sources": dict(zip((name for name in waiting if name not in current), cycle(current))),
            "contributors": sum(ready[name]["contributes"] for name in current),
            "reporter": next((name for name in waiting if ready[name]["reporter"]), current[0]),
        }  # fmt: skip
        for peer in node.peers:
            node.post(peer, VIEW, meta=view)
        self._on_view(view)

    def _on_ready(self, message: Message) -> None:
        if message.meta["ticket"] > self._answered.get(message.sender, []):
            self._ready[message.sender] = message.meta
            self._changed.set()
            if self._is_interrupted():
                self._interrupt()

    def _is_interrupted(self) -> bool:
        """Return whether a member has failed, or has left the view without completing the current all-reduce."""
        for name in self.members:
            ready = self._ready.get(name)
            has_left = ready is not None and (ready["view"] != self._view or ready["state"][0] <= self.version)
            if has_left or not self._node.is_alive(name):
                self._needs_rendezvous = True
        return self._needs_rendezvous

    def _on_view(self, view: Fields) -> None:
        name, own = self._node.name, self._ready.get(self._node.name)
        for member, ticket in view["tickets"].items():
            self._answered[member] = max(ticket, self._answered.get(member, []))
            if member in self._ready and self._ready[member]["ticket"] <= ticket:
                del self._ready[member]
        self._is_member = name in view["members"]
        if own is not None and name not in self._ready:
            self._view, self.members, self._timeout = view["id"], view["members"], view["timeout"]
            self._is_reporter |= view["reporter"] == name
            self._next_view, self._needs_rendezvous, self._timed_out = view, False, False
        else:
            self._interrupt()
        self._changed.set()

    def _on_change(self, peer: str, event: MembershipEvent) -> None:
        if event == "restarted":
            self._ready.pop(peer, None)
        if self._node.name in self._ready:  # the peer may have missed the announcement, or have answered it in part
            self._announce()
            self._changed.set()
        elif peer in self.members:
            self._interrupt()
        elif event == "recovered":  # it may belong to another group
            self._needs_rendezvous = True

    def _interrupt(self) -> None:
        self._needs_rendezvous = True
        if self._attempt is not None:
            with suppress(RuntimeError):  # it has expired already
                self._attempt.reschedule(0.0)
