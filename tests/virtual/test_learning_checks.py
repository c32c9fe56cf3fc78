"""The checks of learning find the initial model on the virtual engine, where its time is not exactly 0."""

import pytest

from tests.support.cli import run_without_report

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 100 Mbit/s, rtt: 2 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 1.0e-9}
compute: {step: 10 ms}
algorithms: [fedavg]
horizon: {time: 3 s, evaluate_every: 1 s, target: 80%}
fidelity: {flows: 0}
"""


@pytest.mark.slow
def test_tiny_learning_rate_is_diagnosed(kernel, tmp_path):
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    output = run_without_report(tmp_path, "x.yaml", "--engine", "virtual").stdout
    assert "Nothing was learned" in output
    assert "multiply workload.lr by 10" in output
