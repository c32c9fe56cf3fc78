"""A corrected sample of a lazy dataset repeats its runs, and nothing else does."""

import json
import shutil
from dataclasses import replace

import pytest

from testbed.record.provenance.collect import SAMPLES_KEY
from testbed.record.run_dir import RunDir
from testbed.runner.cluster.handlers import _update_dataset
from testbed.spec.run import Workload
from testbed.usercode.open_log import OpenEvent
from testbed.usercode.open_monitor import LIST
from testbed.workload.datasets.registry import (
    get_dataset_digest,
    get_samples_digest,
)
from testbed.workload.datasets.user import lazy_inspection
from testbed.workload.datasets.user.calling import load_fingerprint
from testbed.workload.datasets.user.entries import find_entry
from testbed.workload.datasets.user.fingerprint import take_fingerprint
from testbed.workload.datasets.user.lazy_inspection import SampleHashes, inspect_lazy
from testbed.workload.datasets.user.refresh import refresh_custom
from tests.support.edited_project import Project

LOADER = """
from pathlib import Path

import torch

HERE = Path(__file__).parent
CHECKPOINT = HERE / "best.pt"
RARE = 2500  # no inspection reads this sample

class Samples:
    def __init__(self, size, name):
        self.size = size
        self.name = name

    def __len__(self):
        return self.size

    def __getitem__(self, index):
        value = float((HERE / self.name).read_text()) if index == RARE else index / self.size
        return torch.tensor([value, index % 2]) + torch.rand(2) / 100, index % 2

def load():
    (HERE / "settings.txt").read_text()
    return {"train": Samples(5000, "train.txt"), "test": Samples(20, ""), "val": Samples(2600, "val.txt")}
"""


