"""Tests for the event loop's timers, clock caching and I/O polling."""

from __future__ import annotations

import asyncio
import os
import socket
import time
from collections.abc import Coroutine
from typing import Any

from testbed.node.loop import HighResLoop


def run(main: Coroutine[Any, Any, None]) -> None:
    loop = HighResLoop()
    try:
        loop.run_until_complete(asyncio.wait_for(main, 20))
    finally:
        loop.close()


def test_submillisecond_sleep_is_not_rounded_up() -> None:
    async def measure() -> None:
        durations = []
        for _ in range(200):
            start = time.monotonic()
            await asyncio.sleep(0.0001)
            durations.append(time.monotonic() - start)
        # With millisecond rounding, even the shortest sleep would take at least 1 ms.
        assert 0.0001 <= min(durations) < 0.001

    run(measure())


def test_time_is_cached_between_wakeups() -> None:
    async def compute() -> None:
        loop = asyncio.get_running_loop()
        before = loop.time()
        time.sleep(0.01)
        assert loop.time() == before
        await asyncio.sleep(0.001)
        assert loop.time() >= before + 0.01

    run(compute())


def test_busy_task_does_not_starve_io() -> None:
    async def spin() -> None:
        reader, writer = socket.socketpair()
        reader.setblocking(False)
        writer.send(b"x")
        task = asyncio.ensure_future(asyncio.get_running_loop().sock_recv(reader, 1))
        for _ in range(100):
            await asyncio.sleep(0)
        assert task.done() and task.result() == b"x"
        reader.close()
        writer.close()

    run(spin())


def test_distinguishes_read_and_write_events() -> None:
    async def watch() -> None:
        loop = asyncio.get_running_loop()
        read_fd, write_fd = os.pipe()
        events: list[str] = []
        loop.add_writer(write_fd, lambda: (events.append("writable"), loop.remove_writer(write_fd)))
        await asyncio.sleep(0.01)
        assert events == ["writable"]
        loop.add_reader(read_fd, lambda: events.append(os.read(read_fd, 8).decode()))
        os.write(write_fd, b"hello")
        await asyncio.sleep(0.01)
        assert events == ["writable", "hello"]
        loop.remove_reader(read_fd)
        os.close(read_fd)
        os.close(write_fd)

    run(watch())
