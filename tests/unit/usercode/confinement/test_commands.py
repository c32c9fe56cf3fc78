"""Commands that only read or check leave the user's files as they are."""

import shlex
import sqlite3
import sys
from contextlib import closing

import pytest

from testbed.spec.importers.mininet.topo import load_topo

pytestmark = pytest.mark.exhaustive

FILES = {
    "careless.py": """
        import ctypes, shutil, sqlite3
        from pathlib import Path

        HERE = Path(__file__).parent

        def change():
            (HERE / "weights.txt").write_text("synthetic")
            assert (HERE / "weights.txt").read_text() == "synthetic"
            shutil.rmtree(HERE / "logs")
            (HERE / "logs").mkdir()
            assert ctypes.CDLL(None).truncate(bytes(Path.home() / "notes.txt"), 0) == 0
            with sqlite3.connect(HERE / "runs.db") as database:
                database.execute("insert into runs values (1)")

        def litter():
            change()
            (HERE / "new.txt").touch()
    """,
    "idea.py": """
        import subprocess
        from dataclasses import dataclass
        from careless import litter
        from testbed.api import Algorithm

        litter()
        subprocess.Popen(["sleep", "300"], start_new_session=True)

        @dataclass(frozen=True)
        class Hyper:
            steps: int = 1

            def __post_init__(self):
                litter()

        class Idea(Algorithm[Hyper]):
            Hyper = Hyper

            async def worker(self, node):
                litter()
                node.snapshot(await node.train(node.initial_model(), steps=1), 1)
    """,
    "parts.py": """
        import numpy as np
        from careless import change, litter

        change()

        def load():
            inputs = np.random.default_rng(0).normal(size=(80, 4)).astype("float32")
            labels = np.arange(80) % 2
            return {"train_inputs": inputs, "train_labels": labels, "test_inputs": -inputs, "test_labels": labels}

        def build():
            import torch

            model = torch.nn.Linear(4, 2)
            model.register_forward_hook(lambda *_: litter())
            return model
    """,
    "topo.py": """
        import multiprocessing, os
        from careless import litter
        from mininet.net import Mininet
        from mininet.topo import Topo

        litter()

        def prepare(_):
            os.system("touch marker.txt")
            litter()

        class Pair(Topo):
            def build(self):
                self.addLink(self.addHost("server"), self.addHost("h2"), bw=10, delay="5ms")

        if __name__ == "__main__":
            with multiprocessing.get_context("spawn").Pool(1) as pool:
                pool.map(prepare, [1])
            Mininet(Pair()).start()
    """,
    "unguarded.py": """
        from mininet.net import Mininet

        log = open("weights.txt", "w")
        Mininet()
    """,
    "study.yaml": """
        network: ./topo.py
        workload: {data: ./parts.py:load, model: softmax, batch_size: 4, lr: 0.1}
        compute: {step: 10 ms}
        algorithms: [{use: ./idea.py, steps: 2}]
        horizon: {time: 1 s, evaluate_every: 0.25 s, target: 80%}
        engine: sim
    """,
}
EXIT_CODES = {
    "network show unguarded.py": 2,
    "network check topo.py:__main__": 0,
    "network show study.yaml --tc": 0,
    "algorithms ./idea.py": 0,
    "run study.yaml --dry-run": 0,
    "report study.yaml": 2,
    "check study.yaml --set workload.model=./parts.py:build": 0,
}


def test_reading_and_checking_change_nothing(account):
    with closing(sqlite3.connect(account.project / "runs.db")) as database:
        database.execute("pragma journal_mode=wal")
        database.execute("create table runs (seed)")
    account.write(FILES)
    before = account.snapshot()
    for command, code in EXIT_CODES.items():
        account.run(sys.executable, "-m", "testbed", *shlex.split(command), code=code)
        assert account.snapshot() == before, command
        assert account.list_processes() == [], command


@pytest.mark.parametrize("confine", ["1", "0"])
@pytest.mark.parametrize("name", ["Pair", "__main__"])
def test_a_scripts_files_are_returned_but_not_written(tmp_path, monkeypatch, confine, name):
    monkeypatch.setenv("TESTBED_CONFINE", confine)
    (tmp_path / "old.txt").write_text("old")
    (tmp_path / "topo.py").write_text("""
import os
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from joblib import Parallel, delayed
from mininet.topo import Topo

def export(name):
    return Path(name).write_text(name)

unclosed = open("old.txt", "w")
unclosed.write("new")
os.remove("output-of-a-command.txt")
Path("a/b").mkdir(parents=True)
with ProcessPoolExecutor(1) as pool:
    assert pool.submit(export, "a/b/pool").result() == 8
assert Parallel(2)([delayed(export)("missing/job")]) == [11]

class Pair(Topo):
    def build(self):
        self.addLink(self.addHost("h1"), self.addHost("h2"))
""")
    topo = load_topo(tmp_path / "topo.py", name)
    expected = {"old.txt": b"new", "a/b/pool": b"a/b/pool", "missing/job": b"missing/job"}
    assert topo.written == {str(tmp_path / file): content for file, content in expected.items()}
    assert sorted(path.name for path in tmp_path.iterdir()) == ["old.txt", "topo.py"]
    assert (tmp_path / "old.txt").read_text() == "old"
