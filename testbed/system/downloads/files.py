"""File downloads over HTTP, with checksums and timeouts. An interrupted download resumes."""

import email.utils
import gzip
import hashlib
import http.client
import os
import re
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
import zlib
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from datetime import UTC
from functools import partial
from pathlib import Path
from typing import IO, Any

from testbed.system.atomic_write import replace_atomically
from testbed.system.locks import try_lock_file

IDLE_TIMEOUT = 30.0
"""Maximum seconds to wait for a connection or for more data."""
FAILOVER_TIMEOUT = 10.0
"""Maximum seconds to wait for a mirror to respond, if another mirror remains to be tried."""
RESPONSE_TIMEOUT = 180.0
"""Maximum seconds to wait for the last mirror to respond, over all of its IP addresses, redirects and refusals."""
MAX_RETRIES = 2
"""Number of successive attempts to resume a transfer that may get no further."""
RETRY_DELAY = 1.0
"""Seconds to wait after such an attempt."""
PROGRESS_INTERVAL = 0.2
"""Minimum seconds between reports of progress."""
CHUNK_SIZE = 2**18

Progress = Callable[[str, int, int | None], None]
"""Callback that receives a file's name, the bytes that have arrived, and its size if that is known."""
Hash = Callable[[IO[bytes]], str]
"""Callback that returns the checksum of the rest of an open file."""
_CREDENTIALS = re.compile(r"(?P<scheme>\w+://)?+(?!\[|[^/:@]*(:\d+)?/)(?P<user>.*?)@(?P<rest>[^/@]*(/.*)?)")
"""An address with a user. Its password may have an unescaped slash or @, and so may its path."""


class DownloadError(ValueError):
    """A file could not be downloaded, or has the wrong content."""


class _OtherContentError(DownloadError):
    """A response does not continue the bytes that have already arrived."""


def hash_stream(file: Any) -> str:
    """Return the SHA-256 of the rest of an open file."""
    return hashlib.file_digest(file, "sha256").hexdigest()


def hash_gunzipped(file: IO[bytes]) -> str:
    """Return the SHA-256 of a gzip file's content, which recompression does not change. Other data is hashed as is."""
    try:
        return hash_stream(gzip.GzipFile(fileobj=file, mode="rb"))
    except EOFError, gzip.BadGzipFile, zlib.error:
        file.seek(0)
        return hash_stream(file)


def hash_file(path: Path, hasher: Hash = hash_stream) -> str:
    """Return the SHA-256 of a file."""
    with path.open("rb") as file:
        return hasher(file)


def select_mirrors(variable: str, defaults: Sequence[str]) -> Sequence[str]:
    """Return the address in an environment variable if it is set, and otherwise `defaults`."""
    mirror = os.environ.get(variable)
    return [mirror] if mirror else defaults


def download_from_mirrors(
    mirrors: Sequence[str],
    checksums: Mapping[str, str],
    directory: Path,
    progress: Progress | None = None,
    hasher: Hash = hash_stream,
) -> None:
    """Download files into a directory, trying each mirror in order until all are verified.

    Args:
        mirrors: Addresses of the directories that contain the files. One that fails is not tried again.
        checksums: SHA-256 of each file, by name.
        directory: Destination directory.
        progress: Called while data arrives.
        hasher: Computes the checksums.

    Raises:
        DownloadError: If every mirror fails. The message gives the reason for each.
    """
    failures = []
    for number, mirror in enumerate(mirrors, 1):
        timeout = FAILOVER_TIMEOUT if number < len(mirrors) else RESPONSE_TIMEOUT
        try:
            for name, sha256 in checksums.items():
                download_file(f"{mirror.rstrip('/')}/{name}", directory / name, sha256, timeout, progress, hasher)
        except DownloadError as error:
            failures.append(str(error))
        else:
            return
    raise DownloadError("; ".join(failures))


