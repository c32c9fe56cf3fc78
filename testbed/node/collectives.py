"""Operations of neighbours and groups, made of messages between its members. The same on every carrier."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

import numpy as np

from testbed.api import Message, Vector, count_packed_bytes, packed, parts, unpacked
from testbed.node.payload import Payload
from testbed.node.processing import MessageProcessor

T = TypeVar("T")


class Groups:
    """The part of a node that takes part in groups."""

    name: str
    _payload: Payload
    _processing: MessageProcessor

    if TYPE_CHECKING:  # defined by the node itself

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

        async def waiting(self, awaitable: Coroutine[Any, Any, T], what: str, deadline: float | None) -> T: ...

    def _place(self, group: Sequence[str]) -> int:
        """Return this node's index in a group."""
        if len(set(group)) != len(group) or self.name not in group:
            raise ValueError(f"a group must consist of different nodes and include {self.name}, unlike {list(group)}")
        return list(group).index(self.name)

    async def _in_time(self, operation: Callable[[], Coroutine[Any, Any, T]], tag: str, deadline: float | None) -> T:
        return await self.waiting(operation(), f"the group's {tag!r}", deadline)

    async def _send_and_receive(
        self, sending: Sequence[Coroutine[Any, Any, None]], receiving: Sequence[Coroutine[Any, Any, Message]]
    ) -> list[Vector]:
        """Send and receive at the same time; return the vectors received, in the order of `receiving`."""
        going = [asyncio.ensure_future(one) for one in sending]
        coming = [asyncio.ensure_future(one) for one in receiving]
        try:
            await asyncio.gather(*going, *coming)
            return [one.result().vector for one in coming]
        finally:
            for one in (*going, *coming):
                one.cancel()  # in case another one has failed

    # With neighbours

    def mix(
        self, weights: Mapping[str, float], tag: str, vector: Vector, *, version: int = 0, deadline: float | None = None
    ) -> Coroutine[Any, Any, Vector]:
        return self._in_time(partial(self._mix, dict(weights), tag, vector.copy(), version), tag, deadline)

    async def _mix(self, weights: dict[str, float], tag: str, vector: Vector, version: int) -> Vector:
        tag, mixed = f"{tag}\0mix", vector.copy()
        sending = [self.broadcast(list(weights), tag, vector, version=version)] if weights else []
        received = await self._send_and_receive(sending, [self.recv(tag, peer, version=version) for peer in weights])
        for weight, other in zip(weights.values(), received, strict=True):
            mixed += np.float32(weight) * (other - vector)  # not of the vectors themselves: 3 x 1/3 is not 1 in float32
        return mixed

    # Around the ring

    async def _pass_on(
        self, group: Sequence[str], place: int, tag: str, step: int, part: Vector, part_bytes: int | None
    ) -> Vector:
        """Send a part to the right while receiving the left neighbour's."""
        left, right = group[place - 1], group[(place + 1) % len(group)]
        sending = self.send(right, tag, part, version=step, payload_bytes=part_bytes)
        receiving = self.recv(tag, left, version=step)
        (received,) = await self._send_and_receive([sending], [receiving])
        return received

    def reduce_scatter(
        self, group: Sequence[str], tag: str, vector: Vector, *, deadline: float | None = None
    ) -> Coroutine[Any, Any, Vector]:
        return self._in_time(partial(self._reduce_scatter, group, tag, vector.copy()), tag, deadline)

    async def _reduce_scatter(
        self, group: Sequence[str], tag: str, vector: Vector, part_bytes: int | None = None
    ) -> Vector:
        place, size = self._place(group), len(group)
        cuts = parts(len(vector), size)
        part = vector[cuts[(place - 1) % size]]
        for step in range(1, size):
            passed = await self._pass_on(group, place, f"{tag}\0scatter", step, part, part_bytes)
            part = passed + vector[cuts[(place - 1 - step) % size]]
        return part

    def all_gather(
        self,
        group: Sequence[str],
        tag: str,
        part: Vector,
        *,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Coroutine[Any, Any, Vector]:
        return self._in_time(partial(self._all_gather, group, tag, part.copy(), payload_bytes), tag, deadline)

    async def _all_gather(self, group: Sequence[str], tag: str, part: Vector, part_bytes: int | None) -> Vector:
        return np.concatenate(await self._gathered(group, tag, part, part_bytes))

    async def _gathered(self, group: Sequence[str], tag: str, part: Vector, part_bytes: int | None) -> list[Vector]:
        place, size = self._place(group), len(group)
        gathered = {place: part}
        for step in range(1, size):
            part = await self._pass_on(group, place, f"{tag}\0gather", step, part, part_bytes)
            gathered[(place - step) % size] = part
        return [gathered[i] for i in range(size)]

    # Everybody with everybody

    def all_to_all(
        self,
        group: Sequence[str],
        tag: str,
        parts: Sequence[Vector],
        *,
        deadline: float | None = None,
        payload_bytes: int | None = None,
    ) -> Coroutine[Any, Any, list[Vector]]:
        own = [part.copy() for part in parts]
        return self._in_time(partial(self._all_to_all, group, tag, own, payload_bytes), tag, deadline)

    async def _all_to_all(
        self, group: Sequence[str], tag: str, parts: Sequence[Vector], part_bytes: int | None
    ) -> list[Vector]:
        place, size = self._place(group), len(group)
        if len(parts) != size:
            raise ValueError(f"{len(parts)} parts for a group of {size}")
        tag = f"{tag}\0all"
        others = [(place + step) % size for step in range(1, size)]  # each begins with another one
        sending = [self.send(group[other], tag, parts[other], payload_bytes=part_bytes) for other in others]
        received = await self._send_and_receive(sending, [self.recv(tag, group[other]) for other in others])
        by_place = dict(zip(others, received, strict=True)) | {place: parts[place]}
        return [by_place[i] for i in range(size)]

    # Sums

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
        own = vector.copy()
        payload_bytes = payload_bytes if self._payload.has_shapes else None
        if bits is None:
            return self._in_time(partial(self._all_reduce, group, tag, own, payload_bytes), tag, deadline)
        return self._in_time(partial(self._rounded_all_reduce, group, tag, own, bits, payload_bytes), tag, deadline)

    async def _all_reduce(self, group: Sequence[str], tag: str, vector: Vector, payload_bytes: int | None) -> Vector:
        part_bytes = round(payload_bytes / len(group)) if payload_bytes is not None and group else None
        part = await self._reduce_scatter(group, tag, vector, part_bytes)
        return await self._all_gather(group, tag, part, part_bytes)

    async def _rounded_all_reduce(
        self, group: Sequence[str], tag: str, vector: Vector, bits: int, payload_bytes: int | None
    ) -> Vector:
        place, cuts = self._place(group), parts(len(vector), len(group))
        sizes = [cut.stop - cut.start for cut in cuts]
        total = np.zeros(sizes[place], np.float32)
        length = self._payload.scale_length(len(vector)) if payload_bytes is None else payload_bytes // 4
        part_length = -(-length // len(group))
        part_bytes = count_packed_bytes(part_length, bits)
        await self._processing.compress("quantisation", 4 * length)
        for message in await self._all_to_all(group, tag, [packed(vector[cut], bits) for cut in cuts], part_bytes):
            total += unpacked(message, len(total), bits)
        await self._processing.compress("quantisation", 4 * part_length)
        sums = await self._gathered(group, tag, packed(total, bits), part_bytes)
        return np.concatenate([unpacked(message, size, bits) for message, size in zip(sums, sizes, strict=True)])
