"""A check that hosts can exchange TCP segments, which also lets a controller learn where they are."""

import errno
import select
import socket
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from typing import Any

from testbed.engines.mininet.namespaces import use_netns

type HostPair = tuple[str, str]
TIMEOUT = 40.0
"""Seconds without a newly connected pair after which the check fails. A spanning tree takes 30 s to form."""
_CLOSED_PORT = 50_002


def find_unreachable(net: Any, pairs: Sequence[HostPair], wait: float, on_batch: Callable[[], None]) -> list[HostPair]:
    """Try each pair of hosts until all have answered or `TIMEOUT` passes without progress, and return the rest.

    Args:
        net: The running network.
        pairs: Sources and targets.
        wait: Seconds to wait for an answer before trying other pairs.
        on_batch: Called before each batch of attempts.
    """
    pending = deque(pairs)
    deadline = time.monotonic() + TIMEOUT
    while pending and time.monotonic() < deadline:
        on_batch()
        batch = [pending.popleft() for _ in range(min(len(pending), len(net.hosts)))]
        failed = _try_pairs(net, batch, wait)
        pending.extend(failed)
        if len(failed) < len(batch):
            deadline = time.monotonic() + TIMEOUT
    return sorted(pending)


def _try_pairs(net: Any, pairs: Sequence[HostPair], wait: float) -> list[HostPair]:
    """Connect to a closed port of each target, and return the pairs that get no reset within `wait` seconds."""
    failed = list(pairs)
    attempts: dict[int, tuple[socket.socket, HostPair]] = {}
    poll = select.poll()
    with ExitStack() as stack:
        for source, target in pairs:
            with use_netns(net[source].namespace):
                sock = stack.enter_context(socket.socket())
            sock.setblocking(False)
            sock.connect_ex((net[target].IP(), _CLOSED_PORT))
            attempts[sock.fileno()] = sock, (source, target)
            poll.register(sock, select.POLLOUT)
        deadline = time.monotonic() + wait
        while failed and (remaining := deadline - time.monotonic()) > 0:
            for fd, _ in poll.poll(1000 * remaining):
                poll.unregister(fd)
                sock, pair = attempts[fd]
                if sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == errno.ECONNREFUSED:
                    failed.remove(pair)
    return failed
