"""Tests of downloads from the machine's Debian mirror."""

import re
import subprocess

import numpy as np
import pytest

from testbed.engines.virtual.kernel import sources
from testbed.engines.virtual.kernel.recipe import IOMEM_PATCH, PATCH
from testbed.system.downloads.debian import list_configured_suites
from testbed.workload.datasets import fashion_mnist
from testbed.workload.datasets.registry import install_dataset, load_dataset

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(not list_configured_suites(), reason="no Debian mirror")]


def test_patch_applies_to_the_fixed_and_the_latest_source_packages(tmp_path, monkeypatch):
    monkeypatch.setattr(sources, "SOURCE_DIR", tmp_path / "none")
    monkeypatch.setenv("TESTBED_KERNEL_MIRROR", (tmp_path / "none").as_uri())
    patched = [
        f"*/{name}" for name in re.findall(r"^--- a/(\S+)", PATCH.read_text() + IOMEM_PATCH.read_text(), re.MULTILINE)
    ]
    failures, labels = {}, []
    for label, source in sources.iter_sources(None, print, failures.__setitem__):
        (tree := tmp_path / source.version).mkdir()
        unpack = ["tar", "-xf", source.tarball, "--strip-components=1", "--wildcards", *patched]
        subprocess.run(unpack, cwd=tree, timeout=600, check=True)
        for patch in (PATCH, IOMEM_PATCH):
            subprocess.run(["patch", "-p1", "--batch", "--fuzz=0", "-i", patch], cwd=tree, timeout=60, check=True)
        labels.append(label)
    assert labels and all(re.fullmatch(r"linux-source-6\.1 6\.1\.\d+-\S+", label) for label in labels), failures
    assert labels[0].startswith("linux-source-6.1 6.1.176-"), "the mirror has dropped the fixed release"


def test_fashion_mnist_installs_into_the_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("TESTBED_FASHION_MNIST_MIRROR", (tmp_path / "none").as_uri())
    monkeypatch.setattr(fashion_mnist, "FASHION_FILES", [tmp_path / "none"])
    install_dataset("fashion-mnist")
    data = load_dataset("fashion-mnist")
    assert np.bincount(data.train_labels).tolist() == [6000] * 10
    assert data.train_inputs.mean() / 255 == pytest.approx(0.2860, abs=1e-4)  # the published mean
