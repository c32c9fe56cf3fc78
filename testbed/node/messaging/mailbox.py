"""Matching of incoming messages to pending receives."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import count

from testbed.api import Message, PeerLostError
from testbed.api.tensors import get_payload

RequiredPeers = Callable[[], Iterable[str]]
"""Callback returning the peers that the caller still needs messages from."""


@dataclass(eq=False, slots=True)
class _Waiter:
    """Pending receive from `sender` or any of `allowed`. It fails if a peer in `required` is lost."""

    sender: str | None
    version: int | None
    required: RequiredPeers
    allowed: Container[str] | None
    future: asyncio.Future[Message]


class Mailbox:
    """Unread messages in order of arrival."""

    def __init__(self) -> None:
        self._unread: dict[tuple[str, str | None], dict[int, Message]] = defaultdict(dict)
        """Messages indexed by (tag, sender) and by (tag, None), since a server may have thousands of senders."""
        self._seq = count()
        self._waiters: dict[str, list[_Waiter]] = defaultdict(list)
        self.lost_peers: dict[str, str] = {}
        """Disconnect reason for each lost peer."""
        self._stale_versions: dict[tuple[str, str], int] = {}
        """Highest version to discard, by tag and sender."""
        self.handlers: dict[str, Callable[[Message], None]] = {}
        """Callbacks by tag, for messages that are not queued."""

    @cached_property
    def _loop(self) -> asyncio.AbstractEventLoop:
        return asyncio.get_running_loop()  # cached, because each call makes a system call

    def put(self, message: Message) -> None:
        """Deliver a message to the first matching waiter, or queue it. Stale messages are dropped."""
        if message.tag in self.handlers:
            self.handlers[message.tag](message)
        elif not (self._stale_versions and self._is_stale(message)) and not self._wake_waiter(message):
            seq = next(self._seq)
            self._unread[message.tag, message.sender][seq] = self._unread[message.tag, None][seq] = message

    @staticmethod
    def _get_keys(message: Message) -> tuple[tuple[str, str | None], ...]:
        return (message.tag, message.sender), (message.tag, None)

    def requeue(self, messages: Sequence[Message]) -> None:
        """Return unused messages to the front of the queue, preserving their order."""
        requeued: dict[tuple[str, str | None], dict[int, Message]] = defaultdict(dict)
        for message in messages:
            if not self._is_stale(message) and not self._wake_waiter(message):
                seq = next(self._seq)
                for key in self._get_keys(message):
                    requeued[key][seq] = message
        for key, front in requeued.items():
            self._unread[key] = front | self._unread[key]

    def has_vectors(self) -> bool:
        """Return whether any unread message has a vector."""
        return any(len(get_payload(message)) for messages in self._unread.values() for message in messages.values())

    def clear(self) -> None:
        """Forget all messages, pending receives and callbacks, but not the lost peers."""
        for items in (self._unread, self._waiters, self._stale_versions, self.handlers):
            items.clear()

    def discard_up_to(self, tag: str, senders: Sequence[str], version: int) -> None:
        """Discard queued and future messages up to and including `version`."""
        for sender in senders:
            self._stale_versions[tag, sender] = max(version, self._stale_versions.get((tag, sender), version))
            for seq, message in list(self._unread[tag, sender].items()):
                if self._is_stale(message):
                    self._remove(seq, message)

    def _is_stale(self, message: Message) -> bool:
        max_stale = self._stale_versions.get((message.tag, message.sender))
        return max_stale is not None and message.version <= max_stale

    def _remove(self, seq: int, message: Message) -> None:
        del self._unread[message.tag, message.sender][seq], self._unread[message.tag, None][seq]

    def _wake_waiter(self, message: Message) -> bool:
        waiters = self._waiters[message.tag]
        for waiter in waiters:
            if _matches(message, waiter.sender, waiter.version, waiter.allowed) and not waiter.future.done():
                waiters.remove(waiter)
                waiter.future.set_result(message)
                return True
        return False

    def on_peer_lost(self, peer: str, reason: str) -> None:
        """Fail pending receives that depend on `peer`. Its queued messages remain readable."""
        self.lost_peers.setdefault(peer, reason)
        for tag, waiters in self._waiters.items():
            for waiter in waiters:
                if not waiter.future.done() and self._is_unsatisfiable(tag, waiter, peer):
                    waiter.future.set_exception(PeerLostError(peer, reason))

    def _is_unsatisfiable(self, tag: str, waiter: _Waiter, peer: str) -> bool:
        if peer == waiter.sender:
            return True
        queued = self._unread[tag, peer].values()
        return peer in waiter.required() and not any(_matches(message, peer, waiter.version) for message in queued)

    def pop(
        self, tag: str, sender: str | None, version: int | None = None, allowed: Container[str] | None = None
    ) -> Message | None:
        """Pop the oldest matching message, or return None.

        Raises:
            PeerLostError: If no message matches and `sender` is lost.
        """
        for seq, message in self._unread[tag, sender].items():
            if _matches(message, sender, version, allowed):
                self._remove(seq, message)
                return message
        if sender is not None and sender in self.lost_peers:
            raise PeerLostError(sender, self.lost_peers[sender])
        return None

    async def wait(
        self, tag: str, sender: str | None, version: int | None = None, required: RequiredPeers = tuple,
        allowed: Container[str] | None = None,
    ) -> Message:  # fmt: skip
        """Wait for the next matching message. Call this only after `pop` has returned None.

        Raises:
            PeerLostError: If `sender` or a peer in `required` is lost before its message arrives.
        """
        future: asyncio.Future[Message] = self._loop.create_future()
        waiter = _Waiter(sender, version, required, allowed, future)
        for peer in required() if self.lost_peers else ():
            if peer in self.lost_peers and self._is_unsatisfiable(tag, waiter, peer):
                raise PeerLostError(peer, self.lost_peers[peer])
        self._waiters[tag].append(waiter)
        try:
            return await future
        except asyncio.CancelledError:
            if future.done() and not future.cancelled() and future.exception() is None:
                self.requeue([future.result()])  # delivery raced with cancellation
            raise
        finally:
            if waiter in self._waiters[tag]:
                self._waiters[tag].remove(waiter)


def _matches(message: Message, sender: str | None, version: int | None, allowed: Container[str] | None = None) -> bool:
    is_allowed = allowed is None or message.sender in allowed
    return is_allowed and sender in (None, message.sender) and version in (None, message.version)
