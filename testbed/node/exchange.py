"""Atomic pairwise exchange: a node that has sent a request keeps its vector unchanged until it is answered.

A node whose partner has itself asked a third may have to wait. Only the lower number waits for the higher one, so no
cycle of waiting nodes can form; the higher number is told that the other is busy, and asks again when it is told that
the other is free. The busy node serves those that it refused before it asks again itself, so nobody starves. Two
requests that cross are one exchange. A node that gives up withdraws its request; only an answer that is already on its
way can no longer be stopped.

A request carries its sender's vector, and the answer leaves at the moment that vector has arrived. With `at_once` both
travel at the same time: a notice goes ahead of the request, and a node that can answer immediately sends its vector
early. What was sent early stays valid unless an exchange with a third came in between; then it is sent anew. So only
those who use a slow link wait for it. Public code has either order: AD-PSGD in facebookresearch's
stochastic_gradient_push sends one model, then the other, and BlueFog's pair_gossip both at once.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any

import numpy as np

from testbed.api import Message, PeerLost, Vector

ASK, ANSWER, BUSY, FREE, WITHDRAWN = "\0ask", "\0answer", "\0busy", "\0free", "\0withdrawn"
COMING, EARLY, HOLDS = "\0coming", "\0early", "\0holds"
"""A request is on its way; our vector, sent ahead; the request has arrived, and the vector sent ahead is the answer."""
Post = Callable[[str, str, Vector | None, int, dict[str, Any]], None]


class Exchanges:
    """One node's side of all its exchanges. `post` sends a message without waiting."""

    def __init__(self, name: str, numbers: dict[str, int], post: Post) -> None:
        self._name, self._numbers, self._post = name, numbers, post
        self._give: Callable[[], Vector] | None = None
        self._take: Callable[[Message], None] | None = None
        self._turn = asyncio.Lock()
        self._count = 0
        self._partner = ""
        """The peer that we have asked; empty while our vector may change."""
        self._answer: asyncio.Future[Message | None] | None = None
        self._busy_peer = ""
        """The peer that will tell us when it is free."""
        self._freed: asyncio.Future[None] | None = None
        self._queue: list[Message] = []
        """Requests that wait for our answer."""
        self._refused: dict[str, None] = {}
        """Peers that were told that we are busy, and have not asked again."""
        self._closed: dict[str, int] = {}
        """Number of each peer's last request that was answered, refused or withdrawn. Notices about it may arrive
        before or after it."""
        self._at_once = False
        self._early = "", 0
        """The peer and number of the request that our vector was sent ahead for. Nobody has exchanged with us since."""
        self._early_answer: Message | None = None
        """The vector that our partner sent ahead."""
        self._served = asyncio.Event()
        self._lost: dict[str, str] = {}

    def register(self, give: Callable[[], Vector], take: Callable[[Message], None], at_once: bool) -> None:
        """Set what this node gives and how it takes; peers that asked earlier are answered now."""
        self._give, self._take, self._at_once = give, take, at_once
        self._early = "", 0
        self._serve()

    async def exchange(self, peer: str) -> Message:
        """Swap vectors with a peer, asking again whenever it was busy."""
        if self._give is None:
            raise ValueError(f"{self._name} must call on_exchange before it exchanges")
        if peer == self._name:
            raise ValueError(f"{self._name} cannot exchange with itself")
        async with self._turn:
            while True:
                while self._refused:
                    self._served.clear()
                    await self._served.wait()
                message = await self._ask(peer, self._give())
                if message is not None:
                    return message

    async def _ask(self, peer: str, mine: Vector) -> Message | None:
        """Make one attempt; return None once a peer that was busy is free."""
        if peer in self._lost:
            raise PeerLost(peer, self._lost[peer])
        loop = asyncio.get_running_loop()
        self._count += 1
        self._partner, self._answer = peer, loop.create_future()
        self._busy_peer, self._freed = peer, loop.create_future()
        self._early, self._early_answer = ("", 0), None
        if self._at_once:
            self._post(peer, COMING, None, self._count, {})
        self._post(peer, ASK, mine, self._count, {})
        try:
            message = await self._answer
            self._release()
            if message is None:
                await self._freed
            return message
        except asyncio.CancelledError:
            self._post(peer, WITHDRAWN, None, self._count, {})
            raise
        finally:
            self._release()
            self._busy_peer, self._freed = "", None

    def _release(self) -> None:
        """Let our vector change again: answer those who wait, and notify those who were refused."""
        if self._answer is not None:
            self._partner, self._answer = "", None
            self._serve()
            for name in self._refused:
                self._post(name, FREE, None, 0, {})

    def handle_control(self, message: Message) -> bool:
        """Handle a message that belongs to an exchange; return False for any other."""
        if message.tag == ASK:
            self._handle_request(message)
        elif message.tag == COMING:
            self._send_early(message)
        elif message.tag in (ANSWER, EARLY, HOLDS, BUSY):
            if message.sender == self._partner and message.version == self._count:
                self._handle_reply(message)
        elif message.tag == FREE:
            if message.sender == self._busy_peer and self._freed is not None:
                if not self._freed.done():
                    self._freed.set_result(None)
            else:  # we have given up, so the peer must not hold our place
                self._post(message.sender, WITHDRAWN, None, 0, {})
        elif message.tag == WITHDRAWN:
            self._withdraw(message)
        else:
            return False
        return True

    def lose(self, peer: str, why: str) -> None:
        """Handle the loss of a peer."""
        self._lost[peer] = why
        self._queue = [asked for asked in self._queue if asked.sender != peer]
        self._forget(peer)
        self._early = ("", 0) if self._early[0] == peer else self._early
        if peer == self._partner and self._answer is not None and not self._answer.done():
            self._answer.set_exception(PeerLost(peer, why))
        if peer == self._busy_peer and self._freed is not None and not self._freed.done():
            self._freed.set_result(None)

    def _forget(self, peer: str) -> None:
        self._refused.pop(peer, None)
        if not self._refused:
            self._served.set()

    def _withdraw(self, message: Message) -> None:
        """Void the sender's requests up to that number, since it no longer waits for us."""
        sender, number = message.sender, message.version
        self._closed[sender] = max(number, self._closed.get(sender, 0))
        self._queue = [asked for asked in self._queue if asked.sender != sender or asked.version > number]
        self._early = ("", 0) if self._early[0] == sender and self._early[1] <= number else self._early
        self._forget(sender)

    def _handle_request(self, message: Message) -> None:
        if message.version <= self._closed.get(message.sender, 0):
            return
        self._forget(message.sender)
        waiting = self._answer is not None and not self._answer.done()
        if message.sender == self._partner and waiting:
            self._closed[message.sender] = message.version
            self._conclude(message)  # our requests have crossed: each is the other's answer
        elif self._give is None or (self._partner and self._may_wait(message.sender)):
            self._queue.append(message)
        elif self._partner:
            self._closed[message.sender] = message.version
            self._refused[message.sender] = None
            self._post(message.sender, BUSY, None, message.version, {})
        else:
            self._reply(message)

    def _send_early(self, message: Message) -> None:
        """Send our vector to a peer whose request is on its way, unless another one has it early."""
        sender, number = message.sender, message.version
        free = self._give is not None and not self._partner and not self._early[0]
        if self._at_once and free and number > self._closed.get(sender, 0):
            assert self._give is not None
            self._early = sender, number
            self._post(sender, EARLY, self._give(), number, {})

    def _may_wait(self, peer: str) -> bool:
        return self._numbers[peer] < self._numbers[self._name]

    def _handle_reply(self, message: Message) -> None:
        """Handle our partner's reply to our request."""
        if message.tag == EARLY:
            self._early_answer = message
        elif message.tag == HOLDS:
            assert self._early_answer is not None  # messages arrive in order
            self._conclude(self._early_answer)
        else:
            self._conclude(message if message.tag == ANSWER else None)

    def _conclude(self, message: Message | None) -> None:
        """Complete our request with the peer's vector, or None if it is busy."""
        if self._answer is None or self._answer.done():
            return
        if message is not None:
            assert self._take is not None
            self._take(message)
        self._answer.set_result(message)

    def _reply(self, message: Message) -> None:
        assert self._give is not None and self._take is not None
        sender, number = message.sender, message.version
        given, self._early, self._closed[sender] = self._early, ("", 0), number
        if given == (sender, number):
            self._take(message)
            # Sent as a vector, since small messages may overtake vectors, and this one must arrive between what we gave
            # and what we give next.
            self._post(sender, HOLDS, np.empty(0, np.float32), number, {})
        else:
            mine = self._give().copy()
            self._take(message)
            self._post(sender, ANSWER, mine, number, {})

    def _serve(self) -> None:
        """Answer the requests that had to wait."""
        waiting, self._queue = self._queue, []
        for message in waiting:
            self._reply(message)
