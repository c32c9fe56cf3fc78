"""Tests for the correctness and consistency of results recorded by the virtual engine."""

import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from testbed.analysis.measures.cost.energy import build_energy_frame
from testbed.record import load_results
from testbed.record.run_dir import RunDir
from testbed.spec.horizon import Horizon
from testbed.spec.sections.power import Power
from testbed.spec.spec_yaml import read_spec_yaml
from testbed.workload.layout import count_parameters
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from tests.support.small_runs import LOSSY_STAR, make_scenario_run, make_small_run, run_virtual

BYTES = 4 * count_parameters("mlp", "digits")


@pytest.fixture(scope="module")
def finished_runs(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, RunDir]:
    """Result directories of an SSGD run and a FedAvg run."""
    runs = [make_small_run("ssgd"), make_small_run("fedavg", hyper={"local_steps": 5})]
    run_dirs, _ = run_virtual(kernel, tmp_path_factory.mktemp("results"), runs)
    for run_dir in run_dirs:
        assert run_dir.failure is None, run_dir.failure
    return dict(zip(("ssgd", "fedavg"), run_dirs, strict=True))


def read_table(run_dir: RunDir, name: str) -> pd.DataFrame:
    return pd.read_parquet(run_dir.table_path(name))


def test_writes_all_result_files(finished_runs: dict[str, RunDir]) -> None:
    run_dir = finished_runs["ssgd"]
    assert {path.name for path in run_dir.path.iterdir()} == {
        "spec.yaml", "env.json", "fidelity.json", "profile.json", "metrics.parquet", "notes.parquet", "spans.parquet",
        "messages.parquet", "links.parquet", "connections.parquet", "changes.parquet", "classes.parquet",
        "by_worker.parquet", "DONE",
    }  # fmt: skip
    assert read_spec_yaml((run_dir.path / "spec.yaml").read_text()) == make_small_run("ssgd")
    assert json.loads((run_dir.path / "env.json").read_text())["packages"]["torch"]
    assert [stamp["state"] for stamp in json.loads((run_dir.path / "profile.json").read_text())] == [
        "booted", "built", "probed", "ready", "training", "done", "evaluated",
    ]  # fmt: skip


def test_probes_all_pairs_and_links(finished_runs: dict[str, RunDir]) -> None:
    result = json.loads((finished_runs["ssgd"].path / "fidelity.json").read_text())
    assert result["degraded"] == []
    assert len(result["round_trips"]) == 4 * 3
    for trip in result["round_trips"]:
        assert trip["measured"] == pytest.approx(trip["expected"], abs=1e-4)
    expected = {round(flow["expected"]) for flow in result["goodputs"]}
    assert expected == {round(rate * 1448 / 1514) for rate in (20e6, 10e6, 5e6)}
    for flow in result["goodputs"]:
        assert flow["measured"] == pytest.approx(flow["expected"], rel=0.01)


def test_ssgd_matches_single_process(finished_runs: dict[str, RunDir]) -> None:
    run = make_small_run("ssgd")
    objective = Objective(run.workload, workers=3, seed=run.seed)
    model, optimiser = objective.initial.copy(), Optimiser(run.workload)
    losses = {}
    metrics = read_table(finished_runs["ssgd"], "metrics")
    for version in range(int(metrics["version"].max()) + 1):
        losses[version] = objective.evaluate(model, 0, 359).losses.sum() / 359
        batch = np.concatenate([objective._batches[rank][version] for rank in range(3)])
        optimiser.step(model, objective.compute_gradient(model, batch)[0], run.workload.lr)
    assert len(metrics) >= 6
    for row in metrics.itertuples():
        assert row.loss == pytest.approx(losses[row.version], abs=1e-4)
        assert row.samples == row.version * 3 * 16


def test_snapshot_interval(finished_runs: dict[str, RunDir]) -> None:
    metrics = read_table(finished_runs["fedavg"], "metrics")
    assert metrics["time"].iloc[0] < 1e-3 and metrics["version"].iloc[0] == 0
    assert (np.floor(metrics["time"].iloc[:-1]).diff().dropna() >= 1).all()
    uploads = read_table(finished_runs["fedavg"], "messages").query("tag == 'trained'").groupby("version").size()
    assert metrics["version"].iloc[-1] == (uploads == 3).sum()  # the last row is the model of the last complete round


def test_transfer_time_matches_link(finished_runs: dict[str, RunDir]) -> None:
    messages = read_table(finished_runs["fedavg"], "messages")
    models = messages[(messages["tag"] == "model") & (messages["target"] == "w3")]
    assert (models["bytes"] == BYTES + 48).all()  # 32-byte header and tag, padded to a multiple of 16
    # 5 Mbit/s and 40 ms one way: nothing arrives before propagation and serialisation.
    frames = BYTES + 48 + np.ceil((BYTES + 48) / 1448) * 66
    floor = 0.040 + 8 * frames / 5e6
    durations = models["arrived"] - models["sent"]
    assert durations.min() > floor
    assert durations.min() < floor + 0.090  # one more round trip: the first window does not hold a whole model


