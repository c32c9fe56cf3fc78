"""Guest script of `tcp_behaviour.py`: runs transfers, and records the packets and socket statistics of each."""

import json
import math
import select
import socket
import struct
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from threading import Timer
from typing import Any

from testbed.engines.mininet.build import build_network, get_address, get_namespace_fd, raise_network_limits
from testbed.engines.mininet.namespaces import use_netns
from testbed.engines.mininet.shaping import apply_shaping, change_port
from testbed.network.plan import Plan
from testbed.spec.serialisation import deserialise
from testbed.system.padding import make_padding

Row = dict[str, Any]
SENDER, RECEIVER, PORT = "server", "w1", 7000
HELLO_SIZE, MAX_RCVLOWAT, FIRST_READ = 80, 1 << 20, 65536
ALIGNMENT = 5.12
"""Transfers start at a multiple of this time in seconds, so that timers are rounded alike in each."""
MAX_SLEEP = 0.005
"""Longest call of select() in seconds before an action, because its timeouts are rounded in proportion."""
TCP_NOTSENT_LOWAT, SO_TIMESTAMPNS, SO_RCVBUFFORCE, SO_MEMINFO, ETH_P_ALL = 25, 35, 33, 55, 3
TCP_INFO = struct.Struct("=xB6x24IQ24x8x2I")
TCP_INFO_FIELDS = (
    "state", "rto", "ato", "mss", "rcv_mss", "unacked", "sacked", "lost", "retrans", "", "", "", "", "", "",
    "rcv_ssthresh", "srtt", "rttvar", "ssthresh", "cwnd", "", "reordering", "rcv_rtt", "rcv_space", "total_retrans",
    "pacing_rate", "notsent", "min_rtt",
)  # fmt: skip
MEMINFO_FIELDS = ("rmem", "rcvbuf", "wmem", "sndbuf", "", "queued")
DISCARD = bytearray(MAX_RCVLOWAT)


def read_statistics(sock: socket.socket) -> Row:
    """Return TCP_INFO and SO_MEMINFO."""
    info = TCP_INFO.unpack(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, TCP_INFO.size))
    memory = struct.unpack("=6I", sock.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 24))
    return {name: value for name, value in zip(TCP_INFO_FIELDS + MEMINFO_FIELDS, info + memory, strict=True) if name}


def parse_packet(frame: bytes) -> Row | None:
    """Return the header fields of a packet of the traced connection."""
    if frame[12:14] != b"\x08\x00" or frame[23] != socket.IPPROTO_TCP:
        return None
    length, ident = struct.unpack_from("!HH", frame, 16)
    source, port, seq, ack, offset, flags, window = struct.unpack_from("!HHIIBBH", frame, 34)
    packet = {"id": ident, "port": port, "seq": seq, "ack": ack, "window": window, "syn": bool(flags & 2), "sack": []}
    packet["size"], options = length - 20 - offset // 4, frame[54 : 34 + offset // 4]
    while options and options[0]:
        if options[0] == 3:
            packet["scale"] = options[2]
        elif options[0] == 5:
            packet["sack"] = list(struct.unpack_from(f"!{options[1] // 4}I", options, 2))
        options = options[1 if options[0] == 1 else options[1] :]
    return packet if PORT in (source, port) else None


class Connection:
    """A connection whose applications behave like `FrameSender` and `FrameReceiver`."""

    def __init__(self, source: Any, target: Any, port: int, sets_low_water: bool) -> None:
        self._address, self._sets_low_water = (get_address(target), port), sets_low_water
        with use_netns(get_namespace_fd(target)):
            self.receiver = socket.create_server(self._address)
        with use_netns(get_namespace_fd(source)):
            self.sender = socket.socket()
        self.sender.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.unwritten: list[int] = []
        self.unread: list[int] = []
        self._sizes = [0, 0]
        self._low_water = 1

    def open(self) -> None:
        self.sender.connect(self._address)
        self.sender.send(bytes(HELLO_SIZE))
        with self.receiver as listener:
            self.receiver = listener.accept()[0]
        self.receiver.recv(HELLO_SIZE)
        self.sender.setblocking(False)

    def submit(self, size: int) -> None:
        for sizes in self._sizes, self.unwritten, self.unread:
            sizes.append(size)
        self.sender.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, max(self._sizes))

    def write(self) -> int:
        size = self.sender.sendmsg(make_padding(self.unwritten[0]))
        self.unwritten[0] -= size
        if not self.unwritten[0]:
            self.unwritten.pop(0)
        return size

    def read(self) -> int:
        size = self.receiver.recv_into(DISCARD, min(self.unread[0], max(self._low_water, FIRST_READ)), socket.MSG_TRUNC)
        low_water = self.unread[0] = self.unread[0] - size
        if not low_water:
            self.unread.pop(0)
            previous, last = self._sizes[: len(self._sizes) - len(self.unread)][-2:]
            low_water = last if last == previous > FIRST_READ // 4 else 1
        if self._sets_low_water and self._low_water != min(low_water, MAX_RCVLOWAT):
            self._low_water = min(low_water, MAX_RCVLOWAT)
            self.receiver.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, self._low_water)
        return size


