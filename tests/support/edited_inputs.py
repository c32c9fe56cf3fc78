"""A project with one input of each kind, and its own copy of the testbed, whose built-in algorithms it edits."""

import os
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path
from tempfile import mkdtemp

import numpy as np
import pandas as pd

from testbed.paths import ALGORITHMS, PACKAGE
from testbed.record.tables import read_rows
from tests.support.edited_project import MINE, Project
from tests.support.timeout import TIMEOUT

INPUTS = ["loader's variable", "algorithm's variable", "directory", "Parquet", "loader's code", "built-in algorithm"]
NUM_ROWS = 3000
LOADER = """
import os
from pathlib import Path

import pandas as pd

SHIFT = {shift}

class Rows:
    def __init__(self, inputs, labels):
        self.inputs, self.labels = inputs, labels

    def __len__(self):
        return len(self.labels)

    def __getitem__(self, index):
        return self.inputs[index], self.labels[index]

def load():
    table = pd.read_parquet(Path(__file__).parent / "export")
    x, y = table[["a", "b"]].to_numpy("float32", copy=True), table["y"].to_numpy()
    x[-2] += SHIFT + float(os.environ["NOISE"])  # one sample, which no inspection is likely to read
    if {is_slow}:
        return dict(train=Rows(x[:500], y[:500]), test=Rows(x[500:], y[500:]))
    return dict(train_inputs=x[:500], train_labels=y[:500], test_inputs=x[500:], test_labels=y[500:])
"""
ALGORITHM = """
import os
from pathlib import Path

from algorithms.fedavg import FedAvg

class Mine(FedAvg):
    async def worker(self, node):
        await node.sleep(float(os.environ["DELAY"]) + len(list(Path(__file__).parent.glob("shards/*.bin"))) / 100)
        await super().worker(node)
"""
BUILT_IN_EDIT = """

_worker_{0} = FedAvg.worker

async def _delay_{0}(self, node):
    await node.sleep(0.01)
    await _worker_{0}(self, node)

FedAvg.worker = _delay_{0}
"""


class InputProject:
    """With `is_slow`, the dataset is lazy, and there is no time to hash its samples."""

    def __init__(self, directory: Path, is_slow: bool) -> None:
        self._root, self._is_slow = directory, is_slow
        self._project, self._checkout = directory / "project", directory / "checkout"
        for package in (PACKAGE, ALGORITHMS):
            shutil.copytree(package, self._checkout / package.name)
        inspection = self._checkout / "testbed/workload/datasets/user/lazy_inspection.py"
        inspection.write_text(inspection.read_text() + "\nMAX_HASHING_TIME = 0\n")
        for name in ("export", "shards"):
            (self._project / name).mkdir(parents=True)
        workload = {"data": "./data.py:load", "model": "softmax", "batch_size": 4, "lr": 0.1}
        Project(self._project, workload=workload, algorithms=[MINE])
        (self._project / MINE).write_text(ALGORITHM)
        self._counts: Counter[str] = Counter()
        self._variables: dict[str, str] = {}
        for kind in INPUTS:
            self.edit(kind)

    def edit(self, kind: str) -> None:
        self._counts[kind] += 1
        count = self._counts[kind]
        match kind:
            case "loader's variable":
                self._variables["NOISE"] = str(count)
            case "algorithm's variable":
                self._variables["DELAY"] = str(count / 100)
            case "directory":
                (self._project / f"shards/{count}.bin").touch()
            case "Parquet":
                table = pd.DataFrame(np.random.default_rng(0).normal(size=(NUM_ROWS, 2)), columns=["a", "b"])
                table["y"] = (table.a > 0).astype(int)
                table.loc[NUM_ROWS - 3, "a"] += count
                table.to_parquet(self._project / "export/part-0.parquet")
            case "loader's code":
                (self._project / "data.py").write_text(LOADER.format(shift=count, is_slow=self._is_slow))
            case "built-in algorithm":
                with (self._checkout / "algorithms/fedavg.py").open("a") as file:
                    file.write(BUILT_IN_EDIT.format(count))

    def add_clutter(self) -> None:
        """Make changes that decide no run."""
        for name in ("shards/.hidden", "shards/train.log", "notes.txt"):
            (self._project / name).touch()
        for path in (self._project / "data.py", self._project / MINE, self._checkout / "algorithms/fedavg.py"):
            path.write_text(path.read_text() + "# a comment\n")
        self._variables["UNUSED"] = "1"

    def run(self, fresh: bool = False) -> list[list[dict]]:
        """Return the evaluations and the messages, with `fresh` from an empty directory and an empty cache."""
        state = Path(mkdtemp(dir=self._root)) if fresh else self._root
        self._execute(state)
        return [read_rows(state / f"results/x/mine/seed=1/{table}.parquet") for table in ("metrics", "messages")]

    def is_done(self) -> bool:
        return "already done" in self._execute(self._root)

    def _execute(self, state: Path) -> str:
        env = os.environ | self._variables | {"PYTHONPATH": str(self._checkout), "XDG_CACHE_HOME": str(state / "cache")}
        command = [sys.executable, "-m", "testbed", "run", "x.yaml", "--results", str(state / "results")]
        result = subprocess.run(
            command, cwd=self._project, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )
        assert result.returncode == 0, result.stderr
        return result.stdout + result.stderr
