"""A workload's code owns its files, unless its mere import would change one during a check."""

import logging
import os
import subprocess
import sys
from pathlib import Path

import matplotlib
import numpy as np
import pytest

from testbed.usercode.confinement import execution
from testbed.usercode.confinement.execution import ConfinementUnavailableError, find_refusal
from testbed.usercode.workload_calls import needs_confinement
from testbed.workload.datasets.registry import get_dataset_info
from tests.support.cli import run_cli, run_without_report
from tests.support.orphans import ROOT
from tests.support.timeout import TIMEOUT

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: ./parts.py:load, model: softmax, batch_size: 4, lr: 0.1}
compute: {step: 10 ms}
algorithms: [fedavg]
horizon: {time: 0.5 s, evaluate_every: 0.25 s, target: 80%}
engine: sim
"""
PARTS = """
import os, shutil
from pathlib import Path
import numpy as np

{on_import}

def load():
    shutil.rmtree("shards")
    os.mkdir("shards")
    Path("shards/new").touch()
    Path("version.txt").write_text("new")
    x = np.random.default_rng(0).normal(size=(80, 4))
    y = np.arange(80) % 2
    return dict(train_inputs=x, train_labels=y, test_inputs=-x, test_labels=y)

def build():
    import torch

    Path("pretrained.txt").write_text("new")
    model = torch.nn.Linear(4, 2)
    model.register_forward_hook(lambda *_: Path("forward.txt").touch())
    return model
"""
ALGORITHM = """
from testbed.api import Algorithm

class Idea(Algorithm):
    async def worker(self, node):
        node.snapshot(await node.train(node.initial_model(), steps=1), 1)
"""
TOPOLOGY = """
from mininet.topo import Topo

class Pair(Topo):
    def build(self):
        self.addLink(self.addHost("server"), self.addHost("h2"), bw=10, delay="5ms")
"""
OVERWRITE = 'Path("weights.txt").write_text("untrained")'


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    if reason := find_refusal():
        pytest.skip(reason)
    monkeypatch.chdir(tmp_path)
    Path("shards").mkdir()
    for name in ("shards/old", "version.txt", "weights.txt", "pretrained.txt"):
        Path(name).write_text("old")
    Path("study.yaml").write_text(EXPERIMENT)
    Path("idea.py").write_text(ALGORITHM)
    Path("topo.py").write_text(TOPOLOGY)


def check(on_import, *settings, **environment):
    Path("parts.py").write_text(PARTS.format(on_import=on_import))
    result = run_cli(Path.cwd(), "check", "study.yaml", *(f"--set={item}" for item in settings), **environment)
    assert result.returncode == 0, result.stderr
    return result.stderr


def read_loader_files():
    return os.listdir("shards"), Path("version.txt").read_text()


@pytest.mark.parametrize("algorithm", ["fedavg", "./idea.py"])
@pytest.mark.slow
def test_a_loader_keeps_all_its_changes(algorithm):
    assert "unconfined" not in check('Path("download.txt").touch()', f"algorithms=[{algorithm}]")
    assert read_loader_files() == (["new"], "new")
    assert Path("download.txt").exists()


@pytest.mark.exhaustive
@pytest.mark.parametrize(("on_import", "is_kept"), [("", True), ("import torch", True), (OVERWRITE, False)])
def test_a_factory_and_its_trial_step(on_import, is_kept):
    check(on_import, "workload.model=./parts.py:build")
    assert (Path("pretrained.txt").read_text() == "new") == is_kept
    assert Path("forward.txt").exists() == is_kept


@pytest.mark.slow
def test_a_loaders_settings_do_not_change_the_commands_output():
    settings = """
import logging.config, sys, matplotlib.style
logging.config.dictConfig({"version": 1})
logging.basicConfig(level=logging.DEBUG, force=True)
matplotlib.style.use("dark_background")
sys.stdout = None
"""
    Path("parts.py").write_text(PARTS.format(on_import=settings))
    logger = logging.getLogger("testbed.example")

    def describe():
        return (
            logger.disabled,
            logging.root.level,
            [*logging.root.handlers],
            sys.stdout,
            matplotlib.rcParams["text.color"],
        )

    before = describe()
    assert get_dataset_info(f"{Path.cwd()}/parts.py:load").num_samples == 80
    assert describe() == before


@pytest.mark.slow
def test_an_import_that_overwrites_is_confined_until_the_run():
    check(OVERWRITE)
    assert read_loader_files() == (["old"], "old")
    assert Path("weights.txt").read_text() == "old"
    assert run_without_report(Path.cwd(), "study.yaml", "--jobs=1").returncode == 0
    assert read_loader_files() == (["new"], "new")


@pytest.mark.slow
def test_a_mapped_array_is_neither_copied_nor_changed():
    np.ones(1000, np.uint8).tofile("x.bin")
    # An overlay's copy of a file has another time of its last status change.
    mapping = f'array = np.memmap("x.bin")\nif os.stat("x.bin").st_ctime_ns != {os.stat("x.bin").st_ctime_ns}: '
    check(mapping + OVERWRITE)
    assert read_loader_files() == (["new"], "new")
    check('array = np.memmap("x.bin")\narray[0] = 2')
    assert np.fromfile("x.bin", np.uint8).sum() == 1000


@pytest.mark.parametrize(
    ("on_import", "settings", "names"),
    [
        ("", [], []),
        (OVERWRITE, [], ["parts.py"]),
        ("", ["algorithms=[./idea.py]", "network=./topo.py"], ["idea.py and topo.py"]),
    ],
)
@pytest.mark.slow
def test_check_names_what_ran_unconfined(on_import, settings, names):
    lines = check(on_import, *settings, TESTBED_CONFINE="0").splitlines()
    assert [line.partition(" ran ")[0] for line in lines if "unconfined" in line] == names


def test_trial_import_is_skipped_if_its_process_does_not_start(monkeypatch):
    supervise = execution.supervise

    def fail_for_imports(job):
        if "parts.py" in repr(job.task):
            raise ConfinementUnavailableError("the confined process did not start")
        return supervise(job)

    monkeypatch.setattr(execution, "supervise", fail_for_imports)
    monkeypatch.setattr(execution.PROCESS, "refusal", "")
    Path("parts.py").write_text(PARTS.format(on_import=OVERWRITE))
    assert not needs_confinement([f"{Path.cwd()}/parts.py:load"])
    assert Path("weights.txt").read_text() == "old"


@pytest.mark.exhaustive
@pytest.mark.skipif(os.uname().machine != "x86_64", reason="uses a system call's number")
def test_an_algorithm_warns_if_its_opens_are_not_reported():
    arguments = ["run", "study.yaml", "--jobs=1", "--set=workload.data=digits", "--set=algorithms=[./idea.py]"]
    warning = "does not report which files"
    assert warning not in run_without_report(Path.cwd(), *arguments[1:]).stderr
    without_seccomp = [sys.executable, ROOT / "tests/support/block_syscall.py", "317", sys.executable]
    command = [*without_seccomp, "-m", "testbed", *arguments, "--name=other"]
    result = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True)
    assert result.stderr.count(warning) == 1
