"""The time to target of hand-made curves, with the `sustain` and `score` of our studies."""

from dataclasses import replace

from testbed.analysis.measures.milestones import milestones
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.record.tables import MEAN, write_rows
from tests.support.result_factory import make_run_spec

SCORED = (0.9, 0.5, 0.9, 0.9, 0.5, 0.9, 0.9, 0.9)
"""Accuracy after each second. It meets 80% once from 1 s, twice from 3 s and three times from 6 s."""
NODES = {
    "ssgd": ["ps"],
    "fedavg": ["ps"],
    "nbsync": [MEAN, "ps"],
    "adpsgd": [MEAN, "w0", "w1"],
    "netmax": [MEAN, "w0", "w1"],
}
"""The scored model of each algorithm, followed by the other evaluated ones."""


def test_averaged_model_must_sustain_the_target(tmp_path):
    for name, (scored, *others) in NODES.items():
        rows = []
        for time, accuracy in enumerate(SCORED, 1):
            row = {"time": time, "version": time, "samples": 32 * time, "loss": 1.0}
            rows.append(row | {"node": scored, "accuracy": accuracy})
            rows += [row | {"node": node, "accuracy": 0.1, "distance": 1.0} for node in others]
        run = make_run_spec(name, 1)
        run = replace(run, horizon=replace(run.horizon, sustain=3, score="average"))
        run_dir = RunDir.for_run(tmp_path, run)
        run_dir.begin(run, {})
        write_rows(run_dir.table_path("metrics"), "metrics", rows)
        run_dir.finish()
    times = milestones(load_results(tmp_path, "demo")).set_index("algorithm")["time"]
    assert times.to_dict() == dict.fromkeys(NODES, 6)
