"""What rank 0 makes of the hosts' models, records and measurements."""

import json
import os
from dataclasses import replace

import numpy as np
import pytest

from testbed.compute.device import VISIBLE_GPUS
from testbed.compute.shared_memory import SlotLayout
from testbed.compute.snapshot import Snapshot
from testbed.compute.spool import Spool, claim_files, consume_file
from testbed.engines.hosts import node
from testbed.engines.hosts.models import ModelCollector
from testbed.engines.hosts.results import Observations, build_measured_network, find_upload_share, write_tables
from testbed.network.model import Site
from testbed.network.routes import compute_rtt
from testbed.node.placement import NodePlacement
from testbed.record.evaluations import Evaluations
from testbed.record.run_dir import RunDir
from testbed.record.tables import read_rows
from testbed.spec.run import TorchConfig, Workload
from testbed.workload.objective import Objective
from tests.support.result_factory import build_star, make_run_spec

RUN = replace(make_run_spec("adpsgd", 1), workload=Workload("digits", "softmax", batch_size=8, lr=0.1))
HOSTS = {name: name for name in ("ps", "w0", "w1")}


def test_replicas_wait_for_every_worker_that_is_not_lost(tmp_path):
    (tmp_path / "out").mkdir()
    incoming, collector = Spool(tmp_path, "in"), ModelCollector(RUN, tmp_path / "out")

    def add(worker, time, value):
        collector.add_replica(worker, time, incoming.put(Snapshot(worker, time, 1, 0, np.float32([value]))))

    def take():
        return [(item.time, item.models.ravel().tolist()) for item in map(consume_file, claim_files(tmp_path / "out"))]

    add("w1", 2.0, 12)
    add("w1", 4.0, 14)
    assert take() == []
    add("w0", 2.0, 2)
    assert take() == [(2.0, [2, 12])]
    collector.mark_lost("w0")
    assert take() == [(4.0, [14])]
    assert collector.omitted == {"w0": 4.0}
    collector.end = 5.0
    add("w1", 6.0, 16)
    assert take() == []


def write_run(tmp_path, offset_after, arrived):
    """Write a run in which w1's clock is measured at 0 and 100 s, and w1 receives a message that was sent at 50 s."""
    run_dir = RunDir(tmp_path)
    run_dir.records_dir.mkdir()
    message = {"source": "ps", "target": "w1", "tag": "m", "version": 1, "bytes": 8, "sent": 50.0, "arrived": arrived}
    (run_dir.records_dir / "w1-messages.jsonl").write_text(json.dumps(message) + '\n{"source": "p')
    for worker, times in (("w0", [1.0, 2.0, 3.0]), ("w1", [2.5])):
        rows = [json.dumps({"time": time, "samples": 8 * step}) + "\n" for step, time in enumerate(times, 1)]
        (run_dir.records_dir / f"{worker}-counts.jsonl").write_text("".join(rows))
    evaluations = Evaluations(RUN)
    row = {"node": "ps", "version": 1, "samples": 0, "loss": 1.0, "accuracy": 0.5}
    evaluations.metrics += [{**row, "time": time} for time in (0.0, 2.2, 2.8)]
    clock = [{"offset": 7.0, "bound": 0.01, "time": 0.0}, {"offset": offset_after, "bound": 0.01, "time": 100.0}]
    observed = Observations([], HOSTS, {"w1": {"clock": clock}})
    write_tables(RUN, run_dir, evaluations, observed)
    return run_dir, observed.degraded


@pytest.mark.parametrize(("offset_after", "arrived", "corrected"), [(6.6, 49.85, 50.05), (7.015, 50.05, 50.05)])
def test_drift_is_corrected_if_the_measurements_prove_it(tmp_path, offset_after, arrived, corrected):
    run_dir, degraded = write_run(tmp_path, offset_after, arrived)
    (message,) = read_rows(run_dir.table_path("messages"))
    assert (message["sent"], message["arrived"]) == pytest.approx((50.0, corrected), abs=1e-3)
    assert degraded == []
    assert [row["samples"] for row in read_rows(run_dir.table_path("metrics"))] == [0, 16, 24]


def test_message_that_arrives_before_it_is_sent_degrades_the_run(tmp_path):
    _, degraded = write_run(tmp_path, 7.0, 49.814)
    assert "at least 186 ms apart" in degraded[0]


def test_uploads_are_measured_against_the_link_that_they_fill_most():
    network = build_star((1e6, 100e6))
    share, sources = find_upload_share(network, "ps", {"ps": 10**9, "w0": 125_000, "w1": 1_250_000}, 10.0)
    assert share == pytest.approx(0.1 * 1514 / 1448)
    assert sources == ["w0"]


def test_measured_network_has_the_measured_rtts_even_if_a_detour_is_shorter():
    network = build_star()
    network = replace(network, sites=(Site("s0", ("w0", "w2")), *network.sites[1:]), workers=("w0", "w1", "w2"))
    pairs = {("w0", "w2"): 0.002, ("w0", "ps"): 0.01, ("w2", "ps"): 0.01, ("w1", "ps"): 0.02}
    pairs |= {("w0", "w1"): 0.3, ("w2", "w1"): 0.3}
    rtts = {host: {} for host in network.hosts}
    for (a, b), rtt in pairs.items():
        rtts[a][b] = rtts[b][a] = rtt
    measured = build_measured_network(network, ("one",), rtts)
    assert {pair: compute_rtt(measured, *pair) for pair in pairs} == pytest.approx(pairs)
    assert not any(channel.rate for channel in measured.list_channels())


def test_only_the_training_process_loads_the_model_on_a_gpu(tmp_path, monkeypatch):
    objective, log = Objective.from_run(RUN), tmp_path / "loads"

    def load(run):
        with log.open("a") as file:
            file.write(
                f"{run.torch.device} {'node' if os.getpid() == node_pid else 'child'} {os.environ[VISIBLE_GPUS]}\n"
            )
        return objective

    monkeypatch.setenv(VISIBLE_GPUS, "4,6")
    node_pid = os.getpid()
    monkeypatch.setattr(Objective, "from_run", load)
    layout = SlotLayout(1, objective.dimension)
    with (tmp_path / "slots").open("w+b") as file:
        file.truncate(layout.size)
        slots = layout.map(file.fileno())
    run = replace(RUN, torch=TorchConfig("cuda"))
    host = node.HostContext(
        run, [], {}, objective.tensors, slots, b"", tmp_path, tmp_path, gpus=("4", "6"), local_rank=1
    )
    backend = node._make_backend(host, NodePlacement("w0", "worker", 0, 0, "w0"))
    backend._jobs._socket.close()  # this ends the training process
    assert np.array_equal(backend.initial, objective.initial)
    assert sorted(log.read_text().splitlines()) == ["cpu node 4,6", "cuda child 6"]
