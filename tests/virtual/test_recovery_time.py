"""Recovery times against arithmetic, on both engines."""

import pytest

import testbed as tb
from tests.support.cli import run_without_report

pytestmark = pytest.mark.exhaustive

TIMEOUT, STEP = 4.0, 0.01
TRANSFER = 8 * 2.5e6 / 20e6 * 1514 / 1448
"""Seconds to send the model over one link, including packet headers."""
EXPERIMENT = """
network: {preset: star, workers: 3, links: {bandwidth: 20 Mbit/s, rtt: 2 ms}, tcp: {ring_pacing: true}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1, payload: 2.5 MB}
compute: {step: 10 ms}
failures: {w3: {at: 1 ms, duration: 8 s, kind: silent}}
failure_timeout: 4 s
algorithms:
  - allreduce: {quorum: 2, chunks: 1}
  - fedavg: {timeout: 4 s, local_steps: 1}
horizon: {time: 14 s, evaluate_every: 2 s, target: 90%}
"""
ENGINES = {
    "flow": "engine: sim\nsim: {model: flow}",
    "packet": "engine: sim\nsim: {model: packet}",
    "virtual": "engine: virtual",
}


@pytest.mark.parametrize("engine", ["flow", "packet", "virtual"])
def test_recovery_takes_the_timeout_and_one_model_transfer(engine, request, tmp_path):
    if engine == "virtual":
        request.getfixturevalue("kernel")
    (tmp_path / "x.yaml").write_text(f"{EXPERIMENT}{ENGINES[engine]}\n")
    result = run_without_report(tmp_path, "x.yaml")
    assert result.returncode == 0, result.stderr
    results = tb.load(tmp_path / "results" / "x")
    outages = results.outages.set_index("algorithm")

    # The first all-reduce starts after one step. In a ring of two, each worker sends half of the model twice.
    assert outages.loc["allreduce", "detection"] == pytest.approx(STEP + TIMEOUT, abs=0.005)
    # The ring is paced at 99.5% of the rate, and leaves room for its headers and an ACK of 66 bytes per two frames.
    assert TRANSFER <= outages.loc["allreduce", "recovery"] - STEP - TIMEOUT <= 1.05 * TRANSFER

    # The server closes the round at the timeout, and the survivors resume when they have the new model.
    assert outages.loc["fedavg", "recovery"] == pytest.approx(TIMEOUT, abs=0.005)
    messages = results.messages.query("algorithm == 'fedavg' and tag == 'model' and version == 1")
    assert messages["arrived"].tolist() == pytest.approx([TIMEOUT + TRANSFER] * 2, rel=0.01)
    assert outages.loc["fedavg", "rejoin"] == pytest.approx(TRANSFER, rel=0.03)
