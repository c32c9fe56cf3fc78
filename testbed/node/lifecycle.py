"""Execution of a node's role, shared by all engines."""

from __future__ import annotations

from typing import Any

from testbed.api import Algorithm, PeerLostError
from testbed.node.node import NodeImpl


async def run_role(algorithm: Algorithm[Any], node: NodeImpl) -> None:
    """Run the node's role. If it does not handle a scheduled failure of a peer, the node stalls but stays connected."""
    try:
        await getattr(algorithm, node.role)(node)
    except PeerLostError as error:
        if not node.is_expected(error):
            raise
        node.tasks.cancel()
        if not node.is_ending():
            node.set_stalled([error.peer])
            node.record_stall()
