"""A project whose algorithm waits for a time that variables and the names in directories decide."""

import subprocess
from pathlib import Path

from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_experiment
from testbed.runner.reuse.staleness import find_pending_runs
from tests.support.edited_project import MINE, Project
from tests.support.timeout import TIMEOUT

ALGORITHM = """
import os
import subprocess
import tempfile
from pathlib import Path

from algorithms.fedavg import FedAvg

HERE = Path(__file__).parent
os.environ.setdefault("OWN_SETTING", "on")
subprocess.run(["git", "status", "--short"], cwd=HERE, capture_output=True)


class Mine(FedAvg):
    async def worker(self, node):
        tempfile.gettempdir()  # a library reads TEMP
        os.environ.get("SERVICE_TOKEN"), os.environ.get("SLURM_JOB_ID")
        delay = float(os.getenv("DEL" + "AY", 0))
        delay += sum(float(value) for name, value in dict(os.environ).items() if name.startswith("EXTRA_"))
        delay += len([name for name in os.listdir(HERE / "shards") if name.endswith(".bin")]) / 10
        delay += sum(float(file.read_text()) for file in HERE.glob("*.pause"))
        (HERE / "shards" / f"{node.seed}.ckpt").write_text("")
        (HERE / "settings.txt").read_text()
        await node.sleep(delay)
        await super().worker(node)
"""


def write_project(directory: Path, engine: str) -> Project:
    project = Project(directory, algorithms=[MINE], engine=engine)
    (directory / MINE).write_text(ALGORITHM)
    (directory / "shards").mkdir()
    (directory / "shards/a.bin").touch()
    (directory / "a.pause").write_text("0")
    (directory / "settings.txt").write_text("read by its name")
    return project


def is_outdated(project: Project) -> bool:
    return bool(find_pending_runs(read_experiment(project.file).runs, project.directory / "results"))


def read_first_step(project: Project) -> float:
    """Return the time at which a worker began to compute."""
    from testbed.record.tables import read_rows

    spans = read_rows(RunDir(project.root / "mine/seed=1").table_path("spans"))
    return min(span["start"] for span in spans if span["phase"] == "compute")


def check_inputs(project: Project, monkeypatch) -> None:
    """Run the project with a delay of 0.8 s in all, and check what makes it outdated."""
    (project.directory / "notes").mkdir()
    (project.directory / "notes/a.md").write_text("Only Git looks here.")
    subprocess.run("git init -q && git add .", shell=True, cwd=project.directory, check=True, timeout=TIMEOUT)
    variables = {"DELAY": "0.5", "EXTRA_A": "0.2", "SERVICE_TOKEN": "made-up-token-1"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    project.run()
    assert 0.79 < read_first_step(project) < 0.89
    assert not is_outdated(project)
    assert "made-up" not in (project.root / "mine/seed=1/env.json").read_text()

    for name in ("DELAY", "EXTRA_B", "SERVICE_TOKEN", "SLURM_JOB_ID", "TEMP", "X"):
        with monkeypatch.context() as patch:
            patch.setenv(name, "made-up-token-2")
            assert is_outdated(project) == (name in ("DELAY", "EXTRA_B")), name
    ignored = ["shards/.hidden", "shards/run.log", "shards/cache", "shards/2.ckpt", "notes.txt", "y.yaml", "plot.py"]
    ignored += ["notes/b.md"]
    for name in ["shards/b.bin", "shards/more", "b.pause", *ignored]:
        (project.directory / name).touch()
        assert is_outdated(project) == (name not in ignored), name
        (project.directory / name).unlink()
