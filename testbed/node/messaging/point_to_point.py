"""Transport-independent publish, pull and exchange operations.

Requests and replies use reserved tags and bypass the mailbox.
"""

import asyncio
from collections.abc import Callable
from itertools import count
from typing import TYPE_CHECKING, Any

import numpy as np

from testbed.api import Message, PeerLostError, Task, Vector
from testbed.api.tensors import copy_payload, get_payload
from testbed.node.messaging.collectives import CollectivesMixin
from testbed.node.messaging.exchange import ExchangeProtocol
from testbed.node.messaging.mailbox import Mailbox
from testbed.node.tasks import TaskSet

CONTROL_PREFIX = "\0"
"""Prefix of reserved tags."""
PULL, PULL_REPLY = "\0pull", "\0pulled"
CURRENT_MODEL = "\0model"
"""Name under which a restarted worker pulls a peer's model."""


class PointToPointMixin(CollectivesMixin):
    """Mixin that adds publish, pull and exchange operations to a node."""

    mailbox: Mailbox
    indices: dict[str, int]

    tasks: TaskSet

    if TYPE_CHECKING:  # implemented by the node

        def post(
            self, peer: str, tag: str, vector: Vector | None = None, *, version: int = 0,
            meta: dict[str, Any] | None = None, payload_bytes: int | None = None,
        ) -> Task[None]: ...  # fmt: skip

        def _watch(self, peer: str) -> None: ...

        def _isolate[**P, T](self, callback: Callable[P, T]) -> Callable[P, T]: ...

    def _init_point_to_point(self) -> None:
        self._disconnected: set[str] = set()
        """Lost peers whose connections are closed, as opposed to those that are only suspected."""
        self._get_model: Callable[[], Vector] = lambda: np.empty(0, np.float32)
        self._published: dict[str, tuple[int, Vector, int | None]] = {}
        self._pull_requests: list[Message] = []
        self._pulls: dict[int, tuple[str, asyncio.Future[Message]]] = {}
        self._pull_ids = count(1)
        self._exchanges = ExchangeProtocol(self.name, self.indices, self._post)

    def _post(
        self, peer: str, tag: str, vector: Vector | None, version: int, meta: dict[str, Any], nbytes: int | None = None
    ) -> None:
        self.post(peer, tag, vector, version=version, meta=meta, payload_bytes=nbytes)

    def handle_control(self, message: Message) -> bool:
        """Handle a request or reply. Return False for an application message."""
        if message.tag == PULL:
            if not self._serve_pull(message):
                self._pull_requests.append(message)
        elif message.tag == PULL_REPLY:
            _, future = self._pulls.get(int(message.meta["pull"]), ("", None))
            if future is not None and not future.done():
                name = message.meta["name"]
                future.set_result(type(message)(message.sender, name, message.version, get_payload(message), {}))
        else:
            return self._exchanges.handle_control(message)
        return True

    def _resume_operations(self, peer: str, is_restarted: bool) -> None:
        """Allow operations with a peer again."""
        self._disconnected.discard(peer)
        self.mailbox.lost_peers.pop(peer, None)
        self._exchanges.on_peer_joined(peer, is_restarted)

    def _fail_operations(self, peer: str, reason: str, is_disconnected: bool) -> None:
        """Fail all operations that are waiting on a lost peer. The requests of a suspected peer are still served."""
        self.mailbox.on_peer_lost(peer, reason)
        self._exchanges.on_peer_lost(peer, reason, is_disconnected)
        if is_disconnected:
            self._disconnected.add(peer)
            self._pull_requests = [request for request in self._pull_requests if request.sender != peer]
        for target, future in self._pulls.values():
            if target == peer and not future.done():
                future.set_exception(PeerLostError(peer, reason))

    # Publish and pull

    def publish(self, vector: Vector, version: int, *, name: str = "model", payload_bytes: int | None = None) -> None:
        self._published[name] = version, copy_payload(vector), payload_bytes
        self._pull_requests = [request for request in self._pull_requests if not self._serve_pull(request)]

    def _serve_pull(self, request: Message) -> bool:
        name = request.meta["name"]
        entry = (0, self._get_model(), None) if name == CURRENT_MODEL else self._published.get(name)
        after = request.meta["after"]
        if entry is None or (after is not None and entry[0] <= after):
            return False
        version, vector, payload_bytes = entry
        meta = {"pull": request.meta["pull"], "name": name}
        self._post(request.sender, PULL_REPLY, vector, version, meta, payload_bytes)
        return True

    async def pull(
        self, peer: str, *, name: str = "model", after: int | None = None, deadline: float | None = None
    ) -> Message:
        return await self.wait_for(self._pull(peer, name, after), f"{name!r} of {peer}", deadline)

    async def _pull(self, peer: str, name: str, after: int | None) -> Message:
        pull_id = next(self._pull_ids)
        future: asyncio.Future[Message] = asyncio.get_running_loop().create_future()
        self._pulls[pull_id] = peer, future
        meta = {"pull": pull_id, "name": name, "after": after}
        try:
            if peer == self.name:
                self.handle_control(Message(peer, PULL, 0, np.empty(0, np.float32), meta))
            else:
                await self.send(peer, PULL, meta=meta)
            return await future
        finally:
            del self._pulls[pull_id]
            if future.done() and not future.cancelled():
                future.exception()  # the send may have failed first

    # Pairwise exchange

    def on_exchange(
        self, give: Callable[[], Vector], take: Callable[[Message], None], *, at_once: bool = False
    ) -> None:
        self._exchanges.register(self._isolate(give), self._isolate(take), at_once)

    async def exchange(self, peer: str, *, deadline: float | None = None) -> Message:
        self._watch(peer)
        return await self.wait_for(self._exchanges.exchange(peer), f"an exchange with {peer}", deadline)
