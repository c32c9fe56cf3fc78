"""Access to the host's Python packages during an image build.

A build cannot read host directories. The pip settings are therefore forwarded, and any local directories in them are
served over the loopback interface, which the build shares.
"""

import re
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

PORT = 48_731
"""Preferred port. A different address would invalidate Docker's build cache."""
FORWARDED_SETTINGS = ("index-url", "extra-index-url", "find-links")
"""The pip settings for which the Dockerfile has build arguments."""


@contextmanager
def forward_pip_settings() -> Iterator[dict[str, str]]:
    """Yield the environment variables that give a build the host's package sources."""
    proc = subprocess.run([sys.executable, "-m", "pip", "config", "list"], capture_output=True, text=True, check=True)
    # Environment variables are listed first and take precedence over configuration files.
    config = dict(reversed(re.findall(r"^\S+\.([\w-]+)='(.*)'$", proc.stdout, re.MULTILINE)))
    sources = {name: config.get(name, "").split() for name in FORWARDED_SETTINGS}
    folders = [Path(url.removeprefix("file://")) for urls in sources.values() for url in urls if _is_local(url)]
    with _serve(folders) as root:
        addresses = {name: [_rewrite_url(url, root) for url in urls] for name, urls in sources.items()}
        yield {f"PIP_{name.upper().replace('-', '_')}": " ".join(urls) for name, urls in addresses.items()}


def _is_local(url: str) -> bool:
    return url.startswith(("/", "file:///"))


def _rewrite_url(url: str, root: str) -> str:
    return f"{root}{url.removeprefix('file://')}/" if _is_local(url) else url


class _Handler(SimpleHTTPRequestHandler):
    """Request handler that serves files by absolute path, restricted to the given directories."""

    def __init__(self, *arguments: object, folders: list[Path]) -> None:
        # A simple index links to files in sibling directories.
        self._allowed = [folder.parent if folder.name == "simple" else folder for folder in folders]
        super().__init__(*arguments, directory="/")  # type: ignore[arg-type]

    def translate_path(self, path: str) -> str:
        local_path = super().translate_path(path)
        return (
            local_path if any(Path(local_path).is_relative_to(folder) for folder in self._allowed) else "/nothing/here"
        )

    def log_message(self, format: str, *arguments: object) -> None:
        """Suppress request logging."""


@contextmanager
def _serve(folders: list[Path]) -> Iterator[str]:
    """Serve the given directories and yield the base URL."""
    files = partial(_Handler, folders=folders)
    try:
        server = ThreadingHTTPServer(("127.0.0.1", PORT), files)
    except OSError:  # in use by a concurrent test session
        server = ThreadingHTTPServer(("127.0.0.1", 0), files)
    with server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()
