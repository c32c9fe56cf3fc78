"""Quorum-based gather."""

from collections.abc import Iterable, Sequence
from contextlib import suppress

from testbed.api import Message, PeerLostError
from testbed.node.messaging.mailbox import Mailbox


class Quorum:
    """Collector of one message per sender for a given tag and version."""

    def __init__(self, mailbox: Mailbox, tag: str, senders: Sequence[str], version: int) -> None:
        self._mailbox, self._tag, self._version = mailbox, tag, version
        self._missing = dict.fromkeys(senders)
        self._received: dict[str, Message] = {}

    async def wait_for(self, count: int) -> None:
        """Wait until `count` messages have been received.

        Raises:
            PeerLostError: If too few senders remain to reach `count`.
        """

        def get_required() -> Iterable[str]:
            """Return the missing senders if the quorum has become unreachable, so that the wait fails."""
            num_alive = sum(sender not in self._mailbox.lost_peers for sender in self._missing)
            return self._missing if len(self._received) + num_alive < count else ()

        self._drain()
        while len(self._received) < count:
            self._add(await self._mailbox.wait(self._tag, None, self._version, get_required, self._missing))
            self._drain()

    async def wait_for_rest(self) -> None:
        """Wait for the remaining live senders."""
        with suppress(PeerLostError):
            while self._missing:
                await self.wait_for(len(self._received) + 1)

    def _drain(self) -> None:
        while (message := self._mailbox.pop(self._tag, None, self._version, self._missing)) is not None:
            self._add(message)

    def _add(self, message: Message) -> None:
        self._received[message.sender] = message
        del self._missing[message.sender]

    def close(self, senders: Sequence[str]) -> list[Message]:
        """Return the received messages in the order of `senders`, and discard late arrivals."""
        self._drain()  # messages may have arrived exactly at the timeout
        self._mailbox.discard_up_to(self._tag, senders, self._version)
        return [self._received[sender] for sender in senders if sender in self._received]

    def requeue(self) -> None:
        """Return the received messages to the mailbox."""
        self._mailbox.requeue(list(self._received.values()))
