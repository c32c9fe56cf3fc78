"""Tests that code sees the same files on a worker as on the client."""

import random
import shutil
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from testbed.errors import UserError
from testbed.runner.cluster.code_bundle import pack, unpack
from testbed.runner.cluster.fingerprint import Scope
from testbed.runner.cluster.handlers import handle_probe
from testbed.spec.run import AlgorithmConfig, RunSpec
from testbed.spec.serialisation import serialise
from testbed.usercode.loader import import_file, observe
from testbed.workload.datasets.registry import get_dataset_digest
from testbed.workload.datasets.user.refresh import refresh_custom
from tests.support.result_factory import make_run_spec

LOADER = """
from pathlib import Path
import numpy as np

def load():
    return dict(np.load(Path(__file__).resolve().parent / "%s" / ("arrays" + ".npz")))
"""


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    directory = tmp_path / "home" / "study" / "src"
    directory.mkdir(parents=True)
    return directory


def make_run(algorithm: Path | None = None, loader: Path | None = None) -> RunSpec:
    run = replace(make_run_spec("ssgd", 1), engine="sim")
    if algorithm:
        run = replace(run, algorithm=AlgorithmConfig("idea", "idea", {}, str(algorithm)))
    if loader:
        run = replace(run, workload=replace(run.workload, data=f"{loader}:load", model="softmax"))
    return run


def read_directory(directory: Path) -> dict[str, str]:
    return {path.name: path.read_text() for path in directory.iterdir()}


def test_mirror_follows_edits_and_deletions(project: Path) -> None:
    (project / "idea.py").write_text("import helper\nFILES = ['a.txt', 'b.txt', '.hidden']\n")
    run = make_run(project / "idea.py")
    rng = random.Random(0)
    for step in range(60):
        file = project / rng.choice(["a.txt", "b.txt", ".hidden", "unnamed.txt", "helper.py"])
        if rng.random() < 0.4:
            file.unlink(missing_ok=True)
        else:
            file.write_text(rng.choice(["", f"x = {step}"]))
        expected = read_directory(project)
        remote = Path(unpack(run, pack(run)).algorithm.file).parent
        assert read_directory(remote) == read_directory(project) == expected
        (remote / "checkpoint.txt").write_text("written by a run")


def test_workers_own_checkout_is_neither_used_nor_changed(project: Path) -> None:
    (project / "idea.py").write_text("FILE = 'override.txt'\n")
    run = make_run(project / "idea.py")
    bundles = pack(run)
    checkout = {"idea.py": "outdated = True\n", "override.txt": "30"}
    for name, text in checkout.items():
        (project / name).write_text(text)
    remote = Path(unpack(run, bundles).algorithm.file).parent
    assert read_directory(remote) == {"idea.py": "FILE = 'override.txt'\n"}
    assert read_directory(project) == checkout


def test_worker_without_an_unsent_input_is_refused(project: Path) -> None:
    (project / "idea.py").write_text("import pathlib\npathlib.Path(__file__).with_name('.steps').read_text()\n")
    (project / ".steps").write_text("30")
    with observe():
        import_file(project / "idea.py")
    run = make_run(project / "idea.py")
    bundles = pack(run)
    shutil.rmtree(project)
    with pytest.raises(UserError, match=r"src/\.steps, which is not uploaded"):
        unpack(run, bundles)


def test_algorithms_share_a_dataset(project: Path) -> None:
    for name in ("first.py", "second.py", "loader.py"):
        (project / name).write_text("x = 1\n")
    runs = [make_run(project / name, project / "loader.py") for name in ("first.py", "second.py")]
    assert len({unpack(run, pack(run)).workload.data for run in runs}) == 1


@pytest.mark.parametrize("directory", [".", "data", "../../data"])
@pytest.mark.exhaustive
def test_loader_finds_large_data_from_its_own_path(project: Path, directory: str) -> None:
    (project / "loader.py").write_text(LOADER % directory)
    file = project / directory / "arrays.npz"
    file.parent.mkdir(exist_ok=True)
    run = make_run(loader=project / "loader.py")

    def build_request(seed: int) -> dict[str, Any]:
        inputs = np.random.default_rng(seed).normal(size=(2000, 64))
        labels = (inputs[:, 0] > 0).astype(int)
        np.savez(file, train_inputs=inputs, train_labels=labels, test_inputs=inputs + 1, test_labels=labels)
        refresh_custom(run.workload.data)
        (bundle,) = pack(run)
        assert list(bundle.files) == ["loader.py"]
        example = serialise(run), [asdict(bundle)], get_dataset_digest(run.workload.data)
        return {"scope": serialise(Scope((), False, False, ())), "runs": [example]}

    for seed in (1, 2):
        assert handle_probe(build_request(seed), print)["error"] == ""
    request = build_request(3)
    file.unlink()
    error = handle_probe(request, print)["error"]
    assert f"'{file}'" in error