def test_step_time_matches_model(finished_runs: dict[str, RunDir]) -> None:
    spans = read_table(finished_runs["fedavg"], "spans")
    compute = spans[spans["phase"] == "compute"].iloc[:-6]
    mean = (compute["end"] - compute["start"]).groupby(compute["node"]).mean()
    # Five steps of 20 ms, jitter sigma 0.1: ten rounds average to within 5%.
    assert mean["w1"] == pytest.approx(0.100, rel=0.05)
    assert mean["w3"] == pytest.approx(0.200, rel=0.05)


def test_energy_accounting(finished_runs: dict[str, RunDir]) -> None:
    """A worker is always either computing or waiting, and SSGD steps never overlap."""
    run_dir = finished_runs["ssgd"]
    power = dict.fromkeys(("w1", "w2", "w3"), Power(computing=10, waiting=3, sent=5e-6, received=4e-6))
    result = build_energy_frame(replace(load_results(run_dir.path.parents[2], "small"), power=power))
    result = result[result["algorithm"] == "ssgd"].set_index("node")
    assert (result["computing"] + result["waiting"]).tolist() == pytest.approx([6, 6, 6])
    spans, messages = read_table(run_dir, "spans"), read_table(run_dir, "messages")
    for worker, energy in result["energy"].items():
        steps = spans[(spans["phase"] == "compute") & (spans["node"] == worker)]
        computing = (steps["end"].fillna(6).clip(upper=6) - steps["start"]).sum()
        sent = messages[messages["source"] == worker]["bytes"].sum()
        received = messages[(messages["target"] == worker) & (messages["arrived"] <= 6)]["bytes"].sum()
        assert energy == pytest.approx(10 * computing + 3 * (6 - computing) + (5 * sent + 4 * received) / 1e6)


def test_wire_bytes_include_headers_and_acks(finished_runs: dict[str, RunDir]) -> None:
    links, messages = read_table(finished_runs["ssgd"], "links"), read_table(finished_runs["ssgd"], "messages")
    port = links[links["port"] == "sitew1>hub"].sort_values("time")
    assert (port["bytes"].diff().dropna() >= 0).all()
    wire = port["bytes"].iloc[-1] - port["bytes"].iloc[0]
    payload = messages[messages["source"] == "w1"]["bytes"].sum()
    # 66 bytes of headers on 1448 of payload, and an acknowledgement of 66 for every two segments down.
    assert wire == pytest.approx(payload * (1 + 66 / 1448 + 66 / 2896), rel=0.05)


def test_message_tcp_and_port_counters_agree(finished_runs: dict[str, RunDir]) -> None:
    for run_dir in finished_runs.values():
        result = json.loads((run_dir.path / "fidelity.json").read_text())["sent"]
        assert len(result["ports"]) == 6 and all(port["agree"] for port in result["ports"])
        assert any(port["tcp"] == port["wire"] > 100_000 for port in result["ports"])  # exact on an idle port
        assert 0 < result["tcp"] - result["sent_again"] - result["messages"] < 0.05 * result["tcp"]  # bytes in flight


def test_ports_are_sampled_every_second(finished_runs: dict[str, RunDir]) -> None:
    links = read_table(finished_runs["ssgd"], "links")
    port = links[links["port"] == "sitew3>hub"]
    assert port["time"].diff().max() <= 1 and 0.05 < port["utilisation"].max() <= 1.01 and port["queue"].max() > 0


@pytest.mark.slow
def test_seed_changes_results(kernel: Path, tmp_path: Path, finished_runs: dict[str, RunDir]) -> None:
    run_dirs, _ = run_virtual(kernel, tmp_path, [make_small_run("ssgd", seed=2)])
    assert not read_table(run_dirs[0], "metrics").equals(read_table(finished_runs["ssgd"], "metrics"))


@pytest.mark.slow
def test_seed_also_changes_the_jitter_of_links(kernel: Path, tmp_path: Path) -> None:
    """The scenario draws no random numbers of its own."""
    runs = [make_scenario_run("ping_pong", 2, network=LOSSY_STAR, seed=seed) for seed in (1, 2)]
    run_dirs, _ = run_virtual(kernel, tmp_path, runs)
    first, second = (read_table(run_dir, "messages")["arrived"] for run_dir in run_dirs)
    assert (first - second).abs().max() > 0.001


@pytest.mark.slow
def test_run_stops_soon_after_its_target(kernel: Path, tmp_path: Path) -> None:
    """The target is checked every 0.5 s, and the nodes then get one second's notice."""
    run = make_small_run("fedavg", horizon=Horizon(12, 0.5, 0.5, until_target=True))
    (run_dir,), _ = run_virtual(kernel, tmp_path, [run])
    metrics = read_table(run_dir, "metrics")
    reached = metrics["time"][metrics["accuracy"] >= 0.5].min()
    assert reached + 1 <= read_table(run_dir, "links")["time"].max() <= reached + 1.5 < 12
