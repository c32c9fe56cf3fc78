"""The connections of rank 0 to the agents.

Each connection has a thread, which answers at once while the main thread plans, tunes or writes results. The main
thread sees a single queue of messages, in which the loss of a host is a message too. Files bypass the queue: the
connection's thread writes them, so that TCP slows a sender that is faster than the disk.
"""

import os
import queue
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field

from testbed.engines.hosts.launch import GUIDE, LOOPBACK, TOKEN_VARIABLE, Launch
from testbed.engines.hosts.link import Link, LinkError, Message, TlsError, TokenError, challenge_agent
from testbed.engines.hosts.profile import Profile
from testbed.engines.hosts.tls import authenticate, describe_rejection, load_credentials
from testbed.engines.hosts.uploads import UploadWriter
from testbed.errors import UserError
from testbed.spec.serialisation import deserialise

MAX_HANDSHAKES = 64
"""Number of unauthenticated connections that are served at once. Others wait in the kernel's queue."""
DISMISSAL_TIMEOUT = 5.0
"""Seconds for the agents to receive their last order."""


@dataclass(eq=False)
class Member:
    """An agent that has joined."""

    link: Link
    rank: int
    world_size: int
    profile: Profile
    tcp: dict[str, int]
    """Settings of its kernel, by key of `network.tcp`."""
    host: str = ""
    """Its name in the experiment."""
    rtts: dict[str, float] = field(default_factory=dict)
    """Measured round-trip times to the other hosts, in seconds."""
    loss: str = ""
    """Why it was lost; empty while it is connected."""

    @property
    def address(self) -> str:
        """Its address for other hosts. Loopback stands for the machine of rank 0, however each of them reaches it."""
        return LOOPBACK if self.link.is_local else self.link.remote_address


class Coordinator:
    """The listening socket of rank 0, and the agents that have proved that they know the token."""

    def __init__(self, launch: Launch, max_silence: float) -> None:
        """Start listening.

        Raises:
            UserError: If the port or a certificate is not available.
        """
        self.launch = launch
        self.members: list[Member] = []
        """The hosts of the experiment in rank order, once the roll call has succeeded."""
        self.strangers: dict[str, None] = {}
        """Descriptions of the connections that could not be authenticated."""
        self.credentials = load_credentials(launch)
        self.default_grids: set[tuple[float, float]] = set()
        """The evaluation grids that the user has not chosen; see `upload_plan.py`."""
        self.writer: UploadWriter | None = None
        """Destination of the current run's files."""
        self._max_silence = max_silence
        self._inbox: queue.SimpleQueue[tuple[Member, Message]] = queue.SimpleQueue()
        self._threads: dict[Link, threading.Thread] = {}
        self._handshakes = threading.Semaphore(MAX_HANDSHAKES)
        try:
            self._listener = socket.create_server((launch.find_listen_address(), launch.port), backlog=socket.SOMAXCONN)
        except OSError as error:
            problem = f"rank 0 cannot listen on port {launch.port} ({os.strerror(error.errno or 0)})"
            raise UserError(f"{problem}; it uses MASTER_PORT + 1, so choose another MASTER_PORT") from None
        threading.Thread(target=self._accept, name="coordinator", daemon=True).start()

    @property
    def lost(self) -> list[Member]:
        return [member for member in self.members if member.loss]

    def broadcast(self, kind: str, **fields: object) -> None:
        """Send an order to every host that is not lost."""
        for member in self.members:
            if not member.loss:
                member.link.send(kind, b"", **fields)

    def receive(self, timeout: float = 0.0) -> Iterator[tuple[Member, Message]]:
        """Yield the messages that have arrived, after waiting up to `timeout` seconds for the first."""
        with suppress(queue.Empty):
            for _ in range(max(1, self._inbox.qsize())):
                member, message = self._inbox.get(timeout=max(timeout, 0.0))
                if message["kind"] == "lost":
                    member.loss = message["reason"]
                if self.members and member not in self.members:
                    member.link.send("exit", code=2, text="the experiment has begun, and a lost host cannot rejoin it")
                else:
                    yield member, message

    def dismiss(self, code: int, text: str) -> None:
        """Stop listening, and make every agent exit with a code and a message."""
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)  # this ends the thread's accept
        self._listener.close()
        threads = self._threads.copy()
        for link in threads:
            link.send("exit", code=code, text=text)
        deadline = time.monotonic() + DISMISSAL_TIMEOUT
        for thread in threads.values():
            thread.join(max(deadline - time.monotonic(), 0.0))

    def _accept(self) -> None:
        while self._listener.fileno() >= 0:
            self._handshakes.acquire()
            try:
                sock, (address, _) = self._listener.accept()
            except OSError:  # the listener has closed, or the peer has reset the connection
                self._handshakes.release()
                time.sleep(0.01)
            else:
                threading.Thread(target=self._serve, args=(sock, address), name=address, daemon=True).start()

    def _serve(self, sock: socket.socket, address: str) -> None:
        with sock, ExitStack() as stack:
            certified_rank = None
            try:
                if self.credentials is not None:
                    sock = stack.enter_context(self.credentials.wrap_coordinator(sock))
                    certified_rank = authenticate(sock)
                challenge_agent(sock, self.launch.token)
                link = Link(sock, self._max_silence)
            except TokenError:
                self.strangers[f"{address} connected with another {TOKEN_VARIABLE}; use that of rank 0"] = None
                return
            except TlsError as error:
                self.strangers[f"{address} could not join: {error}"] = None
                return
            except OSError as error:
                if cause := describe_rejection(error, 0):
                    self.strangers[f"{address} could not join: {cause}"] = None
                return
            finally:
                self._handshakes.release()
            self._threads[link] = threading.current_thread()
            self._relay(link, certified_rank)
            link.close()

    def _relay(self, link: Link, certified_rank: int | None) -> None:
        """Pass an agent's messages to the main thread until it is lost."""
        member = None
        try:
            while True:
                link.poll()
                while link.messages:
                    message = link.messages.popleft()
                    if member is None and certified_rank not in (None, message.get("rank")):
                        raise LinkError("it has the certificate of another rank")
                    member = member or _read_greeting(link, message)
                    if message["kind"] == "clock":
                        link.send("clock", time=time.monotonic())
                    elif message["kind"] == "leave":
                        raise LinkError(message["reason"])
                    elif message["kind"] == "chunk":
                        if self.writer is not None and member in self.members:
                            self.writer.write(member.host, message)
                    else:
                        self._inbox.put((member, message))
        except LinkError as error:
            if member is not None:
                self._inbox.put((member, {"kind": "lost", "reason": str(error)}))


def _read_greeting(link: Link, message: Message) -> Member:
    """Return the member that a `join` message describes.

    Raises:
        LinkError: If it has no rank.
    """
    if message["kind"] != "join" or not isinstance(message.get("rank"), int):
        raise LinkError("it sent an invalid message")
    try:
        profile = deserialise(Profile, message["profile"])
    except KeyError, TypeError, ValueError:
        profile = Profile(link.remote_address, "it has another version of the testbed; install that of rank 0")
    return Member(link, message["rank"], message.get("world_size", 0), profile, message.get("tcp", {}))


ACTIVE_COORDINATOR: ContextVar[Coordinator] = ContextVar("coordinator")


def get_coordinator() -> Coordinator:
    """Return the coordinator of the session that is in progress.

    Raises:
        UserError: If there is none.
    """
    try:
        return ACTIVE_COORDINATOR.get()
    except LookupError:
        problem = "the hosts engine needs the same command on every machine"
        raise UserError(f"{problem}; use testbed run FILE --engine hosts, as in {GUIDE}") from None
