"""Program that times patterns of writes from rank 0 to rank 1, and prints the results as JSON.

Hosts share a clock, so a message that contains its send time gives its one-way latency.
"""

import json
import os
import socket
import struct
import tempfile
import threading
import time
from collections.abc import Callable

PORT, NUM_ROUND_TRIPS, NUM_PARALLEL, NUM_SPACED, BULK_SIZE = 7000, 5, 8, 100, 4_000_000
STAMP = struct.Struct("d")


def receive(sock: socket.socket, size: int) -> bytes:
    return sock.recv(size, socket.MSG_WAITALL)


def serve(sock: socket.socket) -> None:
    """Answer each command: `p` with a byte, `s` with the latency of a time stamp, and `b` after bulk data."""
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    while command := sock.recv(1):
        if command == b"s":
            (sent,) = STAMP.unpack(receive(sock, STAMP.size))
            sock.sendall(STAMP.pack(time.monotonic() - sent))
        else:
            receive(sock, BULK_SIZE if command == b"b" else 0)
            sock.sendall(command)


def listen() -> None:
    with socket.create_server(("", PORT)) as server:
        while True:
            threading.Thread(target=serve, args=(server.accept()[0],), daemon=True).start()


def connect(host: str = "w2") -> socket.socket:
    sock = socket.create_connection((host, PORT))
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def read_smoothed_rtt(sock: socket.socket) -> float:
    """Return `tcpi_rtt` in seconds."""
    return int(struct.unpack_from("I", sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 256), 68)[0]) / 1e6


def measure(action: Callable[[], object]) -> float:
    start = time.monotonic()
    action()
    return time.monotonic() - start


def ping_pong(sock: socket.socket) -> float:
    """Return the mean duration of a round trip."""
    return measure(lambda: [(sock.send(b"p"), sock.recv(1)) for _ in range(NUM_ROUND_TRIPS)]) / NUM_ROUND_TRIPS


def send_stamps(socks: list[socket.socket], interval: float = 0.0) -> list[float]:
    """Write a header and a body to each socket in turn, and return the least and the greatest latency."""
    for sock in socks:
        sock.sendall(b"s")
        sock.sendall(STAMP.pack(time.monotonic()))
        time.sleep(interval)
    latencies = [STAMP.unpack(receive(sock, STAMP.size))[0] for sock in socks]
    return [min(latencies), max(latencies)]


def run_client() -> dict[str, object]:
    results: dict[str, object] = {}
    with connect() as sock:
        results["round_trip"] = ping_pong(sock)
        results["rtt"] = read_smoothed_rtt(sock)
        results["call"] = measure(lambda: sock.send(b"p"))
        sock.recv(1)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 100_000)
        sock.sendall(b"b" + bytes(BULK_SIZE))  # also opens the congestion window for the next patterns
        sock.recv(1)
        results["after_bulk"] = ping_pong(sock)
        results["spaced"] = send_stamps([sock] * NUM_SPACED, 0.0035)
        results["dense"] = send_stamps([sock] * NUM_SPACED, 0.0001)
    results["parallel"] = send_stamps([connect() for _ in range(NUM_PARALLEL)])
    with connect() as sock, tempfile.TemporaryFile(buffering=0) as file:
        file.write(b"p")
        results["sendfile"] = measure(lambda: (os.sendfile(sock.fileno(), file.fileno(), 0, 1), sock.recv(1)))
    with connect() as sock:
        results["shutdown"] = measure(lambda: (sock.send(b"p"), sock.shutdown(socket.SHUT_WR), sock.recv(1)))
    results["local"] = [ping_pong(connect(host)) for host in ("127.0.0.1", "w1")]
    return results


if __name__ == "__main__":
    threading.Thread(target=listen, daemon=True).start()
    if os.environ["RANK"] == "0":
        time.sleep(1)
        print(json.dumps(run_client()))
    else:
        time.sleep(100)
