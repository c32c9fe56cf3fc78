"""Tests that the error of a stalled run names a remedy, and that following it ends the stall."""

import pytest

import testbed as tb
from testbed.analysis.comparison import Comparison
from tests.support.cli import call_without_report

SELECTOR = """
from itertools import count

from testbed.api import Algorithm


class Selector(Algorithm):
    roles = ("server",)

    async def server(self, node):
        {start}
        for version in count(1):
            chosen = node.live_workers[-1]
            node.post(chosen, "model", node.initial_model())
            node.snapshot((await node.recv("update", chosen)).vector, version)

    async def worker(self, node):
        while True:
            message = await node.recv("model")
            await node.send(node.server, "update", await node.train(message.vector, 2))
"""
EXPERIMENT = """
network: {preset: star, workers: 3, links: {bandwidth: 20 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
horizon: {time: 3 s, evaluate_every: 1 s, target: 80%}
failures: {w3: {trace: ./phone.json}}
engine: sim
algorithms:
  - ./hasty.py
  - ./patient.py
  - fedavg: {fraction: 0.7}
  - fedavg: {label: one, fraction: 0.7, quorum: 1}
  - fedavg: {label: three, quorum: 3}
  - fedavg: {label: two, quorum: 2}
  - diloco: {eager: true, local_steps: 2}
"""


@pytest.mark.slow
def test_remedies_end_the_stalls(tmp_path):
    (tmp_path / "hasty.py").write_text(SELECTOR.format(start=""))
    (tmp_path / "patient.py").write_text(SELECTOR.format(start="await node.sleep(1)"))
    (tmp_path / "phone.json").write_text('{"active": [12000], "inactive": [65000]}')
    (tmp_path / "absent.yaml").write_text(EXPERIMENT)
    results = call_without_report(tb.run, tmp_path / "absent.yaml", results=tmp_path / "results")
    stalls = [caveat for caveat in Comparison(results.records).caveats if caveat.kind == "stall"]
    actions = {label: caveat.action for caveat in stalls for label in caveat.subject}
    assert actions.keys() == {"hasty", "fedavg", "three", "diloco"}
    assert "await node.sleep(1)" in actions["hasty"]
    assert "quorum: 1" in actions["fedavg"]
    assert "at most 2" in actions["three"]
    assert "quorum" not in actions["diloco"]  # eager updates refuse it
