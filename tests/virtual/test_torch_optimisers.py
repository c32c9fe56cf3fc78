"""With any PyTorch optimiser and scheduler, the final weights equal those of a plain loop, on both engines."""

from functools import partial

import pytest
import torch

from tests.support.optimiser_project import BATCH_SIZE, NUM_WORKERS, read_weights, run_loop, run_project, write_project

STEPS = 12
LOCAL_STEPS = 4
CLIP = 0.8
ALGORITHMS = [
    "ssgd",
    {"fedavg": {"local_steps": LOCAL_STEPS}},
    {"fedavg": {"local_steps": LOCAL_STEPS, "label": "kept", "optimiser_state": "keep"}},
    {"diloco": {"local_steps": LOCAL_STEPS}},
]
CASES = {
    "groups": ({"optimizer": "./user.py:groups", "optimizer_options": {"decay": 0.1}, "lr": 0.1}, {"decay": 0.1}),
    "rmsprop": ({"optimizer": "rmsprop", "momentum": 0.5, "optimizer_options": {"alpha": 0.9}, "lr": 0.003}, {}),
    "muon": ({"optimizer": "muon", "weight_decay": 0.1, "optimizer_options": {"adamw_lr": 0.004}, "lr": 0.02}, {}),
    "one_cycle": ({"optimizer": "./user.py:one_cycle", "lr": 0.02}, {}),
}


@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=pytest.mark.slow if name == "groups" else pytest.mark.exhaustive) for name in CASES],
)
@pytest.mark.usefixtures("kernel")
def test_weights_equal_a_plain_loop(tmp_path, name):
    user = write_project(tmp_path)
    workload, options = CASES[name]
    sections = {"algorithms": ALGORITHMS, "horizon": {"samples": STEPS * BATCH_SIZE * NUM_WORKERS}}
    simulated, emulated = (
        run_project(tmp_path, {**workload, "clip": CLIP}, name=engine, engine=engine, **sections)
        for engine in ("sim", "virtual")
    )

    configure = partial(getattr(user, name), lr=workload["lr"], **options)
    initial = torch.nn.utils.parameters_to_vector(user.Transformer().parameters())
    for label in ("ssgd", "fedavg", "kept", "diloco"):
        loop = partial(run_loop, user, configure, label, STEPS, LOCAL_STEPS, CLIP)
        expected = loop()
        distance = (expected - initial).norm()
        tolerance = max(3 * (loop(noise=2e-7) - expected).norm(), 2e-5 * distance)
        assert tolerance < 0.03 * distance
        weights = read_weights(simulated, label, user.Transformer())
        assert (weights - expected).norm() < tolerance, label
        assert (weights - read_weights(emulated, label, user.Transformer())).norm() < tolerance, label


@pytest.mark.exhaustive
@pytest.mark.usefixtures("kernel")
def test_engines_agree_after_a_restart(tmp_path):
    """AllReduce copies the state to the restarted worker, whereas the others start with a new one."""
    user = write_project(tmp_path)
    workload = {"optimizer": "./user.py:groups", "lr": 0.1, "lr_cosine": "100%"}
    sections = {
        "algorithms": [{"allreduce": {"quorum": 2}}, {"nbsync": {"quorum": 2}}, "local"],
        "failures": {"w2": {"at": "0.45 s", "duration": "0.31 s"}},
        "horizon": {"time": "1.55 s"},
    }
    results = [run_project(tmp_path, workload, name=engine, engine=engine, **sections) for engine in ("sim", "virtual")]
    initial = torch.nn.utils.parameters_to_vector(user.Transformer().parameters())
    for label in ("allreduce", "nbsync", "local"):
        simulated, emulated = (read_weights(item, label, user.Transformer()) for item in results)
        assert (simulated - emulated).norm() < 0.02 * (simulated - initial).norm(), label
