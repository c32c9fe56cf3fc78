"""The core runs an experiment without any optional part."""

import os
import shutil
import subprocess
import sys

import pytest

from testbed.paths import PROJECT
from testbed.record.tables import TABLES
from tests.support.cli import run_without_report
from tests.support.core_size import OPTIONAL_PARTS
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.exhaustive

EXPERIMENT = """\
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.2}
compute: {step: 40 ms}
algorithms: [nbsync, netmax, fedavg, adpsgd, ssgd]
horizon: {time: 2 s, evaluate_every: 0.5 s, target: 60%}
"""


@pytest.fixture(scope="module")
def core(tmp_path_factory):
    root = tmp_path_factory.mktemp("core")
    for name in ("testbed", "algorithms", "topologies", "experiments"):
        shutil.copytree(PROJECT / name, root / name)
    for part in OPTIONAL_PARTS:
        shutil.rmtree(root / "testbed" / part)
    return root


@pytest.mark.parametrize("engine", ["sim", "virtual"])
def test_core_gives_the_same_tables_and_a_report(engine, core, kernel, tmp_path):
    def run_python(*arguments):
        env = os.environ | {"PYTHONPATH": str(core)}
        command = [sys.executable, *arguments]
        return subprocess.run(
            command, cwd=tmp_path, env=env, capture_output=True, text=True, timeout=TIMEOUT, check=False
        )

    assert "No module named 'testbed.tools'" in run_python("-c", "import testbed.tools").stderr
    (tmp_path / "five.yaml").write_text(f"{EXPERIMENT}engine: {engine}\n")
    alone = run_python("-m", "testbed", "run", "five.yaml", "--results", "alone")
    assert alone.returncode == 0, alone.stderr
    whole = run_without_report(tmp_path, "five.yaml", "--results", "whole")
    assert whole.returncode == 0, whole.stderr

    assert "NBSync" in (tmp_path / "alone/five/report.html").read_text()
    tables = sorted((tmp_path / "whole").glob("five/*/seed=*/*.parquet"))
    assert len(tables) == 5 * len(TABLES)
    for table in tables:
        name = table.relative_to(tmp_path / "whole")
        assert (tmp_path / "alone" / name).read_bytes() == table.read_bytes(), name
