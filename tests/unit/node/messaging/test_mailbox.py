"""Tests for mailbox ordering, peer loss and cancellation."""

import asyncio

import numpy as np
import pytest

from testbed.api import Message, PeerLostError
from testbed.node.messaging.mailbox import Mailbox


def make_message(sender: str, tag: str = "t", version: int = 0) -> Message:
    return Message(sender, tag, version, np.empty(0, np.float32), {})


def test_fifo_order() -> None:
    mailbox = Mailbox()
    for version, sender in enumerate(["a", "b", "a"]):
        mailbox.put(make_message(sender, version=version))
    mailbox.put(make_message("a", tag="other"))
    messages = [mailbox.pop("t", "a"), mailbox.pop("t", None), mailbox.pop("t", None), mailbox.pop("t", None)]
    assert [msg.version if msg else None for msg in messages] == [0, 1, 2, None]


def test_waiter_receives_matching_message() -> None:
    async def main() -> None:
        mailbox = Mailbox()
        for_b, for_any = asyncio.ensure_future(mailbox.wait("t", "b")), asyncio.ensure_future(mailbox.wait("t", None))
        await asyncio.sleep(0)
        mailbox.put(make_message("a", version=1))
        mailbox.put(make_message("b", version=2))
        assert ((await for_any).version, (await for_b).version) == (1, 2)

    asyncio.run(main())


def test_peer_loss_fails_waiters_and_keeps_messages() -> None:
    async def main() -> None:
        mailbox = Mailbox()
        waiter = asyncio.ensure_future(mailbox.wait("t", "a"))
        mailbox.put(make_message("a", tag="other"))
        await asyncio.sleep(0)
        mailbox.on_peer_lost("a", "gone")
        with pytest.raises(PeerLostError, match="a is lost: gone"):
            await waiter
        assert mailbox.pop("other", "a") is not None
        with pytest.raises(PeerLostError):
            mailbox.pop("t", "a")
        assert mailbox.pop("t", "b") is None

    asyncio.run(main())


def test_cancellation_requeues_delivered_message() -> None:
    async def main() -> None:
        mailbox = Mailbox()
        waiter = asyncio.ensure_future(mailbox.wait("t", "a"))
        await asyncio.sleep(0)
        mailbox.put(make_message("a", version=7))
        waiter.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiter
        unread = mailbox.pop("t", "a")
        assert unread is not None and unread.version == 7

    asyncio.run(main())


def test_requeued_messages_come_first() -> None:
    mailbox = Mailbox()
    mailbox.put(make_message("c", version=3))
    mailbox.requeue([make_message("a", version=1), make_message("b", version=2)])
    assert [msg.version for msg in (mailbox.pop("t", None), mailbox.pop("t", None), mailbox.pop("t", None)) if msg] == [
        1,
        2,
        3,
    ]


def test_requeued_message_wakes_next_waiter() -> None:
    async def main() -> None:
        mailbox = Mailbox()
        first, second = asyncio.ensure_future(mailbox.wait("t", "a")), asyncio.ensure_future(mailbox.wait("t", None))
        await asyncio.sleep(0)
        mailbox.put(make_message("a", version=1))  # delivered to `first`, which is cancelled before it resumes
        first.cancel()
        assert (await second).version == 1
        third = asyncio.ensure_future(mailbox.wait("t", "a"))
        await asyncio.sleep(0)
        mailbox.requeue([make_message("b", version=2), make_message("a", version=3)])
        assert (await third).version == 3
        unread = mailbox.pop("t", None)
        assert unread is not None and unread.version == 2 and mailbox.pop("t", None) is None

    asyncio.run(main())


def test_losing_required_peer_fails_unless_its_message_is_queued() -> None:
    async def main() -> None:
        mailbox = Mailbox()
        mailbox.put(make_message("b"))
        waiter = asyncio.ensure_future(mailbox.wait("t", "a", required=lambda: ["b", "c"]))
        await asyncio.sleep(0)
        mailbox.on_peer_lost("b", "gone")
        await asyncio.sleep(0)
        assert not waiter.done()
        mailbox.on_peer_lost("c", "gone")
        with pytest.raises(PeerLostError, match="c is lost"):
            await waiter
        with pytest.raises(PeerLostError, match="c is lost"):
            await mailbox.wait("t", "a", required=lambda: ["b", "c"])

    asyncio.run(main())


def test_drops_stale_messages() -> None:
    mailbox = Mailbox()
    for version in (1, 2, 3):
        mailbox.put(make_message("a", version=version))
    mailbox.put(make_message("b", version=1))
    mailbox.discard_up_to("t", ["a"], 2)
    mailbox.discard_up_to("t", ["a"], 1)  # must not lower the threshold
    for version in (1, 2, 4):
        mailbox.put(make_message("a", version=version))
    mailbox.requeue([make_message("a", version=2)])
    assert [(msg.sender, msg.version) for msg in mailbox._unread["t", None].values()] == [("a", 3), ("b", 1), ("a", 4)]
    assert [msg.version for msg in mailbox._unread["t", "a"].values()] == [3, 4]
