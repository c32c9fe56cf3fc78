"""Operations that a coordinator can cancel, such as a collective whose group has lost a member."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

from testbed.api.datatypes import Message
from testbed.api.errors import PeerLostError
from testbed.api.node import Node


class Cancellable:
    """Runner of numbered operations, each of which is cancelled by a message whose version is its number.

    Args:
        node: Node that runs the operations.
        tag: Tag of the cancellation messages.
    """

    def __init__(self, node: Node, tag: str) -> None:
        self._cancelled: set[int] = set()
        self._scopes: dict[int, asyncio.Timeout] = {}
        node.on_message(tag, self._cancel)

    async def run[T](self, number: int, operation: Callable[[], Awaitable[T]]) -> T | None:
        """Run an operation.

        Args:
            number: Number of the operation.
            operation: Function that starts it.

        Returns:
            Its result, or None if it has been cancelled or has lost a peer.
        """
        try:
            with suppress(PeerLostError, TimeoutError):
                async with asyncio.timeout(None) as self._scopes[number]:
                    return None if number in self._cancelled else await operation()
            return None
        finally:
            del self._scopes[number]

    def _cancel(self, message: Message) -> None:
        self._cancelled.add(message.version)
        if (scope := self._scopes.get(message.version)) is not None and not scope.expired():
            scope.reschedule(0.0)
