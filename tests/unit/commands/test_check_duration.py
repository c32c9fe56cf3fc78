"""`testbed check` says when an experiment will take long."""

from pathlib import Path

from tests.support.cli import run_cli

EXPERIMENT = """
network: {preset: star, workers: 4, links: {bandwidth: 10 Gbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 8, lr: 0.1, payload: 100 MB}
compute: {step: 300 ms}
algorithms: [ssgd]
horizon: {time: 10 s, target: 90%}
"""


def read_durations(directory: Path, *arguments: str) -> list[str]:
    (directory / "x.yaml").write_text(EXPERIMENT)
    result = run_cli(directory, "check", "x.yaml", *arguments)
    assert result.returncode == 0, result.stderr
    return [line for line in result.stdout.splitlines() if line.startswith("rough duration")]


def test_only_a_long_experiment_has_a_duration(tmp_path: Path) -> None:
    assert read_durations(tmp_path) == []
    (line,) = read_durations(tmp_path, "--set", "horizon.time=10 h")
    assert line.index("--engine sim") < line.index("workload.scale")


def test_real_time_runs_take_their_horizons(tmp_path: Path) -> None:
    (line,) = read_durations(tmp_path, "--engine", "live", "--set", "horizon.time=20 min", "--set", "seeds=1..3")
    assert "60 min with 1 in parallel" in line
