"""Tests that a caveat raised in a guest is stored with its run."""

from pathlib import Path

import pytest

import testbed as tb
from tests.support.cli import call_without_report


class Complaining(tb.Algorithm):
    async def worker(self, node: tb.Node) -> None:
        node.warn("Zürich did not answer", action="check the link")
        node.snapshot(await node.train(node.initial_model(), steps=1), 1)


@pytest.mark.exhaustive
@pytest.mark.usefixtures("kernel")
def test_caveat_of_an_algorithm_reaches_the_table(tmp_path: Path) -> None:
    experiment = {
        "name": "x",
        "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "4 ms"}},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1},
        "compute": {"step": "100 ms"},
        "algorithms": [{"use": Complaining, "label": "mine"}],
        "horizon": {"time": "1 s", "evaluate_every": "1 s", "target": "99%"},
    }
    results = call_without_report(tb.run, experiment, engine="virtual", results=tmp_path, progress=False)
    assert results.summary["caveats"].tolist() == ["mine: Zürich did not answer; check the link."]
