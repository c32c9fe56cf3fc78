"""Packet capture that takes no virtual time.

The kernel copies the headers of each packet into a ring buffer (PACKET_RX_RING in packet(7)), which is read only after
the run. No process wakes up in the meantime, and a full buffer ends the capture.
"""

import json
import mmap
import socket
import struct
import time
from pathlib import Path
from typing import Any

from testbed.engines.mininet.namespaces import use_netns
from testbed.network.capture import MAX_PACKETS, SUMMARY_FILE, Capture
from testbed.spec.serialisation import deserialise

START_TIME = 946_684_800
"""Unix time that stands for the start of training: midnight UTC on 1 January 2000. Handshakes precede it."""
SNAP_LENGTH = 94
"""Bytes kept per packet: the Ethernet and IPv4 headers, and the longest TCP header."""

_SOL_PACKET = 263
_PACKET_RX_RING = 5
_PACKET_STATISTICS = 6
_PACKET_VERSION = 10
_TPACKET_V2 = 1
_TP_STATUS_USER = 1
_ETH_P_ALL = 3
_FRAME_HEADER = struct.Struct("=3IH2x2I")  # the start of struct tpacket2_hdr
_FRAME_SIZE = 66 + SNAP_LENGTH  # the kernel's metadata precedes the packet
_FRAMES_PER_PAGE = mmap.PAGESIZE // _FRAME_SIZE

# See pcap-savefile(5): version 2.4, with nanosecond timestamps and Ethernet frames.
_FILE_HEADER = struct.pack("=I2H4I", 0xA1B23C4D, 2, 4, 0, 0, SNAP_LENGTH, 1)
_RECORD_HEADER = struct.Struct("=4I")


class PacketRecorder:
    """The captures of a run, which begin on construction.

    Args:
        net: The running network.
        captures: Serialised `Capture` objects. Without any, the recorder does nothing.
    """

    def __init__(self, net: Any, captures: list[Any]) -> None:
        self._rings = {}
        for item in captures:
            capture = deserialise(Capture, item)
            namespace = net[capture.node].namespace
            self._rings[capture.file] = _Ring(namespace, capture.interface, MAX_PACKETS // len(captures))

    def save(self, directory: Path, start: float) -> None:
        """End the captures and write their files. `start` is the monotonic time at which training began."""
        if not self._rings:
            return
        start_ns = time.time_ns() - time.monotonic_ns() + round(start * 1e9)  # packets carry the real-time clock
        summary = {name: ring.save(directory / name, start_ns) for name, ring in self._rings.items()}
        (directory / SUMMARY_FILE).write_text(json.dumps(summary, indent=1) + "\n")


class _Ring:
    """A packet socket whose buffer holds the first `max_packets` packets of an interface."""

    def __init__(self, namespace: int, interface: str, max_packets: int) -> None:
        self._num_pages = max(1, max_packets // _FRAMES_PER_PAGE)
        self._num_frames = self._num_pages * _FRAMES_PER_PAGE
        with use_netns(namespace):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0)  # receives nothing until it is bound
        self._socket.setsockopt(_SOL_PACKET, _PACKET_VERSION, _TPACKET_V2)
        request = struct.pack("=4I", mmap.PAGESIZE, self._num_pages, _FRAME_SIZE, self._num_frames)
        self._socket.setsockopt(_SOL_PACKET, _PACKET_RX_RING, request)
        self._socket.bind((interface, _ETH_P_ALL))

    def save(self, path: Path, start_ns: int) -> dict[str, float]:
        """Write a pcap file, and return the numbers of stored and omitted packets and the time of the last one."""
        _, num_omitted = struct.unpack("=2I", self._socket.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, 8))
        num_packets = 0
        elapsed_ns = 0
        with (
            self._socket,
            mmap.mmap(self._socket.fileno(), self._num_pages * mmap.PAGESIZE) as ring,
            path.open("wb", buffering=1 << 20) as file,
        ):
            file.write(_FILE_HEADER)
            while num_packets < self._num_frames:
                page, frame = divmod(num_packets, _FRAMES_PER_PAGE)
                offset = page * mmap.PAGESIZE + frame * _FRAME_SIZE
                status, length, stored, data_offset, seconds, nanoseconds = _FRAME_HEADER.unpack_from(ring, offset)
                if not status & _TP_STATUS_USER:
                    break
                elapsed_ns = seconds * 10**9 + nanoseconds - start_ns
                seconds, nanoseconds = divmod(elapsed_ns, 10**9)
                file.write(_RECORD_HEADER.pack(START_TIME + seconds, nanoseconds, stored, length))
                offset += data_offset
                file.write(ring[offset : offset + stored])
                num_packets += 1
        return {"packets": num_packets, "omitted": num_omitted, "end": elapsed_ns / 1e9}
