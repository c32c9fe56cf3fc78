"""The connection between an agent and the coordinator.

After any TLS handshake, it begins with a challenge and a response in each direction, which have a fixed size. After
that, a message is a JSON object and a body of raw bytes:

    header length 4 | body length 4 | header | body

No call blocks on a peer that has stopped reading. Both ends send heartbeats, because TCP does not notice a process
that is frozen.
"""

import hmac
import json
import secrets
import select
import socket
import ssl
import struct
import threading
import time
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from typing import Any

from testbed.engines.hosts.launch import TLS_VARIABLE, is_loopback
from testbed.node.wire.sender import TCP_NOTSENT_LOWAT

Message = dict[str, Any]
"""The fields of a header, with its `kind`, and the `body`."""

KEY_BYTES = 32
MAX_MESSAGE_BYTES = 32 << 20
"""Limit of a message. The largest one is the spec of a run, which lists every link of the network."""
CHUNK_BYTES = 1 << 16
"""Size of the pieces in which files are sent. It bounds the data that can delay a report."""
HANDSHAKE_TIMEOUT = 10.0
HEARTBEAT_INTERVAL = 2.0
TLS_REQUIRED = bytes.fromhex("15030300020250").ljust(KEY_BYTES, b"\0")
"""Sent instead of a challenge to a peer that starts no handshake. To a slow TLS client, it is an `internal_error`."""
_CLIENT_HELLO = bytes.fromhex("160301")
_LENGTHS = struct.Struct("<II")
_HEARTBEAT = "heartbeat"


class LinkError(Exception):
    """The peer is lost. The message gives the cause."""


class TokenError(LinkError):
    """The two ends do not have the same token."""


class TlsError(LinkError):
    """A certificate is not accepted, or only one end uses TLS. The message gives the cause and the fix."""


def derive_key(token: bytes, purpose: str, nonce: bytes) -> bytes:
    """Return `KEY_BYTES` bytes that only a holder of the token can compute, and that do not reveal it."""
    return hmac.digest(token, purpose.encode() + b"\0" + nonce, "sha256")


def challenge_agent(sock: socket.socket, token: bytes) -> None:
    """Authenticate as the coordinator. It proves itself last, so a stranger gets nothing to test guesses against.

    Raises:
        TokenError: If the response is wrong.
        TlsError: If the agent has started a TLS handshake instead.
        OSError: If the peer closes the connection or takes too long.
    """
    deadline = time.monotonic() + HANDSHAKE_TIMEOUT
    ours = secrets.token_bytes(KEY_BYTES)
    sock.sendall(ours)
    theirs = _read_key(sock, deadline)
    if not hmac.compare_digest(_read_key(sock, deadline), derive_key(token, "agent", ours + theirs)):
        if theirs.startswith(_CLIENT_HELLO):
            raise TlsError(f"it uses TLS, unlike rank 0; set {TLS_VARIABLE} on every machine")
        raise TokenError
    sock.sendall(derive_key(token, "coordinator", ours + theirs))


def answer_coordinator(sock: socket.socket, token: bytes) -> None:
    """Authenticate as an agent.

    Raises:
        TokenError: If the coordinator rejects the response, or its own is wrong.
        TlsError: If it requires TLS.
        OSError: If the peer sends no challenge in time.
    """
    deadline = time.monotonic() + HANDSHAKE_TIMEOUT
    theirs = _read_key(sock, deadline)
    if theirs == TLS_REQUIRED:
        raise TlsError(f"it requires TLS; set {TLS_VARIABLE} on every machine")
    ours = secrets.token_bytes(KEY_BYTES)
    sock.sendall(ours + derive_key(token, "agent", theirs + ours))
    try:
        proof = _read_key(sock, deadline)
    except ConnectionError:
        raise TokenError from None
    if not hmac.compare_digest(proof, derive_key(token, "coordinator", theirs + ours)):
        raise TokenError


def _read_key(sock: socket.socket, deadline: float) -> bytes:
    data = b""
    while len(data) < KEY_BYTES:
        sock.settimeout(max(deadline - time.monotonic(), 1e-3))
        part = sock.recv(KEY_BYTES - len(data))
        if not part:
            raise ConnectionAbortedError("the connection closed")
        data += part
    return data


