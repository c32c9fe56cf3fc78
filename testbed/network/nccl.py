"""What each rank sends and receives in a collective of NCCL, for both plans and timing-only programs.

NCCL's ring visits all devices of a host before it moves to the next. The lowest rank of each host, its leader,
therefore sends and receives for all of them. A rank's traffic within its host overlaps with that between hosts.

Each channel passes data through a buffer, which a ring divides into four slices. A rank starts with a chunk of two
slices per channel, and forwards a slice only when all of it has arrived. Rings, trees and chains use both channels, and
thus twice as many connections as a built-in algorithm. Direct messages use one: with two, a measured all-to-all was 50%
too slow instead of 12% too fast. See docs/collectives.md for the resulting limits and the sources.

Programs load a copy of this file, so it imports only the standard library.
"""

import math
from collections.abc import Mapping, Sequence
from typing import NamedTuple

DEFAULT_BUFFER = 4 << 20
"""The default of NCCL_BUFFSIZE."""
DEFAULT_BUCKET = 25 << 20
"""The default of DDP's `bucket_cap_mb`, in bytes."""
CHANNELS = 2
"""NCCL's minimum. Each channel has its own buffer and `tcp.streams` sockets. They share a path, so they advance in
step, and one slice of a `Transfer` stands for a slice of each."""
AWS_STREAMS = 16
"""The default of NCCL_SOCKET_NTHREADS times NCCL_NSOCKS_PERTHREAD on AWS."""
SLICES_PER_BUFFER = 4
SLICES_IN_FLIGHT = 2
"""Slices that a rank of a ring sends on each channel ahead of those that it has received: one chunk."""
MIN_PIECE = 64 << 10
"""Bytes below which data is not divided further."""


class Transfer(NamedTuple):
    """Bytes that a rank receives from one peer, sends to another, or both. The pieces take turns on the streams."""

    source: int | None
    target: int | None
    size: int
    piece: int
    """Bytes that go to one stream at once."""
    slice: int
    """Bytes that must arrive before they are forwarded; a multiple of `piece`."""
    initial: int
    """Bytes that are sent before any have arrived; a multiple of `slice`, or at least `size`."""
    streams: int | None = None
    """Number of streams that it uses; None for those of all channels."""

    def count_sendable(self, received: int) -> int:
        """Return the bytes that may have been sent once `received` bytes have arrived."""
        if self.source is None or received == self.size:
            return self.size
        return min(self.size, self.initial + received - received % self.slice)

    def count_on_stream(self, size: int, stream: int, streams: int) -> int:
        """Return how many of the first `size` bytes belong to a stream."""
        rounds, rest = divmod(size, self.piece * streams)
        return rounds * self.piece + min(self.piece, max(0, rest - stream * self.piece))


class Plan(NamedTuple):
    """A rank's part in a collective, in the order of its fields. The transfers overlap with the local bytes."""

    notify: Sequence[int] = ()
    """Ranks of this host to tell that this rank has started."""
    wait_for: Sequence[int] = ()
    """Ranks of this host whose notice or release this rank needs."""
    transfers: Sequence[Transfer] = ()
    local_bytes: int = 0
    """Bytes to charge at the rate of the interconnect."""
    release: Sequence[int] = ()
    """Ranks of this host to tell that the collective has ended."""
    sent: Sequence[tuple[int, int]] = ()
    """Each receiver, in this host or another, with its bytes."""


