"""Transport-independent collective operations, built on point-to-point messages.

Each copies its vector and its position in the schedule when it is called. Its task may start only after further steps.
"""

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

import numpy as np
lazy import torch

from testbed.api import ComputeError, Message, Vector, count_quantised_bytes, dequantise, quantise, split_evenly
from testbed.api.tensors import copy_payload, is_vector, pack_tensors, sum_weighted, unpack_tensors
from testbed.node.learning_rate import SAMPLES, LearningRate, Proposal
from testbed.node.messaging.ring import Ring, Step, split_in_units
from testbed.node.payload import Payload
from testbed.node.processing_time import MessageProcessor
from testbed.spec.run import RunSpec
lazy from testbed.node.messaging.tensor_sums import FlatTensors

ALL_TO_ALL_TAG = "\0all"
"""Suffix of the tags of an all-to-all."""


class CollectivesMixin:
    """Mixin that adds collective operations to a node."""

    name: str
    _lr: LearningRate
    _payload: Payload
    _processor: MessageProcessor
    _ring: Ring
    _run: RunSpec

    if TYPE_CHECKING:  # implemented by the node

        def send(
            self, peer: str, tag: str, vector: Vector | None = None, *, version: int = 0,
            meta: dict[str, Any] | None = None, deadline: float | None = None, payload_bytes: int | None = None,
        ) -> Coroutine[Any, Any, None]: ...  # fmt: skip

        def broadcast(
            self, peers: Sequence[str], tag: str, vector: Vector | None = None, *, version: int = 0,
            meta: dict[str, Any] | None = None, deadline: float | None = None,
        ) -> Coroutine[Any, Any, None]: ...  # fmt: skip

        async def recv(
            self, tag: str, sender: str | None = None, *, version: int | None = None, deadline: float | None = None
        ) -> Message: ...

        async def wait_for[T](self, coro: Coroutine[Any, Any, T], description: str, timeout: float | None) -> T: ...

    def _get_index(self, group: Sequence[str]) -> int:
        """Return this node's index in a group."""
        if len(set(group)) != len(group) or self.name not in group:
            raise ValueError(f"invalid group {list(group)}: members must be unique and include {self.name}")
        return list(group).index(self.name)

    async def _execute[T](self, operation: Callable[[], Coroutine[Any, Any, T]], tag: str, timeout: float | None) -> T:
        return await self.wait_for(operation(), f"collective {tag!r}", timeout)

    async def _send_and_receive(
        self, sends: Sequence[Coroutine[Any, Any, None]], recvs: Sequence[Coroutine[Any, Any, Message]]
    ) -> list[Message]:
        """Send and receive concurrently, and return the received messages in the order of `recvs`."""
        send_tasks = [asyncio.ensure_future(coro) for coro in sends]
        recv_tasks = [asyncio.ensure_future(coro) for coro in recvs]
        try:
            await asyncio.gather(*send_tasks, *recv_tasks)
            return [task.result() for task in recv_tasks]
        finally:
            for task in (*send_tasks, *recv_tasks):
                task.cancel()  # still pending if another task failed

    # Neighbour averaging

    def mix(
        self, weights: Mapping[str, float], tag: str, vector: Vector, *, version: int = 0, deadline: float | None = None
    ) -> Coroutine[Any, Any, Vector]:
        proposal = self._lr.propose_to_neighbours()
        return self._execute(
            partial(self._mix, dict(weights), tag, copy_payload(vector), version, proposal), tag, deadline
        )

    async def _mix(
        self, weights: dict[str, float], tag: str, vector: Vector, version: int, proposal: Proposal | None
    ) -> Vector:
        tag = f"{tag}\0mix"
        meta = None if proposal is None else {SAMPLES: proposal.value}
        sends = [self.broadcast(list(weights), tag, vector, version=version, meta=meta)] if weights else []
        received = await self._send_and_receive(sends, [self.recv(tag, peer, version=version) for peer in weights])
        if proposal is not None:
            self._lr.mix(proposal, [message.meta[SAMPLES] for message in received], list(weights.values()))
        if not is_vector(vector):
            terms = [vector, *(message.tensors for message in received)]
            return sum_weighted(terms, [1 - sum(weights.values()), *weights.values()])  # type: ignore[no-any-return]
        mixed = vector.copy()
        for weight, other in zip(weights.values(), received, strict=True):
            mixed += np.float32(weight) * (other.vector - vector)  # differences, as 3 * (1/3) != 1 in float32
        return mixed

    # Ring collectives

    def reduce_scatter(
        self, group: Sequence[str], tag: str, vector: Vector, *, deadline: float | None = None
    ) -> Coroutine[Any, Any, Vector]:
        if not is_vector(vector):
            part = self.reduce_scatter(group, tag, _flatten_float32(vector, "reduce_scatter").vector, deadline=deadline)
            return _apply(lambda part: torch.tensor(part, device=self._run.torch.device), part)
        return self._execute(
            partial(self._reduce_scatter, group, tag, vector.copy(), self._lr.propose()), tag, deadline
        )

    async def _reduce_scatter(
        self, group: Sequence[str], tag: str, vector: Vector, proposal: Proposal | None
    ) -> Vector:
        shard, steps = _plan_scatter(tag, vector, self._get_index(group), len(group))
        (total,) = await self._ring.circulate(group, steps, shard, None, 1, proposal)
        return total

    def all_gather(
        self,
        group: Sequence[str],
        tag: str,
        part: Vector,
        *,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Coroutine[Any, Any, Vector]:
        if not is_vector(part):
            gather = partial(self._gather_parts, group, tag, pack_tensors(part)[0], payload_bytes, self._lr.propose())
            return _apply(_unpack_all, self._execute(gather, tag, deadline))
        operation = partial(self._all_gather, group, tag, part.copy(), payload_bytes, self._lr.propose())
        return self._execute(operation, tag, deadline)

    async def _all_gather(
        self, group: Sequence[str], tag: str, part: Vector, nbytes: int | None, proposal: Proposal | None
    ) -> Vector:
        return np.concatenate(await self._gather_parts(group, tag, part, nbytes, proposal))

    async def _gather_parts(
        self, group: Sequence[str], tag: str, part: Vector, nbytes: int | None, proposal: Proposal | None
    ) -> list[Vector]:
        index, size = self._get_index(group), len(group)
        parts = await self._ring.circulate(group, _plan_gather(tag, size), part, nbytes, size, proposal)
        return _sort_gathered(parts, index)

    # All-to-all

    def all_to_all(
        self,
        group: Sequence[str],
        tag: str,
        parts: Sequence[Vector],
        *,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Coroutine[Any, Any, list[Vector]]:
        if not all(map(is_vector, parts)):
            packed = [pack_tensors(part)[0] for part in parts]
            return _apply(
                _unpack_all, self.all_to_all(group, tag, packed, deadline=deadline, payload_bytes=payload_bytes)
            )
        copies = [part.copy() for part in parts]
        operation = partial(self._all_to_all, group, tag, copies, payload_bytes, self._lr.propose())
        return self._execute(operation, tag, deadline)

    async def _all_to_all(
        self, group: Sequence[str], tag: str, parts: Sequence[Vector], nbytes: int | None, proposal: Proposal | None
    ) -> list[Vector]:
        index, size = self._get_index(group), len(group)
        if len(parts) != size:
            raise ValueError(f"expected {size} parts, one per group member, got {len(parts)}")
        tag += ALL_TO_ALL_TAG
        meta = None if proposal is None else {SAMPLES: proposal.value}
        peers = [(index + step) % size for step in range(1, size)]  # each node starts with a different peer
        sends = [self.send(group[peer], tag, parts[peer], meta=meta, payload_bytes=nbytes) for peer in peers]
        received = await self._send_and_receive(sends, [self.recv(tag, group[peer]) for peer in peers])
        if proposal is not None:
            self._lr.agree(proposal, [proposal.value, *(message.meta[SAMPLES] for message in received)])
        by_index = {peer: message.vector for peer, message in zip(peers, received, strict=True)} | {index: parts[index]}
        return [by_index[i] for i in range(size)]

    # All-reduce

    def all_reduce(
        self,
        group: Sequence[str],
        tag: str,
        vector: Vector,
        *,
        bits: int | None = None,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Coroutine[Any, Any, Vector]:
        nbytes = payload_bytes if self._payload.has_shapes else None
        reduce = self._all_reduce if bits is None else partial(self._quantised_all_reduce, bits)
        if is_vector(vector):
            return self._execute(partial(reduce, group, tag, vector.copy(), nbytes, self._lr.propose()), tag, deadline)
        flat = FlatTensors(vector) if bits is None else _flatten_float32(vector, "all_reduce with bits")
        if not flat.is_float32:
            reduce = partial(self._all_reduce, addend=flat.addend, unit=flat.unit)
        operation = partial(reduce, group, tag, flat.vector, nbytes, self._lr.propose())
        return _apply(flat.restore, self._execute(operation, tag, deadline))

    async def _all_reduce(
        self, group: Sequence[str], tag: str, vector: Vector, payload_bytes: int | None, proposal: Proposal | None,
        addend: Any = None, unit: int = 1,
    ) -> Vector:  # fmt: skip
        index, size = self._get_index(group), len(group)
        nbytes = None if payload_bytes is None else round(payload_bytes / size)
        shard, steps = _plan_scatter(tag, vector, index, size, addend, unit)
        sums = await self._ring.circulate(group, steps + _plan_gather(tag, size), shard, nbytes, size, proposal)
        return np.concatenate(_sort_gathered(sums, index))

    async def _quantised_all_reduce(
        self, bits: int, group: Sequence[str], tag: str, vector: Vector, payload_bytes: int | None,
        proposal: Proposal | None,
    ) -> Vector:  # fmt: skip
        index, chunks = self._get_index(group), split_evenly(len(vector), len(group))
        sizes = [chunk.stop - chunk.start for chunk in chunks]
        total = np.zeros(sizes[index], np.float32)
        itemsize = self._payload.itemsize
        length = self._payload.scale_length(len(vector)) if payload_bytes is None else payload_bytes // itemsize
        part_length = -(-length // len(group))
        nbytes = count_quantised_bytes(part_length, bits)
        await self._processor.compress("quantisation", itemsize * length)
        encoded = [quantise(vector[chunk], bits) for chunk in chunks]
        for message in await self._all_to_all(group, tag, encoded, nbytes, proposal):
            total += dequantise(message, len(total), bits)
        await self._processor.compress("quantisation", itemsize * part_length)
        sums = await self._gather_parts(group, tag, quantise(total, bits), nbytes, proposal)
        return np.concatenate([dequantise(message, size, bits) for message, size in zip(sums, sizes, strict=True)])


async def _apply(function: Callable[[Any], Any], operation: Coroutine[Any, Any, Any]) -> Any:
    return function(await operation)


def _unpack_all(vectors: Sequence[Vector]) -> list[Any]:
    return list(map(unpack_tensors, vectors))


def _flatten_float32(tensors: Any, call: str) -> FlatTensors:
    flat = FlatTensors(tensors)
    if not flat.is_float32:
        raise ComputeError(f"{call} takes only float32 tensors; convert them with float(), or use plain all_reduce")
    return flat


def _plan_scatter(
    tag: str, vector: Vector, index: int, size: int, addend: Any = None, unit: int = 1
) -> tuple[Vector, list[Step]]:
    """Return the first shard and the steps of a reduce-scatter that ends with the sum of shard `index`.

    `addend` replaces the vector in additions, if that holds other types than float32.
    """
    shards, tag = split_in_units(len(vector), size, unit), f"{tag}\0scatter"
    addend = vector if addend is None else addend
    steps = [Step(tag, step, addend[shards[(index - 1 - step) % size]], unit) for step in range(1, size)]
    return vector[shards[index - 1]], steps


def _plan_gather(tag: str, size: int) -> list[Step]:
    return [Step(f"{tag}\0gather", step) for step in range(1, size)]


def _sort_gathered(parts: Sequence[Vector], index: int) -> list[Vector]:
    """Return the parts of an all-gather in group order, given the order in which member `index` obtained them."""
    return [parts[(index - member) % len(parts)] for member in range(len(parts))]
