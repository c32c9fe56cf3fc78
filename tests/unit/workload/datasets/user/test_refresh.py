"""A command trains on what the loader returns now, and calls it once."""

import os
import shutil
import subprocess
import sys

import pytest

import testbed as tb
from testbed.paths import get_cache_dir
from testbed.runner.loading import read_experiment
from testbed.usercode.errors import UserCodeError
from testbed.workload.datasets.registry import get_dataset_digest, load_dataset
from testbed.workload.datasets.user import entries
from testbed.workload.datasets.user.refresh import fetch_custom, refresh_custom
from tests.support.cli import run_cli
from tests.support.edited_project import MINE, Project
from tests.support.timeout import TIMEOUT

LOADER = """
import os
from pathlib import Path

import numpy as np

HERE = Path(__file__).parent

def load():
    with open(HERE / "calls.txt", "a") as calls:
        calls.write("x")
    x, y = np.full((64, 2), float({value}), np.float32), np.arange(64) % 2
    return dict(train_inputs=x, train_labels=y, test_inputs=x + 1, test_labels=y)
"""
FROM_VARIABLE = 'os.environ.get("VAL" + "UE", 0)'
UNOBSERVABLE = 'os.stat(HERE / "store").st_size'
"""Stands for a database."""


@pytest.fixture(autouse=True)
def empty_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def write_loader(directory, value):
    (directory / "data.py").write_text(LOADER.format(value=value))
    return f"{directory}/data.py:load"


def read_value(name):
    refresh_custom(name)
    return load_dataset(name).train_inputs[0, 0]


def count_calls(directory):
    return len((directory / "calls.txt").read_text())


def make_project(directory, **sections):
    workload = {"data": "./data.py:load", "model": "softmax", "batch_size": 4, "lr": 0.1}
    return Project(directory, workload=workload, **sections)


def test_each_call_sees_the_current_variable(tmp_path, monkeypatch):
    name = write_loader(tmp_path, FROM_VARIABLE)
    for value in (1, 2, 1):
        monkeypatch.setenv("VALUE", str(value))
        assert read_value(name) == value
    assert count_calls(tmp_path) == 3


def test_change_that_cannot_be_observed_takes_effect(tmp_path):
    name = write_loader(tmp_path, UNOBSERVABLE)
    for size in (1, 2, 1):
        (tmp_path / "store").write_bytes(bytes(size))
        assert read_value(name) == size


@pytest.mark.parametrize("draw", ["np.random.default_rng().random()", "os.getpid() + np.random.default_rng().random()"])
def test_random_arrays_keep_their_first_draw_until_an_input_changes(tmp_path, monkeypatch, draw):
    (tmp_path / "table.txt").write_text("0")
    name = write_loader(tmp_path, f'{draw} + float({FROM_VARIABLE}) + np.loadtxt(HERE / "table.txt")')
    first = read_value(name)
    (tmp_path / "data.py").write_text((tmp_path / "data.py").read_text() + "# a comment")
    assert read_value(name) == first
    monkeypatch.setenv("VALUE", "10")
    assert read_value(name) != first
    monkeypatch.delenv("VALUE")
    assert read_value(name) == first
    (tmp_path / "table.txt").write_text("5")
    assert read_value(name) != first


def test_random_arrays_follow_a_file_that_native_code_reads(tmp_path):
    native = '__import__("pyarrow").OSFile(str(HERE / "tab") + "le").read()'
    name = write_loader(tmp_path, f"np.random.default_rng().random() + int({native})")
    for value in (1, 2):
        (tmp_path / "table").write_text(str(value))
        assert int(read_value(name)) == value


def test_cache_keeps_few_versions_and_all_that_are_in_use(tmp_path, monkeypatch):
    name = write_loader(tmp_path, FROM_VARIABLE)
    assert read_value(name) == 0
    program = f"""
import os
from testbed.workload.datasets.user.refresh import refresh_custom
for value in range(1, 8):
    os.environ["VALUE"] = str(value)
    refresh_custom({name!r})
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=TIMEOUT)
    assert load_dataset(name).train_inputs[0, 0] == 0  # the other command did not replace it
    assert len(list(get_cache_dir().rglob("train_inputs.npy"))) == entries.MAX_ENTRIES + 1


def test_entry_that_has_long_been_unused_is_deleted(tmp_path):
    name = write_loader(tmp_path, 1)
    refresh_custom(name)
    abandoned = shutil.copytree(
        get_cache_dir() / "data" / entries.name_dataset(name), get_cache_dir() / "data/custom/a"
    )
    for file in abandoned.glob("*/facts.json"):
        os.utime(file, (1, 1))
    refresh_custom(name)
    assert not list(abandoned.glob("*/"))
    assert get_dataset_digest(name)


def test_only_fetched_data_stands_in_for_a_call_that_fails(tmp_path, caplog):
    name = write_loader(tmp_path, UNOBSERVABLE)
    store = tmp_path / "store"
    store.write_bytes(bytes(3))
    refresh_custom(name)
    store.rename(tmp_path / "offline")
    with pytest.raises(UserCodeError, match="FileNotFoundError"):
        refresh_custom(name)

    (tmp_path / "offline").rename(store)
    fetch_custom(name)
    refresh_custom(name)
    store.unlink()
    assert read_value(name) == 3
    assert "testbed data get" in caplog.text
    write_loader(tmp_path, f"1 + {UNOBSERVABLE}")
    with pytest.raises(UserCodeError):
        refresh_custom(name)


def test_matrix_with_a_custom_algorithm_calls_the_loader_once(tmp_path):
    write_loader(tmp_path, 1)
    project = make_project(tmp_path, algorithms=[MINE], matrix={"network.links.rtt": ["20 ms", "60 ms"]})
    read_experiment(project.file)
    assert count_calls(tmp_path) == 1


@pytest.mark.slow
def test_python_calls_the_loader_once_per_run_and_never_to_load(tmp_path, monkeypatch):
    write_loader(tmp_path, FROM_VARIABLE)
    project = make_project(tmp_path, algorithms=["ssgd"])
    for value in (1, 2):
        monkeypatch.setenv("VALUE", str(value))
        tb.run(project.file, results=tmp_path / "results", progress=False)
        str(tb.load(project.root))
        assert count_calls(tmp_path) == value
    assert len(list(project.root.glob("ssgd/superseded/*"))) == 1


@pytest.mark.slow
def test_report_calls_no_loader(tmp_path):
    def run(*arguments):
        result = run_cli(tmp_path, *arguments)
        assert result.returncode == 0, result.stderr
        return " ".join(result.stdout.split())

    write_loader(tmp_path, 1)
    make_project(tmp_path, algorithms=["ssgd"])
    run("check", "x.yaml")
    run("run", "x.yaml")
    assert "has changed" not in run("report", "x.yaml")
    write_loader(tmp_path, 2)
    assert "data.py has changed since the data was loaded" in run("report", "x.yaml")
    shutil.rmtree(get_cache_dir() / "data")
    assert "SSGD" in run("report", "x.yaml")
    assert count_calls(tmp_path) == 2


def test_other_shape_of_the_same_values_repeats_a_run(tmp_path):
    write_loader(tmp_path, 1)
    project = make_project(tmp_path, algorithms=["ssgd"])
    source = (tmp_path / "data.py").read_text()
    for shape in ("(64, 1, 4, 4)", "(64, 1, 2, 8)"):
        (tmp_path / "data.py").write_text(source.replace("(64, 2)", shape))
        project.run()
    assert len(list(project.root.glob("ssgd/superseded/*"))) == 1
