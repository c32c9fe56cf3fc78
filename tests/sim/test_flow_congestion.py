"""Shared queues in the flow model."""

from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.checks.streams import _has_bursty_flows
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.runner.loading import read_document
from testbed.runner.validation.smoke_test_main import SyntheticObjective
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import RunSpec
from tests.regression.cases import merge

STAR = {
    "network": {
        "preset": "star",
        "workers": 3,
        "links": {"bandwidth": "100 Mbit/s", "rtt": "30 ms"},
        "tcp": {"slow_start_after_idle": False},
    },
    "workload": {"data": "digits", "model": "softmax", "batch_size": 8, "lr": 0.1, "payload": "9 MB"},
    "compute": {"step": "1 s", "slowdown": [1, 1.3, 2.1]},
    "algorithms": ["ssgd"],
    "horizon": {"time": "500 s", "evaluate_every": "100 s", "target": "99%"},
    "sim": {"model": "flow"},
}


def read(sections: dict) -> RunSpec:
    return read_document(Document("x.yaml", sections), Path("x.yaml"), "sim").runs[0]


def read_table(run: RunSpec, table: str) -> list[dict]:
    result = simulate(run, lambda: make_algorithm(run.algorithm), SyntheticObjective(run), lambda _: None)
    return list(result.rows[table])


@pytest.mark.parametrize("restarts", [True, False])
@pytest.mark.parametrize("workers", [2, 4])
def test_equal_transfers_over_one_link_take_equally_long(workers: int, restarts: bool) -> None:
    network = {
        "sites": {"a": {"hosts": ["server"]}, "b": {"hosts": [f"w{rank}" for rank in range(workers)]}},
        "links": [{"between": ["a", "b"], "bandwidth": "320 Mbit/s", "rtt": "110 ms"}],
        "server": "server",
        "tcp": {"slow_start_after_idle": restarts},
    }
    sections = STAR | {"network": network, "compute": {"step": "430 ms"}}
    run = read(merge(sections, {"workload": {"payload": "18 MB"}, "horizon": {"rounds": 6}}))
    models = [row for row in read_table(run, "messages") if (row["tag"], row["version"]) == ("model", 4)]
    durations = [row["arrived"] - row["sent"] for row in models]
    assert len(durations) == workers
    assert max(durations) < 1.3 * min(durations)


@pytest.mark.parametrize("engine", ["sim", "virtual", "live", "hosts"])
def test_only_real_hosts_need_no_lan(engine: str) -> None:
    assert _has_bursty_flows(replace(read(STAR), engine=engine)) == (engine != "hosts")
