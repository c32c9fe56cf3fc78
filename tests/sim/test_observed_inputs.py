"""The variables that code read, and the names in the directories that it listed, decide whether a run is repeated."""

import shutil

import pytest

from tests.support.edited_project import Project
from tests.support.observed_inputs import check_inputs, is_outdated, write_project

MODEL = """
import os

import torch

WIDTH = int(os.environ["WID" + "TH"])

def build():
    return torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(64, WIDTH), torch.nn.Linear(WIDTH, 10))
"""


def test_variables_and_listings(tmp_path, monkeypatch):
    check_inputs(write_project(tmp_path, "sim"), monkeypatch)


def test_copy_of_a_project_is_compared_with_its_own_directories(tmp_path):
    (tmp_path / "original").mkdir()
    write_project(tmp_path / "original", "sim").run()
    copy = Project.__new__(Project)
    copy.directory = shutil.copytree(tmp_path / "original", tmp_path / "copy", copy_function=shutil.copy)
    copy.file = copy.directory / "x.yaml"
    (tmp_path / "original/shards/b.bin").touch()
    assert not is_outdated(copy)
    (tmp_path / "copy/shards/b.bin").touch()
    assert is_outdated(copy)


@pytest.mark.slow
def test_variable_that_a_model_reads_on_import_changes_its_size(tmp_path, monkeypatch):
    from testbed.workload.layout import get_model_bytes

    (tmp_path / "net.py").write_text(MODEL)
    project = Project(tmp_path, algorithms=["ssgd"])
    project.edit(workload=project.content["workload"] | {"model": "./net.py:build"})
    for width in (3, 5):
        monkeypatch.setenv("WIDTH", str(width))
        project.run()
        assert get_model_bytes(f"{tmp_path}/net.py:build", "digits") == 4 * (65 * width + 10 * width + 10)
    assert len(list(project.root.glob("ssgd/superseded/*"))) == 1
