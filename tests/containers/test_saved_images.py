"""Tests of loading image archives into Docker and unpacking images from it."""

from pathlib import Path

import pytest

from testbed.engines.images.docker_export import import_image
from testbed.engines.images.errors import ImageError
from testbed.engines.images.image import prepare_image
from tests.containers.daemon import Daemon
from tests.support.image_archive import build_layer, write_archive

NAME = "test:latest"


def test_archive_and_daemon_give_same_image(daemon: Daemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if daemon.host:
        monkeypatch.setenv("DOCKER_HOST", daemon.host)
    layers = [build_layer({"old": b"", "both": b"lower"}), build_layer({"old": None, "both": b"upper"})]
    archive = write_archive(tmp_path / "image.tar", layers, ["GREETING=hello"])
    try:
        image_id = import_image(str(archive))
        assert (
            import_image(str(archive))
            == image_id
            == daemon.docker("images", "--quiet", "--no-trunc", NAME).stdout.strip()
        )
        contents = []
        for name in (NAME, str(archive)):
            monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / name.replace("/", "-")))
            image = prepare_image(name)
            contents.append((image.environment["GREETING"], [path.name for path in image.root.iterdir()]))
            assert (image.root / "both").read_text() == "upper"
        assert contents == [("hello", ["both"])] * 2
    finally:
        daemon.docker("image", "rm", NAME)
    with pytest.raises(ImageError, match=f"the Docker daemon has no image {NAME}; run `docker pull {NAME}`"):
        prepare_image(NAME)
