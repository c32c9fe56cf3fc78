"""A web server on the loopback interface, whose mirrors fail in different ways."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from tests.support.timeout import TIMEOUT


class FileServer(ThreadingHTTPServer):
    """Server of `files`. The first part of a path selects the behaviour, and the last selects the file.

    The behaviours are good, missing, modified, truncated, html, garbage, silent (no response) and stalled (half of the
    body, then a pause until `resume` is set). These ignore ranges. The behaviour scripted honours them unless
    `honours_ranges` is false, and closes a connection after the number of bytes that it takes from `limits`. Before
    that, it answers with the statuses and `Retry-After` headers that it takes from `refusals`.
    """

    def __init__(self, files: dict[str, bytes]) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.files = files
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.requests: list[str] = []
        self.offsets: list[int] = []
        self.limits: list[int] = []
        self.refusals: list[tuple[int, str]] = []
        self.honours_ranges = True
        self.stalled = threading.Semaphore(0)
        self.resume = threading.Event()

    def handle_error(self, request, client_address):
        """Ignore clients that disconnect."""


class _Handler(BaseHTTPRequestHandler):
    server: FileServer

    def do_GET(self):
        self.server.requests.append(self.path)
        _, behaviour, *_, name = self.path.split("/")
        body = self.server.files[name]
        if behaviour == "missing":
            self.send_error(404)
        elif behaviour == "garbage":
            self.wfile.write(b"not HTTP\r\n")
        elif behaviour == "silent":
            self.server.resume.wait(TIMEOUT)
        elif behaviour == "modified":
            self._send_body(bytes([body[0] ^ 1]) + body[1:], behaviour)
        elif behaviour == "scripted" and self.server.refusals:
            status, delay = self.server.refusals.pop(0)
            self.send_response(status)
            self.send_header("Retry-After", delay)
            self.end_headers()
        elif behaviour == "scripted":
            self._send_range(body)
        elif behaviour == "html":
            self._send_body(b"<html>Sign in to this network</html>", behaviour)
        else:
            self._send_body(body, behaviour)

    def _send_range(self, body: bytes) -> None:
        offset = int(self.headers.get("Range", "bytes=0-").removeprefix("bytes=").removesuffix("-"))
        self.server.offsets.append(offset)
        if not self.server.honours_ranges:
            offset = 0
        if offset >= len(body):
            self.send_error(416)
            return
        self.send_response(206 if offset else 200)
        if offset:
            self.send_header("Content-Range", f"bytes {offset}-{len(body) - 1}/{len(body)}")
        self.send_header("Content-Length", str(len(body) - offset))
        self.end_headers()
        limit = self.server.limits.pop(0) if self.server.limits else None
        self.wfile.write(body[offset:][:limit])

    def _send_body(self, body: bytes, behaviour: str) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body[: len(body) // 2])
        if behaviour == "stalled":
            self.server.stalled.release()
            self.server.resume.wait(TIMEOUT)
        if behaviour != "truncated":
            self.wfile.write(body[len(body) // 2 :])

    def log_message(self, format, *args):
        """Log nothing."""


@contextmanager
def serve_files(files: dict[str, bytes]) -> Iterator[FileServer]:
    """Run a `FileServer` for the duration of the block."""
    with FileServer(files) as server:
        threading.Thread(target=server.serve_forever, args=(0.005,), daemon=True).start()
        try:
            yield server
        finally:
            server.resume.set()
            server.shutdown()