class Experiment:
    """A network with the traced connection and its rivals. `options` are the fields of a `Transfer`."""

    def __init__(self, plan: Plan, options: dict[str, Any]) -> None:
        self.plan, self.options, self.net = plan, options, build_network(plan)
        apply_shaping(self.net, plan)
        self.rows: list[Row] = []
        self.taps = {self.open_tap(host): host for host in options["taps"]}
        self.connections = [
            Connection(self.net[source], self.net[RECEIVER if source == SENDER else SENDER], port, options["low_water"])
            for port, source in enumerate([SENDER, *options["rivals"]], PORT)
        ]

    def open_tap(self, host: str) -> socket.socket:
        with use_netns(get_namespace_fd(self.net[host])):
            tap = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK, socket.htons(ETH_P_ALL))
        tap.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        tap.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, 1 << 29)
        return tap

    def drop_packets(self, router: str, is_data: bool, numbers: list[int]) -> None:
        """Drop packets by their number after the hello, which the IP identification counts in segments."""
        first = [row["id"] for row in self.rows if (row["port"] == PORT) == is_data][-1] + 1
        ingress, drop = f"dev {router}-eth0 ingress", "action mirred egress redirect dev sink"
        commands = ["ip link add sink type veth peer name sink-peer", f"tc qdisc add {ingress}"]
        commands += [f"tc filter add {ingress} u32 match u16 {(first + n) % 2**16} 0xffff at 4 {drop}" for n in numbers]
        with use_netns(get_namespace_fd(self.net[router])):
            for command in commands if numbers else ():
                subprocess.run(command.split(), check=True)

    def change_link(self, changes: dict[str, Any]) -> None:
        for port in self.plan.ports:
            if port.wan:
                change_port(self.net, port, replace(port.channel, **changes))

    def read_statistics(self, host: str) -> Row:
        return read_statistics(self.connections[0].sender if host == SENDER else self.connections[0].receiver)

    def capture(self) -> None:
        """Record the waiting packets. The last one at each host gets the statistics that resulted."""
        for tap, host in self.taps.items():
            count = len(self.rows)
            with suppress(BlockingIOError):
                while True:
                    frame, [(_, _, stamp)], _, _ = tap.recvmsg(128, 64)
                    seconds, nanoseconds = struct.unpack("=qq", stamp)
                    if packet := parse_packet(frame):
                        self.rows.append({"host": host, "time": seconds + nanoseconds / 1e9, **packet})
            if len(self.rows) > count:
                self.rows[-1] |= self.read_statistics(host)

    def call(self, connection: Connection, host: str) -> None:
        """Let the application at one end write or read."""
        with suppress(BlockingIOError):
            event, size = ("write", connection.write()) if host == SENDER else ("read", connection.read())
            if connection is self.connections[0]:
                self.capture()
                row = {"host": host, "time": time.time(), "event": event, "size": size}
                self.rows.append(row | self.read_statistics(host))

    def submit(self, size: int) -> None:
        for connection in self.connections:
            connection.submit(size)
            self.call(connection, SENDER)

    def prepare(self, start: float) -> None:
        """Open the connections and install the filters before time `start`."""
        options = self.options
        time.sleep(start - options["idle"] - time.monotonic())
        if options["down_for"]:
            self.change_link({"loss": 1.0})
            Timer(options["down_for"], self.change_link, [{}]).start()
        for connection in self.connections:
            connection.open()
        time.sleep(max(0, start - time.monotonic()) / 2)
        self.capture()
        self.drop_packets("r_hub", True, options["drop"])
        self.drop_packets("r_site1", False, options["drop_acks"])

    def wait(self, timeout: float) -> None:
        """Handle the events of one moment, or none."""
        readers = {connection.receiver: connection for connection in self.connections}
        writers = {connection.sender: connection for connection in self.connections if connection.unwritten}
        timeout = max(timeout / 2, min(timeout, MAX_SLEEP))
        readable, writable, _ = select.select([*readers, *self.taps], writers, [], timeout)
        self.capture()
        for sock in readable:
            if sock in readers:
                self.call(readers[sock], RECEIVER)
        for sock in writable:
            self.call(writers[sock], SENDER)

    def measure(self) -> list[Row]:
        """Run the transfer, and return its events with times since the start."""
        options, end = self.options, self.options["until"]
        start = math.ceil((time.monotonic() + options["idle"] + 1) / ALIGNMENT) * ALIGNMENT
        epoch = start + time.time() - time.monotonic()
        self.prepare(start)
        actions: list[tuple[float, Callable[[], None]]] = [
            *((at, partial(self.submit, size)) for at, size in options["writes"]),
            *((at, partial(self.change_link, changes)) for at, changes in options["changes"]),
        ]
        actions.sort(key=lambda action: action[0])
        while (now := time.monotonic() - start) < end:
            if actions and actions[0][0] <= now:
                actions.pop(0)[1]()
                continue
            if not actions and not self.connections[0].unread:
                end = min(end, now + 1)
            self.wait((actions[0][0] if actions else end) - now)
        for sock in (*self.taps, *(sock for item in self.connections for sock in (item.sender, item.receiver))):
            sock.close()
        self.net.stop()
        return [row | {"time": row["time"] - epoch} for row in self.rows]


def main(path: str) -> None:
    raise_network_limits()
    for plan, options, output in json.loads(Path(path).read_text()):
        Path(output).write_text(json.dumps(Experiment(deserialise(Plan, plan), options).measure()))


main(*sys.argv[1:])
