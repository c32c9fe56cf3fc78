"""Printed output and breakpoints in a guest."""

from pathlib import Path

import pandas as pd
import pytest

from testbed.commands.templates.generate import copy_algorithm
from testbed.record.output import OMITTED, read_output
from tests.support.cli import run_without_report

pytestmark = [pytest.mark.exhaustive, pytest.mark.usefixtures("kernel")]
EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 5 Mbit/s, rtt: 40 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [nbsync, ./loud.py, ./stop.py]
horizon: {time: 2 s, evaluate_every: 0.5 s, target: 99%}
"""
STOP = """
import sys

from testbed.api import Algorithm


class Stop(Algorithm):
    async def worker(self, node):
        await node.sleep(0.5 + node.rank)
        print("about to stop")
        if "testbed.engines.virtual.platform" in sys.modules:  # passes the smoke test
            breakpoint()
"""


def test_printing_changes_no_result_and_a_breakpoint_names_the_command(tmp_path: Path) -> None:
    file = copy_algorithm("loud", "nbsync", tmp_path).algorithm
    line = 'node.log("steps", steps)'
    file.write_text(file.read_text().replace(line, f'{line}; print(node.name, node.now(), "x" * 200_000)'))
    (tmp_path / "stop.py").write_text(STOP)
    (tmp_path / "x.yaml").write_text(EXPERIMENT)
    result = run_without_report(tmp_path, "x.yaml", "--jobs", "1")
    assert result.returncode == 1, result.stderr
    assert "0.5000 s w1     | about to stop\nw1 failed at 0.5000 s:\n" in result.stdout
    assert "testbed run x.yaml --engine sim --pdb" in result.stdout

    original, loud = (tmp_path / "results/x" / label / "seed=1" for label in ("nbsync", "loud"))
    assert not (original / "output.log").exists()
    lines = read_output(loud / "output.log")
    assert OMITTED in {line.kind for line in lines}
    node, time, _ = lines[0].text.split()
    assert (lines[0].node, lines[0].time) == (node, round(float(time), 4))
    for table in ("messages.parquet", "spans.parquet", "metrics.parquet"):
        pd.testing.assert_frame_equal(
            pd.read_parquet(loud / table), pd.read_parquet(original / table), check_exact=True
        )
