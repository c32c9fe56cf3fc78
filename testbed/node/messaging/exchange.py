"""Atomic pairwise exchange of vectors.

A node's vector is locked from the time it sends a request until the reply arrives. To prevent deadlock, a locked node
queues only requests from nodes with a lower index. Other requesters receive BUSY and retry on FREE. To prevent
starvation, a node serves the peers it rejected before issuing its next request. Two crossing requests form a single
exchange. CANCEL revokes a request, but a reply that is already in flight cannot be recalled.

By default, the request carries the sender's vector and the receiver replies on receipt. In full-duplex mode
(`at_once`), an announcement precedes the request and an unlocked receiver sends its vector speculatively. If another
exchange intervenes, the receiver resends the vector, so a slow link delays only the nodes that use it.

Both modes occur in published code: AD-PSGD in facebookresearch/stochastic_gradient_push sends the two models
sequentially, and BlueFog's pair_gossip sends them concurrently.
"""

import asyncio
from collections.abc import Callable
from typing import Any

import numpy as np

from testbed.api import Message, PeerLostError, Vector
from testbed.api.tensors import copy_payload
from testbed.record.tables import BUSY_TAG, REQUEST_TAG

# Tag values are stored in the `messages` table and must not change.
REQUEST, REPLY, BUSY, FREE, CANCEL = REQUEST_TAG, "\0answer", BUSY_TAG, "\0free", "\0withdrawn"
ANNOUNCE, SPECULATIVE_REPLY, CONFIRM = "\0coming", "\0early", "\0holds"
"""Full-duplex tags: request announcement, speculative reply, and confirmation that this reply is still valid."""
PostFn = Callable[[str, str, Vector | None, int, dict[str, Any]], None]


