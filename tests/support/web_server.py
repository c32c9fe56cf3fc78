"""Helper that runs the results server in a background thread."""

import threading
import time
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from socket import create_server

from uvicorn import Config, Server

from testbed.tools.dashboard.server import LOOPBACK, create_app
from tests.support.timeout import TIMEOUT


@contextmanager
def serve_results(results: Path, hosts: Sequence[str] = LOOPBACK) -> Iterator[str]:
    """Serve a results directory on a free port, and yield the base URL with a trailing slash."""
    with create_server(("127.0.0.1", 0)) as listener:
        server = Server(Config(create_app(results, hosts), log_level="warning", timeout_graceful_shutdown=1))
        thread = threading.Thread(target=server.run, args=([listener],), daemon=True)
        thread.start()
        while not server.started:
            assert thread.is_alive()
            time.sleep(0.01)
        yield f"http://127.0.0.1:{listener.getsockname()[1]}/"
        server.should_exit = True
        thread.join()


def read(address: str) -> str:
    with urllib.request.urlopen(address, timeout=TIMEOUT) as response:
        text: str = response.read().decode()
        return text


def read_loaded(address: str) -> str:
    """Poll a page until all its results have loaded."""
    deadline = time.monotonic() + TIMEOUT
    while "still loading" in (page := read(address)):
        assert time.monotonic() < deadline
    return page
