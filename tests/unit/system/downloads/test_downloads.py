"""Tests of downloads from a loopback server, and of Debian package extraction."""

import base64
import gzip
import hashlib
import shutil
import socket
import subprocess
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest

from testbed.system.downloads import debian, files
from testbed.system.downloads.files import DownloadError, download_file
from testbed.workload.datasets import fashion_mnist
from testbed.workload.datasets.base import DatasetError
from testbed.workload.datasets.idx import IDX_NAMES
from tests.support.timeout import TIMEOUT

SHA256_OF_ABC = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"  # FIPS 180-2, appendix B.1


@pytest.fixture
def server(tmp_path, monkeypatch):
    """The directory and URL of a web server."""
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    (root := tmp_path / "www").mkdir()
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=root)) as httpd:
        threading.Thread(target=httpd.serve_forever, args=(0.01,), daemon=True).start()
        yield root, f"http://127.0.0.1:{httpd.server_port}"
        httpd.shutdown()


def test_verified_file_is_downloaded_once(server, tmp_path):
    root, url = server
    (root / "file").write_text("abc")
    assert download_file(f"{url}/file", tmp_path / "new/file", SHA256_OF_ABC).read_text() == "abc"
    (root / "file").unlink()
    assert download_file(f"{url}/file", tmp_path / "new/file", SHA256_OF_ABC).read_text() == "abc"


@pytest.mark.parametrize(("name", "message"), [("file", f"expected {SHA256_OF_ABC}"), ("none", "File not found")])
def test_failed_download_leaves_no_file(server, tmp_path, name, message):
    root, url = server
    (root / "file").write_text("abd")
    with pytest.raises(DownloadError, match=message):
        download_file(f"{url}/{name}", tmp_path / "new/file", SHA256_OF_ABC)
    assert list((tmp_path / "new").iterdir()) == []


def test_unresponsive_server_times_out(tmp_path, monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    monkeypatch.setattr(files, "IDLE_TIMEOUT", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as listener, pytest.raises(DownloadError, match="timed out"):
        download_file(f"http://127.0.0.1:{listener.getsockname()[1]}/", tmp_path / "file", SHA256_OF_ABC)


@pytest.mark.skipif(shutil.which("dpkg-deb") is None, reason="requires dpkg-deb to build a package")
@pytest.mark.parametrize("compression", ["xz", "gzip", "none"])
def test_extracts_files_from_debian_package(tmp_path, compression):
    control = "Package: x\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: x\n"
    for name, text in (("DEBIAN/control", control), ("usr/src/wanted", "abc"), ("usr/src/other", "")):
        (tmp_path / "tree" / name).parent.mkdir(0o755, parents=True, exist_ok=True)
        (tmp_path / "tree" / name).write_text(text)
    subprocess.run(
        ["dpkg-deb", f"-Z{compression}", "--build", "tree", "x.deb"], cwd=tmp_path, timeout=TIMEOUT, check=True
    )
    (extracted,) = debian.extract_files(tmp_path / "x.deb", lambda path: path.name == "wanted", tmp_path)
    assert (extracted, extracted.read_text()) == (tmp_path / "wanted", "abc")
    (tmp_path / "x.deb").write_bytes((tmp_path / "x.deb").read_bytes()[:100])
    with pytest.raises(DownloadError, match="not a valid Debian package"):
        debian.extract_files(tmp_path / "x.deb", lambda path: True, tmp_path)


def test_fashion_mnist_is_verified_and_installed_without_a_debian_mirror(server, tmp_path, monkeypatch):
    root, url = server
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("TESTBED_FASHION_MNIST_MIRROR", url)
    monkeypatch.setattr(debian, "KEYRING", tmp_path / "none")
    monkeypatch.setattr(fashion_mnist, "FASHION_FILES", [tmp_path / "none"])
    contents = [b"\0\0\x08\x01\0\0\0\x01" + bytes([number]) for number in range(4)]
    for name, content in zip(IDX_NAMES, contents, strict=True):
        (root / f"{name}.gz").write_bytes(gzip.compress(content))
    with pytest.raises(DatasetError, match="has SHA-256"):
        fashion_mnist.FASHION_MNIST.install(1)
    assert fashion_mnist.check_fashion_mnist().endswith("get it with: testbed data get fashion-mnist")
    monkeypatch.setattr(fashion_mnist, "SHA256", [hashlib.sha256(content).hexdigest() for content in contents])
    fashion_mnist.FASHION_MNIST.install(1)
    assert fashion_mnist.check_fashion_mnist() == ""
    assert fashion_mnist.load_fashion_mnist().test_labels.tolist() == [3]


@pytest.mark.parametrize(("typed", "password"), [("p%40ss%2F1", "p@ss/1"), ("p@ss", "p@ss"), ("pa/ss#1", "pa/ss#1")])
def test_password_goes_only_into_basic_authentication_with_its_server(tmp_path, monkeypatch, typed, password):
    requests = []

    class Handler(SimpleHTTPRequestHandler):
        def do_GET(self):
            requests.append((self.path, self.headers["Authorization"]))
            if self.path == "/a@1/moved":
                self.send_response(302)
                self.send_header("Location", f"http://localhost:{self.server.server_port}/file")
                self.end_headers()
            else:
                super().do_GET()

    def resolve(host, *arguments):
        assert host in ("127.0.0.1", "localhost")
        return getaddrinfo("127.0.0.1", *arguments)

    getaddrinfo = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    monkeypatch.setenv("no_proxy", "*")
    (tmp_path / "file").write_text("abc")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(Handler, directory=tmp_path)) as httpd:
        threading.Thread(target=httpd.serve_forever, args=(0.01,), daemon=True).start()
        root = f"http://me:{typed}@127.0.0.1:{httpd.server_port}"
        try:
            assert download_file(f"{root}/a@1/moved", tmp_path / "copy", SHA256_OF_ABC).read_text() == "abc"
            with pytest.raises(DownloadError, match=r"cannot download http://127.0.0.1:\d+/none ") as error:
                download_file(f"{root}/none", tmp_path / "other", SHA256_OF_ABC)
        finally:
            httpd.shutdown()
    header = "Basic " + base64.b64encode(f"me:{password}".encode()).decode()
    assert requests == [("/a@1/moved", header), ("/file", None), ("/none", header)]
    assert typed not in str(error.value)


def test_installed_debian_package_is_verified(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(fashion_mnist, "FASHION_FILES", [tmp_path / f"{name}.gz" for name in IDX_NAMES])
    content = b"\0\0\x08\x01\0\0\0\x01\x07"
    for path in fashion_mnist.FASHION_FILES:
        path.write_bytes(gzip.compress(content))
    with pytest.raises(DatasetError, match=r"checksum mismatch.*apt-get install --reinstall"):
        fashion_mnist.load_fashion_mnist()
    monkeypatch.setattr(fashion_mnist, "SHA256", 4 * [hashlib.sha256(content).hexdigest()])
    assert fashion_mnist.load_fashion_mnist().test_labels.tolist() == [7]
