"""Repeated reading of the counters of all ports, which a run does every second."""

import ctypes
import os
import struct
from dataclasses import dataclass
from typing import Any

from testbed.engines.mininet import netlink, qdisc
from testbed.engines.mininet.netlink import Netlink, pack_tcmsg
from testbed.engines.mininet.qdisc import Counters
from testbed.network.plan import Plan, Port
from testbed.system.syscall_batch import READ, WRITE, SyscallBatch

_HEADER = struct.Struct("=IHHII")
"""struct nlmsghdr."""
_QDISC_ID = struct.Struct("=4xiI")
"""The interface index and the handle in struct tcmsg."""
_NLMSG_DONE = 3
_MAX_DATAGRAM = 32_768
_NO_COUNTERS = Counters(0, 0, 0, 0)


@dataclass(frozen=True)
class PortCounters:
    """Egress counters of a port since shaping was applied."""

    bytes: int
    """Bytes of Ethernet frames, excluding preamble, FCS and interframe gap."""
    packets: int
    drops: int
    """GSO packets dropped by the queue, each of up to `Plan.gso_max_segs` segments."""
    lost: int
    """GSO packets dropped by the configured random loss."""
    backlog: int
    """Current queue size in bytes."""


class PortCounterReader:
    """Reader of the counters of a shaped network."""

    def __init__(self, net: Any, plan: Plan) -> None:
        self._ports = [(port.name, [_get_qdisc_ids(stage) for stage in port.stages]) for port in plan.ports]
        self._wanted: dict[Netlink, set[tuple[int, int]]] = {}
        """The qdiscs to read from each namespace."""
        for stage in plan.stages:
            self._wanted.setdefault(net.get(stage.node).netlink, set()).update(_get_qdisc_ids(stage))
        self._batched = _BatchedDump(list(self._wanted)) if SyscallBatch.supported else None
        self._bodies: dict[tuple[int, int], bytes] = {}
        self._counters: dict[tuple[int, int], Counters] = {}

    def read(self) -> dict[str, PortCounters]:
        """Return the counters by port name."""
        if self._batched is not None:
            dumps = self._batched.run()
        else:
            dumps = [client.dump(netlink.RTM_GETQDISC, pack_tcmsg(0), "port counters") for client in self._wanted]
        for wanted, bodies in zip(self._wanted.values(), dumps, strict=True):
            for body in bodies:
                if (key := _QDISC_ID.unpack_from(body)) in wanted and body != self._bodies.get(key):
                    self._bodies[key], self._counters[key] = body, qdisc.parse_counters(body)
        result = {}
        for name, stages in self._ports:
            # A controller may have removed a qdisc, which the run reports when it verifies the shaping.
            roots = [self._counters.get(root_id, _NO_COUNTERS) for root_id, _ in stages]
            queue, last = self._counters.get(stages[0][1], _NO_COUNTERS), roots[-1]
            # A parent qdisc's drop counter includes drops in its children.
            # A packet that was split counts once there, but once per frame in the queue.
            lost = max(0, sum(root.drops for root in roots) - queue.drops)
            result[name] = PortCounters(last.bytes, last.packets, queue.drops, lost, queue.backlog)
        return result


def _get_qdisc_ids(stage: Port) -> tuple[tuple[int, int], tuple[int, int]]:
    """Return the interface index and handle of a device's root qdisc and of its queue."""
    return (stage.index, qdisc.NETEM if stage.has_netem else qdisc.HTB), (stage.index, qdisc.QUEUE)


class _BatchedDump:
    """Dump of the qdiscs of several namespaces in one trap, provided that each fits in a datagram."""

    def __init__(self, clients: list[Netlink]) -> None:
        body = pack_tcmsg(0)
        request = _HEADER.pack(_HEADER.size + len(body), netlink.RTM_GETQDISC, netlink.REQUEST | netlink.DUMP, 0, 0)
        self._request = ctypes.create_string_buffer(request + body, len(request + body))
        self._fds = [client.fileno() for client in clients]
        # The second datagram marks the end of the dump.
        self._buffers = [[ctypes.create_string_buffer(_MAX_DATAGRAM) for _ in range(2)] for _ in clients]
        calls = []
        for fd, buffers in zip(self._fds, self._buffers, strict=True):
            calls.append((WRITE, fd, ctypes.addressof(self._request), len(self._request)))
            calls += [(READ, fd, ctypes.addressof(buffer), len(buffer)) for buffer in buffers]
        self._batch = SyscallBatch(calls)

    def run(self) -> list[list[bytes]]:
        """Return the message bodies of each namespace."""
        self._batch.run()
        results, dumps = iter(self._batch.results.tolist()), []
        for fd, buffers in zip(self._fds, self._buffers, strict=True):
            if (written := next(results)) < 0:
                raise OSError(-written, f"port counters: {os.strerror(-written)}")
            data = b"".join(memoryview(buffer)[: max(0, next(results))] for buffer in buffers)
            bodies: list[bytes] = []
            while not _split_messages(data, bodies):
                data = os.read(fd, _MAX_DATAGRAM)
            dumps.append(bodies)
        return dumps


def _split_messages(data: bytes, bodies: list[bytes]) -> bool:
    """Append the bodies of the messages in `data` to `bodies`, and return whether the dump is complete."""
    offset = 0
    while offset < len(data):
        length, msg_type, _, _, _ = _HEADER.unpack_from(data, offset)
        if msg_type == _NLMSG_DONE:
            return True
        if msg_type != netlink.RTM_NEWQDISC:
            raise OSError(f"port counters: unexpected netlink message of type {msg_type}")
        bodies.append(data[offset + _HEADER.size : offset + length])
        offset += (length + 3) & ~3
    return False
