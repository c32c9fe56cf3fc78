"""Shared queues and CUBIC's early growth in the flow model, and the stored results that depend on them."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.analysis.checks.streams import _has_bursty_flows
from testbed.engines.sim.flow.tcp import cwnd
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.record import revisions
from testbed.record.annotations.calibration import Calibration, EventTiming, hash_settings
from testbed.record.provenance.collect import serialise_provenance
from testbed.record.revisions import FLOW_CONGESTION, list_components
from testbed.record.run_dir import RunDir
from testbed.runner.loading import read_document
from testbed.runner.validation.scale_check import _hash_pair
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
SLOW_LINKS = {"network": {"links": {"bandwidth": "4 Mbit/s"}, "tcp": None}, "workload": {"payload": "400 kB"}}
RING = {"algorithms": ["allreduce"]}
EARLIER_LOG = [entry for entry in revisions.REVISION_LOG if entry[0] != FLOW_CONGESTION]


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


@pytest.mark.parametrize(
    ("change", "matches"),
    [
        ({}, False),
        ({"network": {"lan": {"bandwidth": "10 Gbit/s"}}}, False),
        ({"network": {"lan": {"bandwidth": "200 Mbit/s"}}}, True),
        ({"network": {"links": {"queue": "10 MB"}}}, True),
        ({"network": {"tcp": {"streams": 2}}}, True),
        ({"network": {"tcp": None}}, True),
        (SLOW_LINKS, False),
        ({"network": {"preset": "two-racks", "links": None, "link": STAR["network"]["links"]}}, True),
        ({"horizon": {"rounds": 5}}, True),
        ({"horizon": {"time": "200 s"}}, True),
        ({"algorithms": ["gssp"]}, True),
        ({"algorithms": ["ssp"]}, True),
        (RING, True),
        (RING | {"sim": {"model": "packet"}}, False),
        (RING | {"sim": {"slow_start": False}}, False),
        (RING | {"network": {"tcp": {"congestion": "bbr"}}}, False),
    ],
)
def test_the_component_matches_runs_that_can_change(change: dict, matches: bool) -> None:
    assert (FLOW_CONGESTION in list_components(read(merge(STAR, change)))) == matches


@pytest.mark.slow
@pytest.mark.parametrize("name", revisions._SERVER_ONLY)
def test_exempt_runs_share_no_link_and_hardly_depend_on_growth(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    sections = merge(STAR, SLOW_LINKS) if name == "ssp" else STAR  # SSP is exempt only on slow links
    run = read(sections | {"algorithms": [name]})
    assert FLOW_CONGESTION not in list_components(run)
    tolerance = 0.001 * run.horizon.time
    run = replace(run, horizon=replace(run.horizon, time=200))
    messages = read_table(run, "messages")
    for row in messages:
        hosts = {row[end].rpartition("@")[2] for end in ("source", "target")}
        assert len(hosts & set(run.network.workers)) <= 1

    monkeypatch.setattr(cwnd, "CUBIC_INITIAL_GROWTH", 0.0)
    for new, old in zip(messages, read_table(run, "messages"), strict=False):
        assert new["arrived"] == pytest.approx(old["arrived"], abs=tolerance)


@pytest.mark.parametrize("engine", ["sim", "virtual", "live", "hosts"])
def test_only_real_hosts_need_no_lan(engine: str) -> None:
    assert _has_bursty_flows(replace(read(STAR), engine=engine)) == (engine != "hosts")


def test_a_calibration_ends_when_its_runs_change(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    runs = [read(STAR), read(STAR | RING)]

    def record_model(run: RunSpec) -> str:
        (tmp_path / "env.json").write_text(json.dumps({"flow_model": "2"} | serialise_provenance(run, {})))
        return RunDir(tmp_path).read_flow_model()

    new_models = list(map(record_model, runs))
    monkeypatch.setattr(revisions, "REVISION_LOG", EARLIER_LOG)
    old_models = list(map(record_model, runs))
    rows = tuple(EventTiming("target", run.algorithm.label, "", 0, 1.0, 1.0) for run in runs)
    old = Calibration("x", 1, "99%", hash_settings(runs[0]), "2", rows)

    assert not old.find_mismatch(runs, old_models)
    assert not old.find_mismatch(runs[:1], new_models[:1])
    assert "revision" in old.find_mismatch(runs, new_models)
    assert not replace(old, flow_model=" ".join(new_models)).find_mismatch(runs, new_models)


@pytest.mark.parametrize("model", ["flow", "packet"])
def test_only_the_flow_models_checks_of_scale_are_repeated(model: str, monkeypatch: pytest.MonkeyPatch) -> None:
    sections = STAR | {"sim": {"model": model}}
    pair = read(merge(sections, {"workload": {"scale": 0.1}})), read(sections)
    digest = _hash_pair(*pair)
    monkeypatch.setattr(revisions, "REVISION_LOG", EARLIER_LOG)
    assert (_hash_pair(*pair) == digest) == (model == "packet")
