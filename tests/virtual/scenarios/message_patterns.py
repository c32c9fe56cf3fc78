"""Scenario that logs the duration of several communication patterns, each on connections that are already open."""

from collections.abc import Awaitable, Callable

import numpy as np

from testbed.api import Algorithm, DeadlineExceededError, Node, NoHyper

NUM_ROUND_TRIPS, NUM_ORDERED = 5, 40
VECTOR = np.ones(4, np.float32)


async def ping_pong(node: Node) -> None:
    for _ in range(NUM_ROUND_TRIPS) if node.rank < 2 else ():
        if node.rank == 0:
            await node.send("w2", "ping", VECTOR)
        await node.recv("ping" if node.rank else "pong")
        if node.rank == 1:
            await node.send("w1", "pong")


async def all_to_all(node: Node) -> None:
    await node.all_to_all(node.workers, "parts", [VECTOR] * len(node.workers))


async def broadcast(node: Node) -> None:
    await (node.recv("news") if node.rank else node.broadcast(node.peers, "news", VECTOR))


async def pull(node: Node) -> None:
    if node.rank == 0:
        await node.pull("w2")


async def same_host(node: Node) -> None:
    if node.rank == 0:
        await node.send("w1", "self")
        await node.send(node.members("echo")[0], "call", VECTOR)
        await node.recv("call")


async def ordered(node: Node) -> None:
    """Post messages at one instant, and cancel every fourth shortly afterwards."""
    if node.rank == 0:
        posts = [node.post("w2", "item", VECTOR, version=version) for version in range(NUM_ORDERED)]
        await node.sleep(1e-3)
        for post in posts[::4]:
            post.cancel()
    await node.sleep(0.5)
    while message := node.poll("item"):
        node.log("item", message.version)


async def timeout(node: Node) -> None:
    if node.rank == 0:
        try:
            await node.send("w2", "late", deadline=2e-3)
        except DeadlineExceededError:
            node.log("expired", 1)
    elif node.rank == 1:
        await node.sleep(0.5)
        node.log("late", node.poll("late") is not None)


PATTERNS: tuple[Callable[[Node], Awaitable[None]], ...] = (
    ping_pong, all_to_all, broadcast, pull, same_host, ordered, timeout,
)  # fmt: skip


class MessagePatterns(Algorithm[NoHyper]):
    roles = ("echo",)

    async def echo(self, node: Node) -> None:
        while True:
            await node.send((await node.recv("call")).sender, "call", VECTOR)

    async def worker(self, node: Node) -> None:
        node.publish(VECTOR, 0)
        for pattern in (ping_pong, all_to_all, pull, same_host):
            await pattern(node)
        for start, pattern in enumerate(PATTERNS, 2):
            await node.sleep(start - node.now())
            await pattern(node)
            node.log(pattern.__name__, node.now() - start)