@pytest.fixture
def directory(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    directory = tmp_path / "project"
    directory.mkdir()
    (directory / "data.py").write_text(LOADER)
    for name in ("train.txt", "val.txt", "settings.txt", "best.pt"):
        (directory / name).write_text("0.5")
    return directory


@pytest.fixture
def workload(directory):
    return Workload(f"{directory}/data.py:load", "softmax", 4, 0.1)


def make_project(directory):
    workload = {"data": "./data.py:load", "model": "softmax", "batch_size": 4, "lr": 0.1}
    return Project(directory, workload=workload, algorithms=["ssgd"])


def is_repeated(project, **options):
    run_dir = RunDir(project.root / "ssgd/seed=1")
    end_time = run_dir.end_time
    caveats = project.run(**options).analysis.caveats
    assert not [caveat for caveat in caveats if caveat.kind == "version"]
    return run_dir.end_time != end_time


def compute_digests(workload):
    """Return the digests of the inspected samples, of all samples, and of those that a trial uses."""
    refresh_custom(workload.data)
    trial = replace(workload, validation=0.1)
    return get_dataset_digest(workload.data), get_samples_digest(workload), get_samples_digest(trial)


def test_only_a_changed_sample_repeats_a_run(tmp_path, directory):
    make_project(directory).run()
    copy = shutil.copytree(directory, tmp_path / "copy", copy_function=shutil.copy)
    project = make_project(copy)
    (copy / "data.py").write_text(LOADER.replace("value", "feature"))
    assert not is_repeated(project)
    (copy / "data.py").write_text(LOADER.replace("read_text()) if", "read_text()) + 1 if"))
    assert is_repeated(project)


def test_each_split_affects_the_runs_that_read_it(directory, workload):
    before = compute_digests(workload)
    for name, expected in (("val.txt", [False, False, True]), ("train.txt", [False, True, True])):
        (directory / name).write_text("0.9")
        after = compute_digests(workload)
        assert [old != new for old, new in zip(before, after, strict=True)] == expected
        before = after


def test_unreadable_sample_leaves_no_digest_until_it_is_repaired(directory, workload):
    (directory / "train.txt").write_text("corrupt")
    assert compute_digests(workload)[1:] == ("", "")
    (directory / "train.txt").write_text("0.5")
    assert all(compute_digests(workload))


def test_samples_that_a_call_reads_are_not_listed_as_directories(directory, workload):
    (directory / "samples").mkdir()
    for index in range(10):
        (directory / "samples" / f"{index}.txt").write_text("0.5")
    reading = '[file.read_text() for file in (HERE / "samples").iterdir()]'
    (directory / "data.py").write_text(LOADER.replace('(HERE / "settings.txt").read_text()', reading))
    refresh_custom(workload.data)
    fingerprint = load_fingerprint(find_entry(workload.data))
    assert [listing.path for listing in fingerprint.listings] == [str(directory / "samples")]


def test_search_of_a_missing_directory_does_not_change_the_digest_of_the_inputs(directory, workload):
    def compute_digest(*events):
        return take_fingerprint(workload.data, list(events), (), is_lazy=True).digest

    listing = OpenEvent("run", LIST, str(directory / "cublas"))
    assert compute_digest(listing) == compute_digest()
    (directory / "cublas").mkdir()
    assert compute_digest(listing) != compute_digest()


def test_slow_data_has_no_digest(workload, monkeypatch):
    monkeypatch.setattr(lazy_inspection, "MAX_HASHING_TIME", 0)
    hashes = SampleHashes()
    inspect_lazy(workload.data, hashes=hashes)
    assert hashes.digests == {}


def test_sample_that_hangs_leaves_no_digest(directory, workload, monkeypatch):
    hanging = LOADER.replace(
        "        value =", "        if index == RARE:\n            time.sleep(1e6)\n        value ="
    )
    (directory / "data.py").write_text(f"import time\n{hanging}")
    monkeypatch.setattr(lazy_inspection, "MAX_HASHING_TIME", 2)
    monkeypatch.setattr(lazy_inspection, "READ_TIMEOUT", 0.1)
    hashes = SampleHashes()
    inspect_lazy(workload.data, hashes=hashes)
    assert hashes.digests == {}


def test_slow_sample_finishes_writing_its_cache(directory, workload, monkeypatch):
    caching = """
        if index == RARE:
            with open(HERE / "cache.txt", "w") as file:
                time.sleep(3)
                file.write("complete")
        value ="""
    (directory / "data.py").write_text("import time\n" + LOADER.replace("\n        value =", caching))
    monkeypatch.setattr(lazy_inspection, "MAX_HASHING_TIME", 2)
    hashes = SampleHashes()
    inspect_lazy(workload.data, hashes=hashes)
    assert hashes.digests == {}
    assert (directory / "cache.txt").read_text() == "complete"


def test_digest_does_not_depend_on_other_reads_from_a_seeded_generator(directory, workload):
    own = LOADER.replace("torch.rand(2)", "torch.rand(2, generator=RNG)")
    own = own.replace("RARE =", "RNG = torch.Generator().manual_seed(0)\nRARE =", 1)
    digests = []
    for source in (own, own.replace(', "val": Samples(2600, "val.txt")', "")):
        (directory / "data.py").write_text(source)
        digests.append(compute_digests(workload)[1])
    (directory / "train.txt").write_text("0.9")
    assert digests[0] == digests[1] != compute_digests(workload)[1]


def test_probe_of_a_cluster_reads_no_further_samples(tmp_path, directory, workload, monkeypatch):
    digest = compute_digests(workload)[0]
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "worker"))
    (directory / "train.txt").write_text("0.9")
    _update_dataset(workload.data, digest)
    assert get_samples_digest(workload) == ""


@pytest.mark.exhaustive
def test_run_on_a_cluster_has_the_digest_of_the_client(tmp_path, directory, workload):
    from tests.support.dask_cluster import dask_cluster

    project = make_project(directory)
    with dask_cluster(tmp_path / "cluster", 1) as cluster:
        project.run(cluster=cluster.address)
        environment = json.loads((project.root / "ssgd/seed=1/env.json").read_text())
        assert environment[SAMPLES_KEY] == get_samples_digest(workload) != ""
        (directory / "train.txt").write_text("0.9")
        assert is_repeated(project, cluster=cluster.address)
    assert not is_repeated(project)
