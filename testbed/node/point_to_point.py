"""Operations made of messages between two nodes: publish and pull, exchange. The same on every carrier.

Requests and replies have tags of their own, which no algorithm can use, and never reach the mailbox.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

import numpy as np

from testbed.api import Message, PeerLost, Vector
from testbed.node.collectives import Groups
from testbed.node.exchange import Exchanges
from testbed.node.mailbox import Mailbox
from testbed.node.tasks import Activities

CONTROL = "\0"
"""What the tag of every request and reply begins with."""
PULL, PULLED = "\0pull", "\0pulled"


class Sharing(Groups):
    """The part of a node that shares vectors with others."""

    mailbox: Mailbox
    numbers: dict[str, int]

    def _set_up_sharing(self) -> None:
        self.activities = Activities()
        self._published: dict[str, tuple[int, Vector, int | None]] = {}
        self._pull_requests: list[Message] = []
        self._pulls: dict[int, tuple[str, asyncio.Future[Message]]] = {}
        self._pull_number = 0
        self._exchanges = Exchanges(self.name, self.numbers, self._post)

    def _post(
        self,
        peer: str,
        tag: str,
        vector: Vector | None,
        version: int,
        meta: dict[str, Any],
        payload_bytes: int | None = None,
    ) -> None:
        """Send without waiting; a lost peer is no error here."""
        sending = self.send(peer, tag, vector, version=version, meta=meta, payload_bytes=payload_bytes)
        self.activities.spawn(self._attempt(sending))

    @staticmethod
    async def _attempt(sending: Coroutine[Any, Any, None]) -> None:
        with suppress(PeerLost):  # raised for whoever waits for that peer
            await sending

    def handle_control(self, message: Message) -> bool:
        """Handle a request or reply; return False for a message that is the algorithm's."""
        if message.tag == PULL:
            if not self._answer_pull(message):
                self._pull_requests.append(message)
        elif message.tag == PULLED:
            _, future = self._pulls.get(int(message.meta["pull"]), ("", None))
            if future is not None and not future.done():
                future.set_result(Message(message.sender, message.meta["name"], message.version, message.vector, {}))
        else:
            return self._exchanges.handle_control(message)
        return True

    def lose(self, peer: str, why: str) -> None:
        """Handle the loss of a peer: fail whatever waits for it."""
        self.mailbox.lose(peer, why)
        self._exchanges.lose(peer, why)
        self._pull_requests = [asked for asked in self._pull_requests if asked.sender != peer]
        for asked_of, future in self._pulls.values():
            if asked_of == peer and not future.done():
                future.set_exception(PeerLost(peer, why))

    # Publish and pull

    def publish(self, vector: Vector, version: int, *, name: str = "model", payload_bytes: int | None = None) -> None:
        self._published[name] = version, vector.copy(), payload_bytes
        self._pull_requests = [asked for asked in self._pull_requests if not self._answer_pull(asked)]

    def _answer_pull(self, asked: Message) -> bool:
        held = self._published.get(asked.meta["name"])
        after = asked.meta["after"]
        if held is None or (after is not None and held[0] <= after):
            return False
        version, vector, payload_bytes = held
        meta = {"pull": asked.meta["pull"], "name": asked.meta["name"]}
        self._post(asked.sender, PULLED, vector, version, meta, payload_bytes)
        return True

    async def pull(
        self, peer: str, *, name: str = "model", after: int | None = None, deadline: float | None = None
    ) -> Message:
        return await self.waiting(self._pull(peer, name, after), f"{name!r} of {peer}", deadline)

    async def _pull(self, peer: str, name: str, after: int | None) -> Message:
        self._pull_number += 1
        number = self._pull_number
        future: asyncio.Future[Message] = asyncio.get_running_loop().create_future()
        self._pulls[number] = peer, future
        meta = {"pull": number, "name": name, "after": after}
        try:
            if peer == self.name:
                self.handle_control(Message(peer, PULL, 0, np.empty(0, np.float32), meta))
            else:
                await self.send(peer, PULL, meta=meta)
            return await future
        finally:
            del self._pulls[number]

    # Pairwise exchange

    def on_exchange(
        self, give: Callable[[], Vector], take: Callable[[Message], None], *, at_once: bool = False
    ) -> None:
        self._exchanges.register(give, take, at_once)

    async def exchange(self, peer: str, *, deadline: float | None = None) -> Message:
        return await self.waiting(self._exchanges.exchange(peer), f"an exchange with {peer}", deadline)
