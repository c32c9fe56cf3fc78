"""Images go from a file to the daemon, and from the daemon into a folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from testbed.images.docker_export import handed_in
from testbed.images.errors import ImageFault
from testbed.images.image import unpacked
from tests.containers.daemon import Daemon
from tests.support.image_archive import layer, write_archive

NAME = "test:latest"


def test_an_image_is_the_same_from_a_file_and_from_the_daemon(
    daemon: Daemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if daemon.host:
        monkeypatch.setenv("DOCKER_HOST", daemon.host)
    layers = [layer({"old": b"", "both": b"lower"}), layer({"old": None, "both": b"upper"})]
    saved = write_archive(tmp_path / "image.tar", layers, ["GREETING=hello"])
    try:
        identity = handed_in(str(saved))
        assert (
            handed_in(str(saved)) == identity == daemon.docker("images", "--quiet", "--no-trunc", NAME).stdout.strip()
        )
        found = []
        for name in (NAME, str(saved)):
            monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / name.replace("/", "-")))
            image = unpacked(name)
            found.append((image.environment["GREETING"], [path.name for path in image.root.iterdir()]))
            assert (image.root / "both").read_text() == "upper"
        assert found == [("hello", ["both"])] * 2
    finally:
        daemon.docker("image", "rm", NAME)
    with pytest.raises(ImageFault, match=f"the Docker daemon has no image {NAME}; get it with `docker pull {NAME}`"):
        unpacked(NAME)
