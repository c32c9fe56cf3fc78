"""File downloads over HTTP, with checksums and timeouts."""

from __future__ import annotations

import hashlib
import http.client
import shutil
import urllib.error
import urllib.request
from pathlib import Path

IDLE_TIMEOUT = 30.0
"""Maximum seconds to wait for a connection or for more data."""


class DownloadError(ValueError):
    """A file could not be downloaded, or has the wrong content."""


def hash_file(path: Path) -> str:
    """Return the SHA-256 of a file."""
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


def download_file(url: str, target: Path, sha256: str = "") -> Path:
    """Download `url` to `target`, which is created only if the download succeeds.

    Args:
        url: Address of the file. The proxy environment variables apply.
        target: Destination path.
        sha256: Expected checksum. If `target` already has it, nothing is downloaded.

    Raises:
        DownloadError: If the download fails or the checksum does not match.
    """
    if sha256 and target.is_file() and hash_file(target) == sha256:
        return target
    partial = target.with_name(f"{target.name}.partial")
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        with urllib.request.urlopen(url, timeout=IDLE_TIMEOUT) as response, partial.open("wb") as file:
            shutil.copyfileobj(response, file)
        if sha256 and (actual := hash_file(partial)) != sha256:
            raise DownloadError(f"{url} has SHA-256 {actual}, expected {sha256}")
        return partial.replace(target)
    except (OSError, http.client.HTTPException) as error:
        reason = error.reason if isinstance(error, urllib.error.URLError) else error
        raise DownloadError(f"cannot download {url} ({reason})") from None
    finally:
        if partial.exists():
            partial.unlink()
