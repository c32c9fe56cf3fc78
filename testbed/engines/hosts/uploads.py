"""The transfer of a run's files from a host to rank 0, in chunks that leave room for reports in between."""

import threading
import time
import zlib
from collections import Counter, deque
from collections.abc import Callable, Iterator
from pathlib import Path, PurePosixPath

from testbed.engines.hosts.link import CHUNK_BYTES, Link, Message

RECORDS, MODELS, FILES = "records", "models", "files"
"""Kinds of file: a node's tables and output, a model to evaluate, and whatever else an algorithm has written."""


def format_size(size: float) -> str:
    """Format a number of bytes, as in "216 MB"."""
    if size < 999.5e6:
        return f"{size / 1e6:.3g} MB"
    return f"{size / 1e9:.1f} GB"


class Uploads:
    """The files that wait for the link. Records precede models."""

    def __init__(self, link: Link, run_id: str, sends_models: bool) -> None:
        self.sends_models = sends_models
        """Whether models are sent now. Otherwise they stay on disk, so that they take no bandwidth from training."""
        self.model_bytes = 0
        """Size of all models so far, whether sent or not."""
        self._link = link
        self._run_id = run_id
        self._records: deque[Iterator[None]] = deque()
        self._models: deque[Iterator[None]] = deque()
        self._offsets: Counter[Path] = Counter()

    @property
    def is_empty(self) -> bool:
        return not self._records and not self._models

    @property
    def can_send(self) -> bool:
        """Whether `send_chunk` has something to do."""
        return self._link.is_flushed and bool(self._records or (self._models and self.sends_models))

    def add_file(self, path: Path, folder: str, name: str) -> None:
        """Queue the part of a file that has not been sent yet."""
        self._records.append(self._send_file(path, folder, name))

    def add_model(self, path: Path | None, kind: str, **fields: object) -> None:
        """Queue a model's file, if any, and then a message that names it."""
        if path is not None:
            self.model_bytes += path.stat().st_size
        self._models.append(self._send_model(path, kind, fields))

    def discard_models(self) -> None:
        self._models.clear()

    def send_chunk(self) -> None:
        """Send the next chunk, if the link has room for it."""
        if self.can_send:
            queue = self._records or self._models
            try:
                next(queue[0])
            except StopIteration:
                queue.popleft()

    def _send_model(self, path: Path | None, kind: str, fields: dict[str, object]) -> Iterator[None]:
        name = ""
        if path is not None:
            name = path.name
            yield from self._send_file(path, MODELS, name)
            path.unlink()
            del self._offsets[path]
        self._link.send(kind, b"", run=self._run_id, name=name, **fields)

    def _send_file(self, path: Path, folder: str, name: str) -> Iterator[None]:
        with path.open("rb") as file:
            file.seek(self._offsets[path])
            while data := file.read(CHUNK_BYTES):
                self._offsets[path] += len(data)
                if folder == RECORDS:
                    data = zlib.compress(data)
                self._link.send("chunk", data, run=self._run_id, folder=folder, name=name)
                yield


class UploadWriter:
    """Writes the files of one run on rank 0. The thread of each connection calls `write`."""

    def __init__(self, run_id: str, get_directory: Callable[[str, str], Path]) -> None:
        """`get_directory` returns the destination for a host and a kind of file."""
        self.model_bytes = 0
        self.last_write = time.monotonic()
        self.error = ""
        """Why a file could not be written. Nothing is written after that."""
        self._run_id = run_id
        self._get_directory = get_directory
        self._is_closed = False
        self._lock = threading.Lock()

    def write(self, host: str, chunk: Message) -> None:
        with self._lock:
            if self._is_closed or self.error or chunk.get("run") != self._run_id:
                return
            try:
                append_chunk(chunk, self._get_directory(host, chunk["folder"]))
            except (OSError, KeyError, ValueError, zlib.error) as error:
                self.error = f"rank 0 cannot store a file of {host}: {error}"
                return
            self.last_write = time.monotonic()
            if chunk["folder"] == MODELS:
                self.model_bytes += len(chunk["body"])

    def close(self) -> None:
        """Discard any further chunks."""
        with self._lock:
            self._is_closed = True


def append_chunk(message: Message, directory: Path) -> None:
    """Append a received chunk to its file in `directory`.

    Raises:
        ValueError: If its name leaves the directory.
    """
    name = PurePosixPath(message["name"])
    if name.is_absolute() or ".." in name.parts or not name.parts:
        raise ValueError(f"a host sent a file with the invalid name {message['name']!r}")
    data = message["body"]
    if message["folder"] == RECORDS:
        data = zlib.decompressobj().decompress(data, CHUNK_BYTES)
    path = directory / name
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("ab") as file:
        file.write(data)
