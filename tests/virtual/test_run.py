"""Whole runs in a guest: the records, against the papers' equations and against each other."""

from __future__ import annotations

import json
from dataclasses import replace
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from testbed.analysis.measures.energy import energy_frame
from testbed.record import load_results
from testbed.record.run_dir import RunFolder
from testbed.spec.sections.power import Power
from testbed.spec.spec_yaml import read_spec_yaml
from testbed.workload.layout import dimension
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from tests.virtual.small import carry_out, small

BYTES = 4 * dimension("mlp", "digits")


@pytest.fixture(scope="module")
def folders(kernel: Path, tmp_path_factory: pytest.TempPathFactory) -> dict[str, RunFolder]:
    """One run of each algorithm, side by side."""
    runs = [small("ssgd"), small("fedavg", hyper={"local_steps": 5})]
    done, _ = carry_out(kernel, tmp_path_factory.mktemp("results"), runs)
    for folder in done:
        assert folder.failure is None, folder.failure
    return dict(zip(("ssgd", "fedavg"), done, strict=True))


def table(folder: RunFolder, name: str) -> pd.DataFrame:
    return pd.read_parquet(folder.table(name))


def test_a_run_leaves_its_whole_folder(folders: dict[str, RunFolder]) -> None:
    folder = folders["ssgd"]
    assert {path.name for path in folder.path.iterdir()} == {
        "spec.yaml", "env.json", "fidelity.json", "profile.json", "metrics.parquet", "notes.parquet", "spans.parquet",
        "messages.parquet", "links.parquet", "connections.parquet", "changes.parquet", "classes.parquet",
        "by_worker.parquet", "DONE",
    }  # fmt: skip
    assert read_spec_yaml((folder.path / "spec.yaml").read_text()) == small("ssgd")
    assert json.loads((folder.path / "env.json").read_text())["packages"]["torch"]
    assert [stamp["state"] for stamp in json.loads((folder.path / "profile.json").read_text())] == [
        "booted", "built", "probed", "ready", "training", "done", "evaluated",
    ]  # fmt: skip


def test_every_pair_and_every_link_was_measured(folders: dict[str, RunFolder]) -> None:
    found = json.loads((folders["ssgd"].path / "fidelity.json").read_text())
    assert found["degraded"] == []
    assert len(found["round_trips"]) == 4 * 3
    for trip in found["round_trips"]:
        assert trip["measured"] == pytest.approx(trip["expected"], abs=1e-4)
    expected = {round(flow["expected"]) for flow in found["goodputs"]}
    assert expected == {round(rate * 1448 / 1514) for rate in (20e6, 10e6, 5e6)}
    for flow in found["goodputs"]:
        assert flow["measured"] == pytest.approx(flow["expected"], rel=0.01)


def test_ssgd_over_tcp_learns_what_one_process_learns(folders: dict[str, RunFolder]) -> None:
    run = small("ssgd")
    one = Objective(run.workload, workers=3, seed=run.seed)
    model, optimiser = one.initial.copy(), Optimiser(run.workload)
    losses = {}
    metrics = table(folders["ssgd"], "metrics")
    for version in range(int(metrics["version"].max()) + 1):
        losses[version] = one.evaluate(model, 0, 359).losses.sum() / 359
        together = np.concatenate([one._batches[rank][version] for rank in range(3)])
        optimiser.step(model, one.gradient_of(model, together)[0], run.workload.lr)
    assert len(metrics) >= 6
    for row in metrics.itertuples():
        assert row.loss == pytest.approx(losses[row.version], abs=1e-4)
        assert row.samples == row.version * 3 * 16


def test_snapshots_are_as_far_apart_as_asked(folders: dict[str, RunFolder]) -> None:
    metrics = table(folders["fedavg"], "metrics")
    assert metrics["time"].iloc[0] < 1e-3 and metrics["version"].iloc[0] == 0
    assert (np.floor(metrics["time"].iloc[:-1]).diff().dropna() >= 1).all()
    uploads = table(folders["fedavg"], "messages").query("tag == 'trained'").groupby("version").size()
    assert metrics["version"].iloc[-1] == (uploads == 3).sum()  # the last row is the model of the last complete round


