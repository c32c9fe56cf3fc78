"""A small experiment file and an assertion helper for tests of the command line."""

from pathlib import Path

from tests.support.cli import run_cli

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd, {fedavg: {local_steps: 5}}]
seeds: 1..3
horizon: {time: 10 s, evaluate_every: 1 s, target: 90%}
"""


def expect_error(cwd: Path, *arguments: str, **environment: str) -> str:
    """Run a command, assert that it exits with 2 and changes no files, and return its stderr with relative paths."""
    before = {path: path.is_file() and path.read_bytes() for path in cwd.rglob("*")}
    result = run_cli(cwd, *arguments, **environment)
    assert (result.returncode, result.stdout) == (2, "")
    assert {path: path.is_file() and path.read_bytes() for path in cwd.rglob("*")} == before
    return result.stderr.replace(f"{cwd}/", "")
