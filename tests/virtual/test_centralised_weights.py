"""The weights of the centralised reference equal those of a plain loop, on both engines."""

import math

import numpy as np
import pytest
import torch

from testbed.spec.rng import RngStream, make_rng
from tests.support.site_data import LR, SIZES, compute_gradient, descend, run_sites, write_sites

NUM_SAMPLES = sum(train for train, _ in SIZES.values())
ENGINES = ["sim", pytest.param("virtual", marks=pytest.mark.slow)]
BATCH_NORM = """
import torch

def build_model(data):
    return torch.nn.Sequential(torch.nn.BatchNorm1d(4), torch.nn.Linear(4, 2))
"""


@pytest.fixture(params=ENGINES)
def engine(request):
    if request.param == "virtual":
        request.getfixturevalue("kernel")
    return request.param


def train(directory, engine, entry, workload=(), **sections):
    """Return the final weights, with the bias as their last row."""
    workload = {"model": f"{directory}/task.py:build_model", "save_model": True, **dict(workload)}
    results = run_sites(directory, workload, algorithms=[{"centralised": entry}], engine=engine, **sections)
    assert results.messages.empty
    state = results.state_dict("centralised", seed=1)
    return torch.vstack([state["weight"].T, state["bias"]]).numpy()


@pytest.mark.parametrize("average", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_equals_a_pytorch_loop(tmp_path, engine, average):
    tables = write_sites(tmp_path)
    batch_size, epochs = 16, 3
    workload = {"momentum": 0.9, "lr_cosine": f"{epochs} epochs", "flip_labels": 1, "weight_decay": 0.01}
    compute = {"step": "100 ms", "slowdown": [2, 3, 1]}  # the worker whose own labels are flipped trains
    entry = {"batch_size": batch_size, "average": average}
    weights = train(tmp_path, engine, entry, workload, compute=compute, horizon={"epochs": epochs})

    rows = torch.tensor(np.vstack([tables[site, "train"] for site in sorted(SIZES)]), dtype=torch.float32)
    order = np.concatenate([make_rng(1, RngStream.ORDER, 0, i).permutation(NUM_SAMPLES) for i in range(epochs + 1)])
    model = torch.nn.Linear(4, 2)
    torch.nn.init.zeros_(model.weight)
    torch.nn.init.zeros_(model.bias)
    optimiser = torch.optim.SGD(model.parameters(), lr=LR, momentum=0.9, weight_decay=0.01)
    history = []
    for start in range(0, epochs * NUM_SAMPLES, batch_size):
        cosine = (1 + math.cos(math.pi * start / (epochs * NUM_SAMPLES))) / 2
        optimiser.param_groups[0]["lr"] = LR * (0.01 + 0.99 * cosine)
        batch = rows[order[start : start + batch_size]]
        optimiser.zero_grad()
        torch.nn.functional.cross_entropy(model(batch[:, :4]), batch[:, 4].long()).backward()
        optimiser.step()
        history.append(torch.vstack([model.weight.T, model.bias]).detach().numpy())

    expected = history[-1]
    if average:  # the closed form of polynomial decay: step t has a weight of t (t + 1) ... (t + 7)
        factors = [math.perm(step + 7, 8) for step in range(1, len(history) + 1)]
        expected = np.average(history, axis=0, weights=factors)
    np.testing.assert_allclose(weights, expected, atol=2e-6)


@pytest.mark.slow
@pytest.mark.parametrize("weighting", [None, "samples", "equal"])
def test_minimises_the_weighted_loss(tmp_path, engine, weighting):
    tables = write_sites(tmp_path)
    shards = [tables[site, "train"] for site in SIZES]
    batch_size = 360 if weighting == "equal" else NUM_SAMPLES  # whole epochs of every shard
    horizon = {"samples": 10 * batch_size}
    workload = {"weighting": weighting} if weighting else {}
    weights = train(tmp_path, engine, {"batch_size": batch_size}, workload, horizon=horizon)

    by_samples = descend(np.zeros((5, 2)), np.vstack(shards), 10)
    equal = np.zeros((5, 2))
    for _ in range(10):
        equal -= LR * np.mean([compute_gradient(equal, shard) for shard in shards], axis=0)
    assert np.abs(equal - by_samples).max() > 1e-2
    np.testing.assert_allclose(weights, equal if weighting == "equal" else by_samples, atol=1e-6)


@pytest.mark.slow
def test_batch_norm_statistics_come_from_all_sites(tmp_path, engine):
    tables = write_sites(tmp_path)
    (tmp_path / "normed.py").write_text(BATCH_NORM)
    workload = {"model": f"{tmp_path}/normed.py:build_model", "save_model": True, "batch_size": 20}
    results = run_sites(tmp_path, workload, algorithms=["centralised"], engine=engine, horizon={"epochs": 1})
    pooled = np.vstack([tables[site, "train"] for site in sorted(SIZES)])[:, :4]
    order = np.concatenate([make_rng(1, RngStream.ORDER, 0, i).permutation(NUM_SAMPLES) for i in range(5)])
    mean = results.state_dict("centralised", seed=1)["0.running_mean"]
    np.testing.assert_allclose(mean, pooled[order[:1000]].mean(axis=0), atol=1e-5)  # its first 50 batches


@pytest.mark.slow
def test_scores_by_site_do_not_depend_on_the_engine(tmp_path, kernel):
    write_sites(tmp_path)
    sections = {"algorithms": ["local", "centralised"], "horizon": {"time": "2.05 s"}}
    simulated = run_sites(tmp_path, **sections).by_site
    emulated = run_sites(tmp_path, name="emulated", engine="virtual", **sections).by_site
    assert len(simulated) == len(SIZES)
    assert emulated.equals(simulated)
