"""Tests for the event loop's timers, clock caching and I/O polling."""

import asyncio
import os
import socket
import subprocess
import sys
import time
from collections.abc import Coroutine
from pathlib import Path
from typing import Any

import pytest

from testbed.node.process.loop import HighResLoop, NodeLoop, RealTimeLoop
from tests.support.timeout import TIMEOUT

ROOT = Path(__file__).parents[4]
BOTH_LOOPS = pytest.mark.parametrize("loop_class", [HighResLoop, RealTimeLoop])


def run(main: Coroutine[Any, Any, None], loop_class: type[NodeLoop] = HighResLoop) -> None:
    loop = loop_class()
    try:
        loop.run_until_complete(asyncio.wait_for(main, TIMEOUT))
    finally:
        loop.close()


@BOTH_LOOPS
def test_submillisecond_sleep_is_not_rounded_up(loop_class: type[NodeLoop]) -> None:
    async def measure() -> None:
        durations = []
        for _ in range(200):
            start = time.monotonic()
            await asyncio.sleep(0.0001)
            durations.append(time.monotonic() - start)
        # With millisecond rounding, even the shortest sleep would take at least 1 ms.
        assert 0.0001 <= min(durations) < 0.001

    run(measure(), loop_class)


def test_time_is_cached_between_wakeups() -> None:
    async def compute() -> None:
        loop = asyncio.get_running_loop()
        before = loop.time()
        time.sleep(0.01)
        assert loop.time() == before
        await asyncio.sleep(0.001)
        assert loop.time() >= before + 0.01

    run(compute())


@BOTH_LOOPS
def test_busy_task_does_not_starve_io(loop_class: type[NodeLoop]) -> None:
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

    run(spin(), loop_class)


@BOTH_LOOPS
def test_distinguishes_read_and_write_events(loop_class: type[NodeLoop]) -> None:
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

    run(watch(), loop_class)


@pytest.mark.parametrize(("name", "works"), [("RealTimeLoop", True), ("HighResLoop", False)])
def test_only_guests_need_epoll_pwait2(name: str, works: bool) -> None:
    """Linux has system call 441 since 5.11. The pipe must end the wait long before the timer does."""
    script = f"""
import os, threading
from testbed.node.process.loop import {name}
loop = {name}()
read_fd, write_fd = os.pipe()
loop.add_reader(read_fd, loop.stop)
loop.call_later(3600, loop.stop)
threading.Timer(0.05, os.write, (write_fd, b"x")).start()
loop.run_forever()
"""
    command = [sys.executable, ROOT / "tests/support/block_syscall.py", "441", sys.executable, "-c", script]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert (result.returncode == 0) == works, result.stderr
