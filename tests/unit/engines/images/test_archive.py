"""Tests of repacked and truncated archives, and of image IDs in Docker's containerd store."""

import json
import tarfile
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from testbed.engines.images.docker_export import import_image
from testbed.engines.images.errors import ImageError
from testbed.engines.images.image import prepare_image
from tests.support.image_archive import build_layer, write_archive, write_oci

LAYERS = [build_layer({"greeting": b"hello"})]


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def write_dotted_archive(root: Path) -> Path:
    """Pack an OCI layout as `tar -C layout -cf image.tar .` does."""
    with tarfile.open(root / "image.tar", "w") as archive:
        archive.add(write_oci(root / "layout", LAYERS), ".")
    return root / "image.tar"


def test_member_names_may_start_with_a_dot(tmp_path: Path) -> None:
    assert (prepare_image(str(write_dotted_archive(tmp_path))).root / "greeting").read_text() == "hello"


@pytest.mark.parametrize("oci", [False, True])
def test_rejects_truncated_archive(oci: bool, tmp_path: Path) -> None:
    file = write_dotted_archive(tmp_path) if oci else write_archive(tmp_path / "image.tar", LAYERS)
    content = file.read_bytes().rstrip(b"\0")
    for size in range(0, len(content), 64):
        file.write_bytes(content[:size])
        with pytest.raises(ImageError, match=r"image\.tar:? .*docker save"):
            prepare_image(str(file))


class ContainerdStore(BaseHTTPRequestHandler):
    """A mock Engine API that resolves images by tag or manifest digest, but not by configuration digest."""

    def do_GET(self) -> None:
        known = self.server.loads and (self.server.digest in self.path or "test:latest" in self.path)
        if self.path.endswith("/version"):
            self.reply(200, {"ApiVersion": "1.47"})
        else:
            self.reply(*((200, {"Id": self.server.digest}) if known else (404, {"message": "No such image"})))

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.loads += 1
        self.reply(200, {"stream": "Loaded image: test:latest\n"})

    def reply(self, status: int, content: dict[str, str]) -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[HTTPServer]:
    with HTTPServer(("127.0.0.1", 0), ContainerdStore) as server:
        server.loads, server.digest = 0, "sha256:" + "a" * 64
        monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def test_import_returns_daemon_image_id(store: HTTPServer, tmp_path: Path) -> None:
    assert import_image(str(write_archive(tmp_path / "image.tar", LAYERS))) == store.digest


def test_oci_archive_is_loaded_once(store: HTTPServer, tmp_path: Path) -> None:
    file = str(write_dotted_archive(tmp_path))
    store.digest = json.loads((tmp_path / "layout/index.json").read_text())["manifests"][0]["digest"]
    assert (import_image(file), import_image(file), store.loads) == (store.digest, store.digest, 1)
