"""Tests of compressed message sizes and of the time charged for compression and aggregation."""

from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from testbed.api import (
    Algorithm,
    Node,
    NoHyper,
    PeerLostError,
    count_sparse_bytes,
    count_top_k,
    sparse_vector,
    top_k,
)
from testbed.engines.sim.trial import Trial, trial
from testbed.network.model import Tcp
from testbed.node.algorithm_loader import find_algorithm
from testbed.record.spec_diff import diff_specs
from testbed.runner.loading import read_document
from testbed.spec.parsing.diagnostics import SpecError
from testbed.spec.parsing.yaml_loader import Document
from testbed.spec.run import AlgorithmConfig, Compute, Failure, RunSpec
from testbed.spec.spec_yaml import read_spec_yaml, write_spec_yaml
from tests.support.heterogeneous import NAMES, SETTINGS

pytestmark = pytest.mark.exhaustive

# ResNet-18 for CIFAR-10: each convolution as (output channels, input channels x kernel area), then the linear layer.
MATRICES = [(64, 27), *[(64, 576)] * 4]
for width in (128, 256, 512):
    MATRICES += [(width, 9 * width // 2), *[(width, 9 * width)] * 3, (width, width // 2)]
VECTORS = 2 * sum(rows for rows, _ in MATRICES) + 10
MATRICES.append((10, 512))
POWERSGD_BYTES = 4 * (2 * sum(rows + columns for rows, columns in MATRICES) + VECTORS)
HEADER = 64


def build_run(compute: dict[str, Any] | None = None, **workload: Any) -> RunSpec:
    experiment = {
        "engine": "sim",
        "network": {"preset": "star", "workers": 4, "links": {"bandwidth": "100 Gbit/s", "delay": "1 ms"}},
        "workload": {"data": "digits", "model": "softmax", "batch_size": 16, "lr": 0.01, **workload},
        "compute": {"step": "20 ms", **(compute or {})},
        "algorithms": ["ssgd"],
        "horizon": {"time": "1 s", "evaluate_every": "1 s", "target": "80%"},
        "sim": {"slow_start": False},
    }
    return read_document(Document("costs", experiment), Path("costs.yaml")).runs[0]


def simulate(name: str, run: RunSpec, horizon: float = 0.3, **hyper: Any) -> Trial:
    algorithm = find_algorithm(AlgorithmConfig(name, name))
    sections = {key: getattr(run, key) for key in ("network", "tcp", "workload", "compute", "sim")}
    return trial(algorithm, algorithm.Hyper(**hyper), horizon=horizon, **sections)


def find_first_round(result: Trial) -> float:
    return min(snapshot.time for snapshot in result.snapshots if snapshot.version == 1)


@pytest.mark.parametrize(("model", "scale", "streams"), [("softmax", 1, 1), ("mlp", 0.002, 1), ("mlp", 0.002, 3)])
def test_powersgd_sends_the_factors_of_resnet18(model: str, scale: float, streams: int) -> None:
    assert sum(rows * columns for rows, columns in MATRICES) + VECTORS == 11_173_962
    for ring_pacing in (True, False):  # on these links, only the unpaced ring splits shards, which adds metadata
        tcp = Tcp(streams=streams, ring_pacing=ring_pacing)
        messages = simulate(
            "powersgd", replace(build_run(model=model, payload="resnet18", scale=scale), tcp=tcp)
        ).messages
        first = [row for row in messages if row["tag"][1:4] == " 1\0" and row["source"] == "w1"]
        sent = sum(row["bytes"] - streams * HEADER for row in first)
        num_shards = len({(row["tag"], row["version"]) for row in first})
        metadata = 0 if ring_pacing else 16 * (len(first) - num_shards)
        assert -6 <= sent - 2 * 3 / 4 * POWERSGD_BYTES * scale <= 6 + metadata


@pytest.mark.parametrize(
    ("name", "hyper"),
    [
        ("powersgd", {"rank": 12}),
        ("demo", {}),
        ("dgc", {"warm_up": 3}),
        ("sparseloco", {"local_steps": 2}),
        ("allreduce", {"bits": 1, "chunks": 2}),
        ("streaming_diloco", {"bits": 2, "local_steps": 4, "delay": 1}),
        ("decoupled_diloco", {"local_steps": 4}),
        ("decoupled_diloco", {"local_steps": 4, "bits": 4}),
    ],
)
def test_named_payload_matches_real_model_sizes(name: str, hyper: dict[str, Any]) -> None:
    def list_sizes(run: RunSpec) -> list[int]:
        return sorted(row["bytes"] for row in simulate(name, run, **hyper).messages)

    trained = list_sizes(build_run(data="fashion-mnist", model="lenet"))
    assert len(trained) > 30
    assert list_sizes(build_run(payload="lenet")) == pytest.approx(trained, abs=16)


@pytest.mark.parametrize("bits", [None, 2, 32])
@pytest.mark.parametrize(("size", "count"), [(5, 9), (4096, 1), (4099, 7), (50_000, 333)])
def test_sparse_byte_count_matches_encoder(size: int, count: int, bits: int | None) -> None:
    vector = np.random.default_rng(0).standard_normal(size, np.float32)
    indices = top_k(vector, count)
    message = sparse_vector(indices, vector[indices], bits=bits)
    assert count_sparse_bytes(count_top_k(size, count), size, bits=bits) == message.nbytes


def test_payload_shapes_are_stored_and_compared_if_present() -> None:
    named = build_run({"compression": {"dct": "1 GB/s"}}, payload="resnet18")
    assert read_spec_yaml(write_spec_yaml(named)) == named
    assert not diff_specs(replace(named, workload=replace(named.workload, payload_shapes=None)), named)
    assert diff_specs(replace(named, workload=build_run(payload="44695848 B").workload), named)


@pytest.mark.parametrize("scale", [1, 0.01])
@pytest.mark.parametrize(
    ("name", "hyper", "compute", "models"),
    [
        ("ssgd", {}, {"aggregation": "10 MB/s"}, 1 + 4),  # workers store the model, the server sums four gradients
        ("allreduce", {"chunks": 1}, {"aggregation": "10 MB/s"}, 2 * 3 / 4),
        ("allreduce", {"chunks": 1, "bits": 4}, {"compression": {"quantisation": "10 MB/s"}}, 1 + 1 / 4),
        ("allreduce", {}, {"compression": "10 MB/s"}, 0),
        ("powersgd", {}, {"compression": {"low_rank": "10 MB/s"}}, 1),
        ("powersgd", {}, {"compression": {"top_k": "10 MB/s"}}, 0),
        ("demo", {}, {"compression": {"dct": "10 MB/s"}}, 1),
        ("slim_dp", {}, {"compression": "10 MB/s"}, 1),
        ("sparseloco", {"local_steps": 2}, {"compression": "10 MB/s"}, 1),
        ("dgc", {}, {"compression": "10 MB/s", "slowdown": 3}, 3),
    ],
)
def test_round_time_includes_processing_cost(
    name: str, hyper: dict[str, Any], compute: dict[str, Any], models: float, scale: float
) -> None:
    def measure_cost(**settings: Any) -> float:
        sections = {"slowdown": compute.get("slowdown", 1)}, compute
        runs = [replace(build_run(section, payload="1 MB", scale=scale), **settings) for section in sections]
        free, charged = (find_first_round(simulate(name, run, 0.6, **hyper)) for run in runs)
        return charged - free

    if name == "allreduce" and "aggregation" in compute:
        # Summing one piece hides the latency of the next: at most 2 ms in each of the six steps.
        assert 0.1 * models - 6 * 0.002 <= measure_cost() <= 0.1 * models + 1e-3
        cost = measure_cost(tcp=Tcp(ring_pacing=True))  # on these links, a paced ring sends whole shards
    else:
        cost = measure_cost()
    assert cost == pytest.approx(0.1 * models, abs=1e-3)


@pytest.mark.parametrize("name", NAMES)
def test_every_algorithm_makes_progress_with_both_costs(name: str) -> None:
    run = build_run({"compression": "100 MB/s", "aggregation": "100 MB/s"}, payload="lenet")
    result = simulate(name, run, 1.5, **SETTINGS.get(name, {}))
    assert any(snapshot.time > 0.75 for snapshot in result.snapshots)
    assert any(row["phase"] == "aggregate" for row in result.spans) == bool(result.messages)


def test_aggregation_queue_preserves_order_after_sender_failure() -> None:
    events: list[int | str] = []

    class Pair(Algorithm[NoHyper]):
        async def worker(self, node: Node) -> None:
            if node.rank:
                await node.send("w1", "data", node.initial_model(), version=1)
                await node.send("w1", "data", node.initial_model()[:0], version=2)
                await node.sleep(10)
            try:
                while True:
                    events.append((await node.recv("data", "w2")).version)
            except PeerLostError:
                events.append("lost")

    trial(Pair, workers=2, horizon=3, compute=Compute(0.02, aggregation=8e4), failures=(Failure("w2", 0.5),))
    assert events == [1, 2, "lost"]


@pytest.mark.parametrize(
    ("compute", "message"),
    [
        ({"aggregation": 5}, "compute.aggregation: 5 has no unit"),
        ({"aggregation": "1 bit/s"}, "at least 1 kB/s"),
        ({"compression": "0 GB/s"}, "greater than 0"),
        ({"compression": {"topk": "1 GB/s"}}, 'did you mean "top_k"'),
        ({"compression": {"dct": "1 ms"}}, "compute.compression.dct: .* is a duration"),
    ],
)
def test_invalid_throughputs_are_rejected(compute: dict[str, Any], message: str) -> None:
    with pytest.raises(SpecError, match=message):
        build_run(compute)
