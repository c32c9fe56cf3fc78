"""Tests of the files that `make dist` writes, and of the Linux wheel on a bare Debian 13."""

import hashlib
import io
import json
import os
import shutil
import struct
import subprocess
import sys
import tarfile
import zipfile
from email import message_from_bytes
from pathlib import Path

import numpy as np
import pytest
from packaging.requirements import Requirement

from testbed.engines.virtual.kernel.recipe import FRAGMENT, IOMEM_PATCH, PATCH
from testbed.record import load
from tests.containers.wheels import forward_pip_settings
from tests.distributions.chroot import Chroot
from tests.support.cli import run_without_report
from tests.support.interpreter import IS_SELF_CONTAINED

pytestmark = pytest.mark.timeout(1800)

ROOT = Path(__file__).parents[2]
KERNEL = "testbed/engines/virtual/kernel/binary/linux"
EXPERIMENT = """
network: four-regions
workers: {container: installed}
workload: {data: digits, model: mlp, batch_size: 32, lr: 0.1, payload: 200 kB}
compute: {step: 250 ms, slowdown: [1, 2, 1, 1.5, 1, 2, 1, 1.5]}
algorithms: [fedavg, ssgd]
horizon: {time: 30 s, evaluate_every: 2 s, target: 60%}
"""


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    directory = tmp_path_factory.mktemp("dist")
    subprocess.run([sys.executable, "-m", "testbed.setup.dist", directory], cwd=ROOT, timeout=1500, check=True)
    yield directory
    shutil.rmtree(directory)


@pytest.fixture(scope="module")
def wheel(dist):
    (path,) = dist.glob("*-py3-none-manylinux*_x86_64.whl")
    with zipfile.ZipFile(path) as archive:
        yield archive


def read_wheel_metadata(wheel):
    return message_from_bytes(wheel.read(next(name for name in wheel.namelist() if name.endswith("/METADATA"))))


def test_only_the_linux_wheel_contains_a_kernel(dist, wheel):
    (pure,), (sdist,) = dist.glob("*-py3-none-any.whl"), dist.glob("*.tar.gz")
    added = set(wheel.namelist()) - set(zipfile.ZipFile(pure).namelist())
    assert {Path(name).name for name in added} == {
        "linux",
        "build.json",
        "NOTICE",
        "glibc-COPYING.LIB",
        "glibc-LICENSES",
    }
    with tarfile.open(sdist) as archive:
        assert not [name for name in archive.getnames() if "kernel/binary" in name]
    assert "LGPL-2.1-or-later" in read_wheel_metadata(wheel)["License-Expression"]


def test_kernel_is_a_static_executable(wheel):
    elf = wheel.read(KERNEL)
    (offset,), (size, count) = struct.unpack_from("<Q", elf, 32), struct.unpack_from("<HH", elf, 54)
    segments = {struct.unpack_from("<I", elf, offset + size * index)[0] for index in range(count)}
    load_segment, dynamic, interpreter = 1, 2, 3  # see elf(5)
    assert load_segment in segments and not {dynamic, interpreter} & segments
    assert wheel.getinfo(KERNEL).external_attr >> 16 & 0o111 == 0o111


def test_corresponding_source_matches_the_kernel(dist, wheel):
    build = json.loads(wheel.read(KERNEL.replace("/linux", "/build.json")))
    assert build["sha256"] == hashlib.sha256(wheel.read(KERNEL)).hexdigest()
    with tarfile.open(next(dist.glob("*-kernel-source.tar"))) as archive:
        files = {Path(member.name).name: archive.extractfile(member).read() for member in archive if member.isfile()}
    assert build["tarball_sha256"] in {hashlib.sha256(content).hexdigest() for content in files.values()}
    assert {f"glibc_{build['libc']}.dsc", f"glibc_{build['libc']}.debian.tar.xz"} <= files.keys()
    sdist_name = next(dist.glob("*.tar.gz")).name
    with tarfile.open(fileobj=io.BytesIO(files[sdist_name])) as sdist:
        for path in (PATCH, IOMEM_PATCH, FRAGMENT):
            name = f"{sdist_name.removesuffix('.tar.gz')}/{path.relative_to(ROOT)}"
            assert sdist.extractfile(name).read() == path.read_bytes()


@pytest.fixture
def debian_13(tmp_path):
    if os.getuid() != 0 or shutil.which("mmdebstrap") is None:
        if os.environ.get("CI"):
            pytest.fail("CI must run as root, with mmdebstrap installed")
        pytest.skip("requires root and mmdebstrap")
    if not IS_SELF_CONTAINED:
        pytest.skip("requires a Python from uv, conda or pyenv")
    system = Chroot(tmp_path / "root")
    system.bootstrap("trixie")
    yield system
    shutil.rmtree(system.root)


def test_wheel_reproduces_host_times_on_debian_13(debian_13, wheel, tmp_path):
    # PyTorch is left out: this model does not use it, and its default build is a download of 3 GB.
    requirements = map(Requirement, read_wheel_metadata(wheel).get_all("Requires-Dist"))
    dependencies = [str(item) for item in requirements if item.marker is None and item.name != "torch"]
    for file in (wheel.filename, ROOT / "testbed" / "setup" / "constraints.txt"):
        shutil.copy(file, debian_13.home)
    debian_13.run("python3", "-m", "venv", "env")
    with forward_pip_settings() as settings:
        options = ("-q", "--no-compile", "-c", "constraints.txt")  # most modules are never imported
        debian_13.run("env/bin/pip", "install", *options, *dependencies, **settings)
    debian_13.run("env/bin/pip", "install", "-q", "--no-deps", Path(wheel.filename).name)
    assert (debian_13.root / "etc/debian_version").read_text().startswith("13.")
    debian_13.remove_programs()
    for directory in (debian_13.home, tmp_path):
        (directory / "x.yaml").write_text(EXPERIMENT)
    debian_13.run("env/bin/testbed", "run", "x.yaml", "--engine", "virtual")
    on_host = run_without_report(tmp_path, "x.yaml", "--engine", "virtual")
    assert on_host.returncode == 0, on_host.stderr

    results = debian_13.home / "results" / "x"
    (env_file,) = results.glob("fedavg/*/env.json")
    assert json.loads(env_file.read_text())["kernel"]["path"].endswith(f"site-packages/{KERNEL}")
    assert env_file.stat().st_uid == 1000
    actual, expected = load(results), load(tmp_path / "results" / "x")
    order = ["algorithm", "source", "target", "sent"]
    messages, host_messages = (records.messages.sort_values(order, ignore_index=True) for records in (actual, expected))
    assert len(messages) > 200
    assert messages[[*order[:3], "bytes"]].equals(host_messages[[*order[:3], "bytes"]])
    print(f"largest difference: {(messages['arrived'] - host_messages['arrived']).abs().max() * 1e6:.1f} us")
    np.testing.assert_allclose(messages["arrived"], host_messages["arrived"], rtol=1e-3)
    np.testing.assert_allclose(actual.metrics["loss"], expected.metrics["loss"], rtol=1e-3)
