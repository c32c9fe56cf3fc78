"""`local_epochs`, client sampling in SCAFFOLD and FedBuff, and noise at the server."""

from dataclasses import fields

import numpy as np
import pytest

from testbed.spec.run import Failure
from tests.support.heterogeneous import NAMES, SETTINGS
from tests.support.quadratic import Quadratic, get_models, get_notes, load_builtin, solve_builtin

LOCAL = [name for name in NAMES if "local_steps" in {field.name for field in fields(load_builtin(name).Hyper)}]


def make_problem(*sizes):
    problem = Quadratic(len(sizes))
    problem.parts = [np.arange(size) for size in sizes]
    return problem


@pytest.mark.parametrize("name", LOCAL)
def test_epochs_equal_the_corresponding_steps(name):
    """1.5 passes over 120 samples in batches of 16 take 12 steps."""
    hyper = {key: value for key, value in SETTINGS.get(name, {}).items() if key != "local_steps"}
    hyper |= {"momentum": "local"} if name == "dpsgd" else {}
    by_steps, by_epochs = (
        solve_builtin(name, hyper | length, workers=3, problem=make_problem(120, 120, 120), step=0.005, horizon=0.6)[0]
        for length in ({"local_steps": 12}, {"local_epochs": 1.5})
    )
    assert by_steps.spans and (by_steps.messages, by_steps.spans) == (by_epochs.messages, by_epochs.spans)


@pytest.mark.parametrize("name", ["fedavg", "fedprox"])
def test_each_worker_passes_over_its_own_data(name):
    hyper = {"local_epochs": 2} | ({"proximal": 0} if name == "fedprox" else {})
    result, problem = solve_builtin(name, hyper, workers=3, problem=make_problem(3, 40, 161), horizon=0.6)
    local = [problem.run_local_sgd(problem.initial, rank, steps) for rank, steps in enumerate((1, 5, 21))]
    np.testing.assert_allclose(get_models(result, "server")[1], np.average(local, 0, (3, 40, 161)), atol=1e-5)


def test_workers_that_must_stay_in_step_use_the_mean_size():
    result, _ = solve_builtin(
        "dpsgd", {"momentum": "local", "local_epochs": 1}, workers=2, problem=make_problem(16, 80), horizon=1
    )
    assert sorted({row["version"] for row in result.messages})[:3] == [3, 6, 9]


def test_sampled_scaffold_follows_the_paper():
    """Algorithm 1 with option II, in which the server adds |S| / N times the mean change of the c_i."""
    result, problem = solve_builtin("scaffold", {"fraction": 0.4, "local_steps": 3}, workers=5, horizon=1.5)
    x, c, controls = problem.initial.astype(float), 0.0, [0.0] * 5
    for version in range(1, 9):
        ranks = [
            int(row["source"][1:]) - 1 for row in result.messages if (row["tag"], row["version"]) == ("own", version)
        ]
        assert len(ranks) == 2
        models, changes = [], []
        for rank in ranks:
            y = x
            for _ in range(3):
                y = y - 0.1 * (problem.exact_grad(y, rank) - controls[rank] + c)
            models.append(y)
            changes.append((x - y) / (3 * 0.1) - c)
            controls[rank] = controls[rank] + changes[-1]
        x, c = np.mean(models, axis=0), c + 2 / 5 * np.mean(changes, axis=0)
        np.testing.assert_allclose(get_models(result, "server")[version], x, atol=1e-4)


@pytest.mark.parametrize("failures", [(), tuple(Failure(f"w{rank}", 1.0) for rank in range(1, 7))])
def test_fedbuff_keeps_its_concurrency(failures):
    result, _ = solve_builtin("fedbuff", {"fraction": 0.3}, workers=10, step=0.05, horizon=12, failures=failures)
    spans = [span for span in result.spans if span["phase"] == "compute"]
    counts = [sum(span["start"] <= time < span["end"] for span in spans) for time in np.arange(2, 11, 0.01)]
    assert max(counts) == np.median(counts) == 3
    assert len({span["node"] for span in spans if span["start"] > 1}) == 10 - len(failures)


@pytest.mark.parametrize("name", ["fedavg", "fedprox", "ssgd"])
def test_server_adds_noise_to_the_unweighted_mean(name):
    plain, noisy = (
        solve_builtin(name, {"dp_clip": 2.0, **hyper}, problem=make_problem(*sizes), horizon=0.3)[0]
        for hyper, sizes in (({}, [10] * 4), ({"dp_server_noise": 0.001}, [1, 1, 1, 1000]))
    )
    noise = get_models(noisy, "server")[1] - get_models(plain, "server")[1]
    assert noise.std() == pytest.approx(0.001 * 2 / 4 * (0.1 if name == "ssgd" else 1), rel=0.1)  # 650 values
    assert len(get_notes(noisy, "dp_server_noise")) == 4 * (len(noisy.snapshots) - 1)


def test_server_noise_is_scaled_by_the_number_of_sampled_workers():
    """m = 2 of 8 workers are sampled, so z S / m = 0.01 * 3 / 2. Without local steps, only noise changes the model."""
    hyper = {"fraction": 0.25, "local_steps": 0, "dp_clip": 3.0, "dp_server_noise": 0.01}
    result, problem = solve_builtin("fedavg", hyper, workers=8, horizon=0.3)
    noise = get_models(result, "server")[1] - problem.initial
    assert noise.std() == pytest.approx(0.015, rel=0.1)  # 650 values


@pytest.mark.parametrize(
    "hyper", [{"aggregator": "median"}, {"worker_momentum": 0.5}, {"dp_clip": None}, {"normalise": True}]
)
def test_server_noise_rejects_options_that_void_its_guarantee(hyper):
    with pytest.raises(ValueError, match="dp_server_noise"):
        load_builtin("fedprox").Hyper(**{"dp_clip": 1, "dp_server_noise": 1} | hyper)
