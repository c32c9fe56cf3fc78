"""One node's connections over the simulated network, and what TCP adds to the time that a message takes.

To each peer there is a connection for small messages and one for vectors, or several that share each vector, as on the
real transport. A connection carries one message after the other. A message has left when its last byte is through the
slowest port, and arrives a propagation delay later. With slow start one window leaves per round trip, other
connections' queues delay bytes and acknowledgements, and what finds a queue full is sent again: see
`testbed.engines.sim.tcp.cwnd`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from functools import partial
from itertools import count

import numpy as np

from testbed.api import PeerLost, Vector
from testbed.engines.sim.flow_scheduler import Wires
from testbed.engines.sim.tcp.connection import Connection
from testbed.engines.sim.tcp.losses import Losses
from testbed.engines.sim.tcp.sender import Departure
from testbed.node.frames import Frame, Head
from testbed.node.ranges import cut
from testbed.spec.run import RunSpec

Deliver = Callable[[str, Head, Vector], None]
Lose = Callable[[str, str], None]


class SimCarrier:
    """`testbed.node.node.Carrier` of one node. `others` holds every node's carrier by name."""

    def __init__(
        self, name: str, hosts: Mapping[str, str], wires: Wires, run: RunSpec, chance: np.random.Generator,
        others: dict[str, SimCarrier], deliver: Deliver, lose: Lose,
    ) -> None:  # fmt: skip
        self._name, self._hosts, self._wires, self._others = name, hosts, wires, others
        self._slow_start, self._tcp, self._chance = run.sim.slow_start, run.tcp, chance
        self._deliver, self._report_lost = deliver, lose
        self._connections: dict[tuple[str, int], Connection] = {}
        """By peer and number: 0 for small messages, from 1 on for vectors."""
        self._lost: dict[str, str] = {}
        self._dead = False
        self._loop = asyncio.get_running_loop()
        self.arrived = 0
        """messages."""
        others[name] = self

    def connect(self, peer: str) -> None:
        """Have all connections open before the clock starts."""
        for number in range(self._tcp.streams + 1):
            self._connection(peer, number).opened = True

    def _connection(self, peer: str, number: int) -> Connection:
        connection = self._connections.get((peer, number))
        if connection is None:
            source, target = self._hosts[self._name], self._hosts[peer]
            losses = Losses(self._chance, self._slow_start)
            connection = Connection(self._wires, source, target, self._tcp, losses)
            self._connections[peer, number] = connection
        return connection

    async def send(self, peer: str, frame: Frame) -> None:
        """Send a message; returns once all earlier messages of the connection have left and this one is leaving."""
        if peer not in self._hosts:
            raise PeerLost(peer, f"no such node; there are {', '.join(self._hosts)}")
        deliver = partial(self._others[peer].receive, self._name)
        if frame.vector is None or self._tcp.streams == 1:
            await self._leave(peer, int(frame.vector is not None), frame.size, partial(deliver, frame))
            return
        pieces = cut(frame, self._tcp.streams)
        arrived, whole = count(1), sum(piece.size for piece in pieces)

        def arrive() -> None:
            if next(arrived) == len(pieces):
                deliver(frame, whole)

        await asyncio.gather(
            *(self._leave(peer, number, piece.size, arrive) for number, piece in enumerate(pieces, start=1))
        )

    async def _leave(self, peer: str, number: int, size: int, arrive: Callable[[], None]) -> None:
        """Send bytes on a connection, and call `arrive` at the other end."""
        small, connection = number == 0, self._connection(peer, number)
        connection.waiting += size
        try:
            await connection.turn.acquire()
        finally:
            connection.waiting -= size
        try:
            # The connection for small messages is open before the first vector leaves.
            for needed in () if connection.opened else (self._connection(peer, 0), connection):
                if peer not in self._lost and not needed.opened:
                    handshake = connection.losses.handshake_delay(connection.reverse.loss)
                    await asyncio.sleep(connection.round_trip + handshake)
                    if self._others[peer]._dead:
                        raise PeerLost(peer, "it refuses the connection")
                    needed.opened = True
            if peer in self._lost:
                raise PeerLost(peer, self._lost[peer])
        except BaseException:
            connection.turn.release()
            raise
        on_sent = partial(self._sent, connection, arrive)
        connection.outgoing = Departure(connection, size, small, self._slow_start, on_sent)

    def _sent(self, connection: Connection, arrive: Callable[[], None], queue_delay: float) -> None:
        """Schedule the arrival of a message whose last byte has left."""
        connection.outgoing = None
        connection.turn.release()
        due = self._loop.time() + connection.delay + queue_delay
        connection.flight.add(due, connection.delay, connection.window.repaired, arrive)

    @staticmethod
    def _abort(connection: Connection) -> None:
        if connection.outgoing is not None:
            connection.outgoing.cancel()
            connection.outgoing = None
            connection.turn.release()

    def receive(self, sender: str, frame: Frame, size: int | None = None) -> None:
        """Deliver a message that has arrived; the receiver gets its own copy of the vector.

        `size` is that of all its ranges, if it was cut.
        """
        if not self._dead:
            self.arrived += 1
            head, vector = frame.received()
            self._deliver(sender, head if size is None else head._replace(size=size), vector)

    def die(self) -> None:
        """Reset every connection; each peer learns of it one propagation delay later."""
        self._dead = True
        for connection in self._connections.values():
            self._abort(connection)
        for name, other in self._others.items():
            if name != self._name and (other.knows(self._name) or self.knows(name)):
                self._loop.call_later(self._connection(name, 0).delay, other.lose, self._name)

    def knows(self, peer: str) -> bool:
        """Whether a connection to the peer was ever begun."""
        return (peer, 0) in self._connections or (peer, 1) in self._connections

    def lose(self, peer: str) -> None:
        """Handle the peer's reset."""
        why = self._lost[peer] = "its process ended"
        for number in range(self._tcp.streams + 1):
            connection = self._connections.get((peer, number))
            if connection is not None:
                self._abort(connection)
        if not self._dead:
            self._report_lost(peer, why)