def test_a_transfer_takes_what_the_link_allows(folders: dict[str, RunFolder]) -> None:
    messages = table(folders["fedavg"], "messages")
    models = messages[(messages["tag"] == "model") & (messages["target"] == "w3")]
    assert (models["bytes"] == BYTES + 48).all()  # a header of 32 bytes, the tag, and a gap up to a multiple of 16
    # 5 Mbit/s and 40 ms one way: nothing arrives before propagation and serialisation.
    frames = BYTES + 48 + np.ceil((BYTES + 48) / 1448) * 66
    floor = 0.040 + 8 * frames / 5e6
    taken = models["arrived"] - models["sent"]
    assert taken.min() > floor
    assert taken.min() < floor + 0.090  # one more round trip: the first window does not hold a whole model


def test_steps_take_their_modelled_time(folders: dict[str, RunFolder]) -> None:
    spans = table(folders["fedavg"], "spans")
    compute = spans[spans["phase"] == "compute"].iloc[:-6]
    mean = (compute["end"] - compute["start"]).groupby(compute["node"]).mean()
    # Five steps of 20 ms, jitter sigma 0.1: ten rounds average to within 5 %.
    assert mean["w1"] == pytest.approx(0.100, rel=0.05)
    assert mean["w3"] == pytest.approx(0.200, rel=0.05)


def test_energy_is_watts_times_seconds_and_joules_times_megabytes(folders: dict[str, RunFolder]) -> None:
    """Every second of a worker is either computing or waiting; SSGD's never compute two steps at once."""
    folder = folders["ssgd"]
    power = dict.fromkeys(("w1", "w2", "w3"), Power(computing=10, waiting=3, sent=5e-6, received=4e-6))
    found = energy_frame(replace(load_results(folder.path.parents[2], "small"), power=power))
    found = found[found["algorithm"] == "ssgd"].set_index("node")
    assert (found["computing"] + found["waiting"]).tolist() == pytest.approx([6, 6, 6])
    spans, messages = table(folder, "spans"), table(folder, "messages")
    for worker, used in found["energy"].items():
        steps = spans[(spans["phase"] == "compute") & (spans["node"] == worker)]
        computing = (steps["end"].fillna(6).clip(upper=6) - steps["start"]).sum()
        sent = messages[messages["source"] == worker]["bytes"].sum()
        received = messages[(messages["target"] == worker) & (messages["arrived"] <= 6)]["bytes"].sum()
        assert used == pytest.approx(10 * computing + 3 * (6 - computing) + (5 * sent + 4 * received) / 1e6)


def test_bytes_on_the_wire_are_payload_headers_and_acknowledgements(folders: dict[str, RunFolder]) -> None:
    links, messages = table(folders["ssgd"], "links"), table(folders["ssgd"], "messages")
    port = links[links["port"] == "sitew1>hub"].sort_values("time")
    assert (port["bytes"].diff().dropna() >= 0).all()
    wire = port["bytes"].iloc[-1] - port["bytes"].iloc[0]
    payload = messages[messages["source"] == "w1"]["bytes"].sum()
    # 66 bytes of headers on 1448 of payload, and an acknowledgement of 66 for every two segments down.
    assert wire == pytest.approx(payload * (1 + 66 / 1448 + 66 / 2896), rel=0.05)


def test_messages_tcp_and_ports_agree_on_what_was_sent(folders: dict[str, RunFolder]) -> None:
    for folder in folders.values():
        found = json.loads((folder.path / "fidelity.json").read_text())["sent"]
        assert len(found["ports"]) == 6 and all(port["agree"] for port in found["ports"])
        assert any(port["tcp"] == port["wire"] > 100_000 for port in found["ports"])  # to the byte, where all is quiet
        assert 0 < found["tcp"] - found["sent_again"] - found["messages"] < 0.05 * found["tcp"]  # what has not arrived


def test_ports_are_read_every_second_at_least(folders: dict[str, RunFolder]) -> None:
    links = table(folders["ssgd"], "links")
    port = links[links["port"] == "sitew3>hub"]
    assert port["time"].diff().max() <= 1 and 0.05 < port["utilisation"].max() <= 1.01 and port["queue"].max() > 0


def test_every_run_of_another_seed_differs(kernel: Path, tmp_path: Path, folders: dict[str, RunFolder]) -> None:
    done, _ = carry_out(kernel, tmp_path, [small("ssgd", seed=2)])
    assert not table(done[0], "metrics").equals(table(folders["ssgd"], "metrics"))
