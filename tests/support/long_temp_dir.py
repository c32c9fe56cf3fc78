"""A run whose TMPDIR is too long for Unix sockets."""

import tempfile
from pathlib import Path

from tests.support.cli import run_without_report

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 0 ms}, forwarding: FORWARDING}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 50 ms}
algorithms: [ssgd]
seeds: [1]
horizon: {time: 1 s, evaluate_every: 0.5 s, target: 50%}
"""


def assert_runs_with_long_temp_dir(project: Path, engine: str, length: int, forwarding: str = "routed") -> None:
    """Assert that a short experiment finishes with a TMPDIR of `length` characters, and leaves it empty."""
    (project / "x.yaml").write_text(EXPERIMENT.replace("FORWARDING", forwarding))
    with tempfile.TemporaryDirectory(dir="/tmp") as parent:
        temp_dir = Path(f"{parent}/".ljust(length, "x"))
        temp_dir.mkdir()
        result = run_without_report(project, "x.yaml", "--engine", engine, "--keep-going", TMPDIR=str(temp_dir))
        assert result.returncode == 0, result.stderr
        assert list(temp_dir.iterdir()) == []
    assert len(list(project.glob("results/**/seed=1/DONE"))) == 1
