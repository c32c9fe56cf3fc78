"""Search spaces of experiments that run other algorithms than their file lists."""

import pytest

from testbed.runner.loading import read_document
from testbed.spec.parsing.yaml_loader import Document
from testbed.tools.studies.subsets import build_subset

SECTIONS = {
    "name": "x",
    "network": {"preset": "star", "workers": 2, "links": {"bandwidth": "10 Mbit/s", "rtt": "20 ms"}},
    "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.1},
    "compute": {"step": "40 ms"},
    "horizon": {"time": "10 s", "evaluate_every": "1 s", "target": "90%"},
    "tune": {"trials": 4, "lr": [0.1], "momentum": [0], "space": {"*": {"local_steps": [3]}, "ssp": {"bound": [7]}}},
}


@pytest.mark.parametrize(("name", "expected"), [("fedavg", {"local_steps": 3}), ("ssp", {"bound": 7}), ("ssgd", {})])
def test_each_algorithm_gets_only_the_ranges_that_apply_to_it(tmp_path, name, expected):
    sweep = build_subset(
        {**SECTIONS, "algorithms": [name]}, lambda content: read_document(Document("x", content), tmp_path / "x.yaml")
    )
    assert sweep.first.searches[name].points[-1] == {"lr": 0.1, "sgd_momentum": 0.0, **expected}
    assert sweep.first.searches[name].space == {"lr": (0.1,), "sgd_momentum": (0,)} | {
        k: (v,) for k, v in expected.items()
    }