class Link:
    """An authenticated connection. One thread calls `poll`, and any thread may call `send`."""

    def __init__(self, sock: socket.socket, max_silence: float) -> None:
        """Take over a socket. The peer is lost if nothing arrives for `max_silence` seconds."""
        sock.setblocking(False)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.setsockopt(socket.IPPROTO_TCP, TCP_NOTSENT_LOWAT, CHUNK_BYTES)
        self.local_address: str = sock.getsockname()[0]
        self.remote_address: str = sock.getpeername()[0]
        self.messages: deque[Message] = deque()
        """Messages that `poll` has received."""
        self.sent_bytes = 0
        self.last_heard = time.monotonic()
        self._last_sent = self.last_heard
        self._socket = sock
        self._max_silence = max_silence
        self._input = bytearray()
        self._output = bytearray()
        self._lock = threading.Lock()

    @property
    def is_local(self) -> bool:
        """Whether both ends are on one machine."""
        return self.local_address == self.remote_address or is_loopback(self.remote_address)

    @property
    def is_flushed(self) -> bool:
        """Whether the kernel has accepted everything that was sent."""
        return not self._output

    def send(self, kind: str, body: bytes = b"", **fields: object) -> None:
        """Queue a message. If the connection has failed, `poll` reports it."""
        header = json.dumps({"kind": kind, **fields}, separators=(",", ":")).encode()
        with self._lock:
            self._output += _LENGTHS.pack(len(header), len(body)) + header + body
            self._last_sent = time.monotonic()
        self._flush()

    def poll(self, timeout: float = HEARTBEAT_INTERVAL, other_fds: Sequence[int] = ()) -> list[int]:
        """Exchange data until something happens or the timeout expires, and return the readable `other_fds`.

        Raises:
            LinkError: If the peer has closed the connection, is silent, or has sent an invalid message.
        """
        if time.monotonic() >= self._last_sent + HEARTBEAT_INTERVAL:
            self.send(_HEARTBEAT)
        poller = select.poll()
        poller.register(self._socket, select.POLLIN if self.is_flushed else select.POLLIN | select.POLLOUT)
        for fd in other_fds:
            poller.register(fd, select.POLLIN)
        timeout = min(timeout, self._last_sent + HEARTBEAT_INTERVAL - time.monotonic())
        ready = [fd for fd, _ in poller.poll(1000 * max(timeout, 0.0))]
        self._flush()
        self._read()
        if time.monotonic() > self.last_heard + self._max_silence:
            raise LinkError(f"it was silent for {self._max_silence:g} s")
        return [fd for fd in ready if fd in other_fds]

    def close(self) -> None:
        with self._lock:
            self._socket.close()

    def _flush(self) -> None:
        with self._lock, suppress(OSError):  # the buffer is full, or the next read fails too
            while self._output:  # TLS sends one record at a time
                count = self._socket.send(self._output)
                del self._output[:count]
                self.sent_bytes += count

    def _read(self) -> None:
        try:
            with self._lock:  # a TLS connection is not thread-safe
                data = self._socket.recv(4 * CHUNK_BYTES)
        except BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError:
            return
        except OSError as error:
            raise LinkError(f"its connection failed: {error.strerror}") from None
        if not data:
            raise LinkError("its connection closed")
        self.last_heard = time.monotonic()
        self._input += data
        while (message := self._parse()) is not None:
            if message["kind"] != _HEARTBEAT:
                self.messages.append(message)

    def _parse(self) -> Message | None:
        """Remove and return the first message of the input, or None if it is incomplete."""
        if len(self._input) < _LENGTHS.size:
            return None
        header_size, body_size = _LENGTHS.unpack_from(self._input)
        if header_size + body_size > MAX_MESSAGE_BYTES:
            raise LinkError(f"it sent a message of more than {MAX_MESSAGE_BYTES} bytes")
        body_start = _LENGTHS.size + header_size
        end = body_start + body_size
        if len(self._input) < end:
            return None
        try:
            header = json.loads(self._input[_LENGTHS.size : body_start])
            message = {**header, "kind": str(header["kind"]), "body": bytes(self._input[body_start:end])}
        except ValueError, TypeError, KeyError, RecursionError:
            raise LinkError("it sent an invalid message") from None
        del self._input[:end]
        return message
