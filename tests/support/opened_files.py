"""Small projects whose runs open files in ways that no scan can predict."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from testbed.runner.loading import read_experiment
from testbed.runner.reuse.staleness import find_pending_runs

NETWORK = "network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, rtt: 10 ms}}\n"
EXPERIMENT = f"""{NETWORK}\
workload: {{data: digits, model: softmax, batch_size: 8, lr: 0.1}}
compute: {{step: 100 ms}}
horizon: {{time: 1 s, evaluate_every: 0.5 s, target: 99%}}
algorithms: [./idea.py]
seeds: 1..2
"""
ALGORITHM = """\
import ctypes, os, sqlite3
from itertools import count
from pathlib import Path

from testbed.api import Algorithm

HERE = Path(__file__).parent
NEVER_OPENED = "notes.txt"


def use_files(seed):
    (HERE / f"plans/{seed}.txt").read_text()
    os.close(ctypes.CDLL(None).open(os.fsencode(HERE / "plans" / "native.txt"), 0))
    sqlite3.connect(HERE / "plans" / "table.db").close()
    with open(HERE / "log.txt", "a") as log:
        log.write("started")
    (HERE / "log.txt").read_text()
    (HERE / "checkpoint").read_text()
    (HERE / f"{seed}.tmp").write_text(str(seed))
    os.replace(HERE / f"{seed}.tmp", HERE / "checkpoint")


class Idea(Algorithm):
    async def worker(self, node):
        model = node.initial_model()
        for version in count(1):
            model = await node.train(model, steps=1)
            model = await node.all_reduce(node.workers, "m", model) / 2
            if node.rank == 0:
                node.snapshot(model, version)
                if version == 2:
                    use_files(node.seed)
"""
READERS = {
    "plans/1.txt": {1},
    "plans/2.txt": {2},
    "plans/native.txt": {1, 2},
    "plans/table.db": {1, 2},
    "notes.txt": set(),
    "log.txt": set(),
    "checkpoint": set(),
}
"""The seeds whose results depend on each file."""


def write_files(root: Path, files: Mapping[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def write_algorithm_project(root: Path) -> None:
    write_files(root, {**dict.fromkeys(READERS, "0"), "x.yaml": EXPERIMENT, "idea.py": ALGORITHM})


def plan(root: Path, engine: str, rerun_stale: bool = False):
    return find_pending_runs(read_experiment(root / "x.yaml", engine).runs, root / "results", rerun_stale)


@contextmanager
def edit(file: Path) -> Iterator[None]:
    original = file.read_bytes()
    file.write_bytes(original + b"\nEDITED=1\n")
    try:
        yield
    finally:
        file.write_bytes(original)


def find_readers(root: Path, engine: str) -> dict[str, set[int]]:
    """Return the seeds that an edit to each file in `READERS` repeats."""
    readers = {}
    for name in READERS:
        with edit(root / name):
            readers[name] = {run.seed for run, _ in plan(root, engine)}
    return readers
