"""Tests of the layouts that the OCI image specification allows."""

import gzip
import hashlib
import json
from compression import zstd

import pytest

from testbed.engines.images.errors import ImageError
from testbed.engines.images.image import prepare_image
from tests.support.image_archive import build_layer

TYPE = "application/vnd.oci.image."


class Layout:
    """An OCI layout whose images each have one empty file. Its methods return descriptors."""

    def __init__(self, root):
        self.root = root
        (root / "blobs/sha256").mkdir(parents=True)

    def add_blob(self, content, media_type):
        data = content if isinstance(content, bytes) else json.dumps(content).encode()
        digest = hashlib.sha256(data).hexdigest()
        (self.root / "blobs/sha256" / digest).write_bytes(data)
        return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": len(data)}

    def add_image(self, file, compress=gzip.compress, algorithm="sha256", **platform):
        layer = build_layer({file: b""})
        platform = {"os": "linux", "architecture": "amd64"} | platform
        rootfs = {"diff_ids": [f"{algorithm}:{hashlib.new(algorithm, layer).hexdigest()}"]}
        config = self.add_blob(platform | {"rootfs": rootfs}, TYPE + "config.v1+json")
        manifest = {"config": config, "layers": [self.add_blob(compress(layer), TYPE + "layer.v1.tar")]}
        return self.add_blob(manifest, TYPE + "manifest.v1+json") | {"platform": platform}

    def load(self, entries, nested=False):
        if nested:
            entries = [self.add_blob({"manifests": entries}, TYPE + "index.v1+json")]
        (self.root / "index.json").write_text(json.dumps({"manifests": entries}))
        return [path.name for path in prepare_image(str(self.root)).root.iterdir()]


@pytest.fixture
def layout(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return Layout(tmp_path / "image")


@pytest.mark.parametrize("nested", [False, True])
def test_first_matching_entry_is_used(layout, nested):
    signature = {"config": layout.add_blob({}, "application/vnd.oci.empty.v1+json"), "layers": []}
    entries = [
        layout.add_blob(b"<notes/>", "application/xml"),
        layout.add_blob(signature, TYPE + "manifest.v1+json"),
        layout.add_image("arm", architecture="arm64"),
        layout.add_image("v4", variant="v4"),
        layout.add_image("first"),
        layout.add_image("first", compress=bytes),
        layout.add_image("v3", variant="v3"),
    ]
    assert layout.load(entries, nested) == ["first"]


def test_layout_with_two_images_or_none_is_refused(layout):
    with pytest.raises(ImageError, match="contains 2 images for linux/amd64; save only one"):
        layout.load([layout.add_image("a"), layout.add_image("b")])
    with pytest.raises(ImageError, match="contains 0 images"):
        layout.load([layout.add_image("a", architecture="arm64")], nested=True)


def test_layer_may_have_a_sha512_digest(layout):
    assert layout.load([layout.add_image("a", algorithm="sha512")]) == ["a"]


@pytest.mark.parametrize("prefix", [b"", b"\x50\x2a\x4d\x18\x04\0\0\0meta", b"\x5f\x2a\x4d\x18\0\0\0\0"])
def test_zstd_layer_may_start_with_a_skippable_frame(layout, prefix, monkeypatch):
    monkeypatch.setenv("PATH", "")  # no zstd program is needed

    def compress(layer):
        return prefix + zstd.compress(layer)

    assert layout.load([layout.add_image("a", compress)]) == ["a"]