def download_file(
    url: str,
    target: Path,
    sha256: str,
    response_timeout: float = RESPONSE_TIMEOUT,
    progress: Progress | None = None,
    hasher: Hash = hash_stream,
) -> Path:
    """Download `url` to `target`, which is created only if the download succeeds. Concurrent calls are safe.

    An interrupted download leaves a partial file beside `target`, from which the next call resumes.

    Args:
        url: Address of the file. The proxy environment variables apply. A user and password in it go into Basic
            authentication, and appear in no message.
        target: Destination path.
        sha256: Expected checksum. If `target` already has it, nothing is downloaded.
        response_timeout: Maximum seconds until the response begins, including the waits that `Retry-After` asks for.
        progress: Called while data arrives.
        hasher: Computes the checksum.

    Raises:
        DownloadError: If the download fails or the checksum does not match.
    """
    if target.is_file() and hash_file(target, hasher) == sha256:
        return target
    url, opener = _split_credentials(url)
    report = partial(progress or (lambda *_: None), target.name)
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        _Download(url, opener, sha256, hasher, response_timeout, report).save(target)
    except DownloadError:
        raise
    except (OSError, ValueError, http.client.HTTPException) as error:  # ValueError indicates a malformed address
        reason = error.reason if isinstance(error, urllib.error.URLError) else error
        raise DownloadError(f"cannot download {url} ({' '.join(str(reason).split())})") from None
    return target


def _split_credentials(url: str) -> tuple[str, urllib.request.OpenerDirector]:
    """Return an address without its user and password, and an opener that sends them to that server alone."""
    match = _CREDENTIALS.fullmatch(url)
    if match is None:
        return url, urllib.request.build_opener()
    url = (match["scheme"] or "") + match["rest"]
    user, _, password = map(urllib.parse.unquote, match["user"].partition(":"))
    passwords = urllib.request.HTTPPasswordMgrWithPriorAuth()
    root = (match["scheme"] or "") + match["rest"].partition("/")[0]
    passwords.add_password(None, root, user, password, is_authenticated=True)
    return url, urllib.request.build_opener(urllib.request.HTTPBasicAuthHandler(passwords))