class ExchangeProtocol:
    """Per-node state machine of the exchange protocol. `post` is a non-blocking send."""

    def __init__(self, name: str, indices: dict[str, int], post: PostFn) -> None:
        self._name, self._indices, self._post = name, indices, post
        self._get_vector: Callable[[], Vector] | None = None
        self._on_recv: Callable[[Message], None] | None = None
        self._lock = asyncio.Lock()
        self._seq = 0
        self._partner = ""
        """Target of the outstanding request, or empty if the local vector is unlocked."""
        self._response: asyncio.Future[Message | None] | None = None
        self._busy_peer = ""
        """Peer from which FREE is expected."""
        self._peer_free: asyncio.Future[None] | None = None
        self._queue: list[Message] = []
        """Incoming requests awaiting a reply."""
        self._rejected_peers: dict[str, None] = {}
        """Peers that were sent BUSY and have not retried yet."""
        self._last_seq: dict[str, int] = {}
        """Sequence number of each peer's last answered, rejected or cancelled request. Needed because control messages
        can overtake the request.
        """
        self._full_duplex = False
        self._speculation = "", 0
        """Peer and sequence number of the speculative reply sent. Cleared by any other exchange."""
        self._speculative_reply: Message | None = None
        """Speculative reply received from the partner."""
        self._all_served = asyncio.Event()
        self._lost_peers: dict[str, str] = {}

    def register(self, get_vector: Callable[[], Vector], on_recv: Callable[[Message], None], full_duplex: bool) -> None:
        """Register the exchange callbacks and serve any queued requests."""
        self._get_vector, self._on_recv, self._full_duplex = get_vector, on_recv, full_duplex
        self._speculation = "", 0
        self._drain_queue()

    async def exchange(self, peer: str) -> Message:
        """Exchange vectors with a peer, retrying while it is busy."""
        if self._get_vector is None:
            raise ValueError(f"{self._name} must call on_exchange before exchange")
        if peer == self._name:
            raise ValueError(f"{self._name} cannot exchange with itself")
        async with self._lock:
            while True:
                while self._rejected_peers:
                    self._all_served.clear()
                    await self._all_served.wait()
                if (message := await self._request(peer, self._get_vector())) is not None:
                    return message

    async def _request(self, peer: str, vector: Vector) -> Message | None:
        """Send one request and return the reply. If the peer is busy, wait for FREE and return None."""
        if peer in self._lost_peers:
            raise PeerLostError(peer, self._lost_peers[peer])
        loop = asyncio.get_running_loop()
        self._seq += 1
        self._partner, self._response = peer, loop.create_future()
        self._busy_peer, self._peer_free = peer, loop.create_future()
        self._speculation, self._speculative_reply = ("", 0), None
        if self._full_duplex:
            self._post(peer, ANNOUNCE, None, self._seq, {})
        self._post(peer, REQUEST, vector, self._seq, {})
        try:
            message = await self._response
            self._release()
            if message is None:
                await self._peer_free
            return message
        except asyncio.CancelledError:
            self._post(peer, CANCEL, None, self._seq, {})
            raise
        finally:
            self._release()
            self._busy_peer, self._peer_free = "", None

    def _release(self) -> None:
        """Unlock the local vector, serve queued requests and notify rejected peers."""
        if self._response is not None:
            self._partner, self._response = "", None
            self._drain_queue()
            for name in self._rejected_peers:
                self._post(name, FREE, None, 0, {})

    def handle_control(self, message: Message) -> bool:
        """Handle an exchange protocol message. Return False if the tag is not part of the protocol."""
        if message.tag == REQUEST:
            self._handle_request(message)
        elif message.tag == ANNOUNCE:
            self._reply_speculatively(message)
        elif message.tag in (REPLY, SPECULATIVE_REPLY, CONFIRM, BUSY):
            if message.sender == self._partner and message.version == self._seq:
                self._handle_reply(message)
        elif message.tag == FREE:
            if message.sender == self._busy_peer and self._peer_free is not None:
                if not self._peer_free.done():
                    self._peer_free.set_result(None)
            else:  # the request was cancelled, so the peer must not wait for a retry
                self._post(message.sender, CANCEL, None, 0, {})
        elif message.tag == CANCEL:
            self._handle_cancel(message)
        else:
            return False
        return True

    def on_peer_joined(self, peer: str, is_restarted: bool) -> None:
        """Handle the return of a peer."""
        self._lost_peers.pop(peer, None)
        if is_restarted:
            self._last_seq.pop(peer, None)

    def on_peer_lost(self, peer: str, reason: str, is_disconnected: bool) -> None:
        """Handle the loss of a peer. A peer that is only suspected may resume, and must not be left waiting."""
        self._lost_peers[peer] = reason
        if is_disconnected:
            self._queue = [request for request in self._queue if request.sender != peer]
        else:
            if peer in self._rejected_peers:
                self._post(peer, FREE, None, 0, {})
            if peer in (self._partner, self._busy_peer):
                self._post(peer, CANCEL, None, self._seq, {})
        self._clear_rejection(peer)
        self._speculation = ("", 0) if self._speculation[0] == peer else self._speculation
        if peer == self._partner and self._response is not None and not self._response.done():
            self._response.set_exception(PeerLostError(peer, reason))
        if peer == self._busy_peer and self._peer_free is not None and not self._peer_free.done():
            self._peer_free.set_result(None)

    def _clear_rejection(self, peer: str) -> None:
        self._rejected_peers.pop(peer, None)
        if not self._rejected_peers:
            self._all_served.set()

    def _handle_cancel(self, message: Message) -> None:
        """Discard the sender's requests up to the sequence number in `message`."""
        sender, seq = message.sender, message.version
        self._last_seq[sender] = max(seq, self._last_seq.get(sender, 0))
        self._queue = [request for request in self._queue if request.sender != sender or request.version > seq]
        if self._speculation[0] == sender and self._speculation[1] <= seq:
            self._speculation = "", 0
        self._clear_rejection(sender)

    def _handle_request(self, message: Message) -> None:
        if message.version <= self._last_seq.get(message.sender, 0):
            return
        self._clear_rejection(message.sender)
        waiting = self._response is not None and not self._response.done()
        if message.sender == self._partner and waiting:
            self._last_seq[message.sender] = message.version
            self._complete(message)  # crossing requests serve as each other's reply
        elif self._get_vector is None or (self._partner and self._can_queue(message.sender)):
            self._queue.append(message)
        elif self._partner:
            self._last_seq[message.sender] = message.version
            if message.sender not in self._lost_peers:  # its last request may arrive after the reset
                self._rejected_peers[message.sender] = None
            self._post(message.sender, BUSY, None, message.version, {})
        else:
            self._reply(message)

    def _reply_speculatively(self, message: Message) -> None:
        """Reply speculatively to an announced request, unless another speculative reply is outstanding."""
        sender, seq = message.sender, message.version
        idle = not self._partner and not self._speculation[0]
        if self._full_duplex and idle and self._get_vector is not None and seq > self._last_seq.get(sender, 0):
            self._speculation = sender, seq
            self._post(sender, SPECULATIVE_REPLY, self._get_vector(), seq, {})

    def _can_queue(self, peer: str) -> bool:
        return self._indices[peer] < self._indices[self._name]

    def _handle_reply(self, message: Message) -> None:
        """Handle the reply to the outstanding request."""
        if message.tag == SPECULATIVE_REPLY:
            self._speculative_reply = message
        elif message.tag == CONFIRM:
            assert self._speculative_reply is not None  # messages arrive in order
            self._complete(self._speculative_reply)
        else:
            self._complete(message if message.tag == REPLY else None)

    def _complete(self, message: Message | None) -> None:
        """Complete the outstanding request. `message` is None if the peer is busy."""
        if self._response is None or self._response.done():
            return
        if message is not None:
            assert self._on_recv is not None
            self._on_recv(message)
        self._response.set_result(message)

    def _reply(self, message: Message) -> None:
        assert self._get_vector is not None and self._on_recv is not None
        sender, seq = message.sender, message.version
        speculation, self._speculation, self._last_seq[sender] = self._speculation, ("", 0), seq
        if speculation == (sender, seq):
            self._on_recv(message)
            # Attach an empty vector to use the bulk connection. The confirmation must arrive between the speculative
            # reply and the next vector, and control messages can overtake vectors.
            self._post(sender, CONFIRM, np.empty(0, np.float32), seq, {})
        else:
            vector = copy_payload(self._get_vector())
            self._on_recv(message)
            self._post(sender, REPLY, vector, seq, {})

    def _drain_queue(self) -> None:
        """Reply to all queued requests."""
        requests, self._queue = self._queue, []
        for message in requests:
            self._reply(message)