class Planner:
    """The plans of one rank, given the host of each rank of its process group, and the streams of all channels."""

    def __init__(
        self, hosts: Sequence[str], rank: int, streams: int, buffer: int = DEFAULT_BUFFER, allows_tree: bool = True
    ) -> None:
        self._hosts = hosts
        self._rank = rank
        self._streams = streams
        self._max_slice = math.ceil(buffer / SLICES_PER_BUFFER)
        self._local = [peer for peer, host in enumerate(hosts) if host == hosts[rank]]
        self._leaders = [hosts.index(host) for host in dict.fromkeys(hosts)]
        self._uses_tree = allows_tree and len(self._leaders) == 2 and len(hosts) > 2
        self._position = self._leaders.index(self._local[0])
        self._left = self._leaders[self._position - 1]
        self._right = self._leaders[(self._position + 1) % len(self._leaders)]

    def plan_ring(self, size: int, passes: int = 1) -> Plan:
        """Plan an all-gather or a reduce-scatter of `size` bytes in all, or an all-reduce with two passes."""
        shard = max(1, math.ceil(size / len(self._hosts)))
        total = passes * (len(self._hosts) - 1) * shard
        window = min(shard, CHANNELS * SLICES_IN_FLIGHT * self._max_slice)
        slices = _count_parts(window, SLICES_IN_FLIGHT)
        piece, step = self._divide(math.ceil(window / slices))
        initial = len(self._local) * slices * step
        return self._plan_for_host(Transfer(self._left, self._right, total, piece, step, initial), total)

    def plan_all_reduce(self, size: int) -> Plan:
        """Plan a ring or, on two hosts with more than two ranks, a tree: each host sums half and returns it."""
        if not self._uses_tree:
            return self.plan_ring(size, passes=2)
        half = max(1, math.ceil(size / 2))
        slices = math.ceil(half / self._max_slice)
        piece, step = self._divide(math.ceil(half / slices))
        transfer = Transfer(self._left, self._right, 2 * half, piece, step, initial=slices * step)
        return self._plan_for_host(transfer, 2 * size)

    def plan_chain(self, size: int, root: int, ends_at_root: bool) -> Plan:
        """Plan a broadcast or a reduce, which passes along the ring once."""
        size = max(1, size)
        first = self._leaders.index(self._hosts.index(self._hosts[root]))
        if ends_at_root:
            first += 1
        position = (self._position - first) % len(self._leaders)
        source = self._left if position > 0 else None
        target = self._right if position < len(self._leaders) - 1 else None
        slices = max(math.ceil(size / self._max_slice), _count_parts(size, SLICES_PER_BUFFER))
        piece, step = self._divide(math.ceil(size / slices))
        return self._plan_for_host(Transfer(source, target, size, piece, step, initial=0), size)

    def plan_direct(self, sends: Mapping[int, int], receives: Mapping[int, int]) -> Plan:
        """Plan messages that go straight to their receivers, given their bytes by peer."""
        sends = {peer: size for peer, size in sends.items() if size and peer != self._rank}
        receives = {peer: size for peer, size in receives.items() if size and peer != self._rank}
        targets = [peer for peer in sends if peer in self._local]
        sources = [peer for peer in receives if peer in self._local]
        transfers = [self._make_message(None, peer, size) for peer, size in sends.items() if peer not in targets]
        transfers += [self._make_message(peer, None, size) for peer, size in receives.items() if peer not in sources]
        local_bytes = max(sum(sends[peer] for peer in targets), sum(receives[peer] for peer in sources))
        return Plan(targets, sources, transfers, local_bytes, sent=list(sends.items()))

    def _make_message(self, source: int | None, target: int | None, size: int) -> Transfer:
        streams = math.ceil(self._streams / CHANNELS)  # a direct message uses one channel
        pieces = _count_parts(size, streams)
        piece = math.ceil(size / pieces)
        return Transfer(source, target, size, piece, piece * pieces, initial=size, streams=streams)

    def _divide(self, size: int) -> tuple[int, int]:
        """Return the bytes of a piece and of a slice of at least `size`, which is spread over the streams."""
        pieces = _count_parts(size, self._streams)
        piece = math.ceil(size / pieces)
        return piece, piece * pieces

    def _plan_for_host(self, transfer: Transfer, local_bytes: int) -> Plan:
        leader, *others = self._local
        if self._rank != leader:
            return Plan(notify=[leader], wait_for=[leader], sent=[(leader, local_bytes)])
        plan = Plan()
        if others:
            plan = Plan(wait_for=others, local_bytes=local_bytes, release=others, sent=[(others[0], local_bytes)])
        if len(self._leaders) == 1:
            return plan
        sent = [] if transfer.target is None else [(transfer.target, transfer.size)]
        return plan._replace(transfers=[transfer], sent=sent)


def _count_parts(size: int, max_parts: int) -> int:
    return max(1, min(max_parts, size // MIN_PIECE))