@dataclass(frozen=True)
class _Download:
    """The download of one file from one address."""

    url: str
    opener: urllib.request.OpenerDirector
    sha256: str
    hasher: Hash
    timeout: float
    report: Callable[[int, int | None], None]

    def save(self, target: Path) -> None:
        """Complete the partial file, which all mirrors share, and rename it to `target`."""
        path = target.with_name(f"{target.name}.{hashlib.sha256(self.sha256.encode()).hexdigest()[:8]}.part")
        file = try_lock_file(path)
        if file is None:  # another download is using it
            self._save_anew(target)
            return
        with file:
            try:
                self._complete(file)
            except _OtherContentError:  # such as a login page, so keep the partial file until a new one is verified
                self._save_anew(target)
                path.unlink()
            except BaseException:
                if not path.stat().st_size:
                    path.unlink()
                raise
            else:
                path.replace(target)

    def _save_anew(self, target: Path) -> None:
        with replace_atomically(target) as path, path.open("a+b") as file:
            self._complete(file)

    def _complete(self, file: IO[bytes]) -> None:
        """Complete a partial file, and empty it if its checksum is then wrong."""
        has_earlier_bytes = _get_size(file) > 0
        if has_earlier_bytes and self._hash(file) == self.sha256:
            return
        self._receive(file)
        actual = self._hash(file)
        if actual == self.sha256:
            return
        file.truncate(0)
        if not has_earlier_bytes:
            raise DownloadError(f"{self.url} has SHA-256 {actual}, expected {self.sha256}")
        self._complete(file)  # the wrong bytes may have come from another mirror

    def _hash(self, file: IO[bytes]) -> str:
        file.seek(0)
        return self.hasher(file)

    def _receive(self, file: IO[bytes]) -> None:
        """Append what a file lacks. Once data has arrived, a broken transfer resumes for as long as it gets further."""
        initial_size = _get_size(file)
        retries = 0
        while True:
            size = _get_size(file)
            try:
                self._request_rest(file)
            except OSError, http.client.HTTPException:
                if _get_size(file) > size:
                    retries = 0
                    continue
                retries += 1
                if size == initial_size or retries >= MAX_RETRIES:
                    raise
                time.sleep(RETRY_DELAY)
            else:
                return

    def _request_rest(self, file: IO[bytes]) -> None:
        """Append what a file lacks, from one response. Bytes that the file already has are compared with it."""
        other_content = _OtherContentError(f"{self.url} changed during the download")
        stored = _get_size(file)
        with self._open(stored) as response:
            offset, size = _read_range(response)
            if offset > stored:
                raise other_content
            file.seek(offset)
            next_report = 0.0
            while chunk := response.read1(CHUNK_SIZE):
                known = file.read(len(chunk))
                if not chunk.startswith(known):
                    raise other_content
                file.write(chunk[len(known) :])
                file.flush()  # the process may be killed
                if time.monotonic() >= next_report:
                    self.report(file.tell(), size)
                    next_report = time.monotonic() + PROGRESS_INTERVAL
        if size is not None and file.tell() < size:
            raise ConnectionError(f"the connection closed after {file.tell():,} of {size:,} bytes")
        if file.tell() < stored:
            raise other_content

    def _open(self, offset: int) -> Any:
        """Request the file from `offset`, or all of it if it is shorter. Wait for a busy server until the timeout."""
        deadline = time.monotonic() + self.timeout
        timeout = self.timeout
        while True:
            headers = {"Range": f"bytes={offset}-"} if offset else {}
            try:
                return _open_url(self.opener, urllib.request.Request(self.url, headers=headers), timeout)
            except urllib.error.HTTPError as error:
                error.close()
                if offset and error.code == http.HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:
                    offset = 0
                    continue
                delay = _read_retry_after(error)
                if delay is None:
                    raise
                timeout = deadline - time.monotonic() - delay
                if timeout <= 0:
                    cause = f"{error.reason}, try again in {delay:.0f} s"
                    raise DownloadError(f"cannot download {self.url} ({cause})") from None
                time.sleep(delay)


def _read_retry_after(error: urllib.error.HTTPError) -> float | None:
    """Return the seconds that a response asks the client to wait (RFC 9110, 10.2.3), or None if it does not ask."""
    value = error.headers.get("Retry-After", "").strip()
    if value.isdecimal():
        return max(float(value), RETRY_DELAY)
    try:
        date = email.utils.parsedate_to_datetime(value)
        return max(date.replace(tzinfo=date.tzinfo or UTC).timestamp() - time.time(), RETRY_DELAY)
    except ValueError, OverflowError:
        return None


def _read_range(response: Any) -> tuple[int, int | None]:
    """Return the offset at which a response's body starts, and the size of the whole file if it is known."""
    offset = 0
    content_range = re.match(r"bytes (\d+)-\d+/(\d+)?", response.headers.get("Content-Range", ""))
    if content_range and response.status == http.HTTPStatus.PARTIAL_CONTENT:
        offset = int(content_range[1])
        if content_range[2]:
            return offset, int(content_range[2])
    length = response.headers.get("Content-Length", "")
    return offset, offset + int(length) if length.isdecimal() else None


def _get_size(file: IO[bytes]) -> int:
    return os.fstat(file.fileno()).st_size


def _open_url(opener: urllib.request.OpenerDirector, url: urllib.request.Request, timeout: float) -> Any:
    """Open a URL in a thread, because a socket's timeout omits name resolution and restarts for each IP address."""
    response: Future[Any] = Future()

    def request() -> None:
        try:
            response.set_result(opener.open(url, timeout=IDLE_TIMEOUT))
        except Exception as error:  # raised in the calling thread
            response.set_exception(error)

    thread = threading.Thread(target=request, daemon=True)
    thread.start()
    thread.join(timeout)
    if not response.done():
        raise TimeoutError(f"timed out after {timeout:.3g} s")
    return response.result()
