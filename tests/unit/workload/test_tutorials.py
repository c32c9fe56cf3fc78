"""Tests that workloads in the style of PyTorch's tutorials are accepted, and match their authors' own loops."""

import shutil

import pytest
import torch
from torch.utils.data import default_collate

from testbed.workload.objective import Objective
from tests.support import tutorial_workloads
from tests.support.custom_workload import make_run, score
from tests.support.tutorial_workloads import TUTORIALS

NUM_STEPS, LR = 24, 0.2
QUICK = ("weights by threshold", "ordinal regression", "probabilities and logits", "losses for logging", "causal model")
NAMES = [pytest.param(name, marks=[] if name in QUICK else pytest.mark.exhaustive) for name in TUTORIALS]


def run_plain(net, loss, samples):
    """Return the loss, the outputs and the targets of some samples."""
    batch = default_collate(samples)
    if isinstance(batch, dict):
        outputs = net(**batch)
        return outputs[loss], outputs, batch["labels"]
    outputs = net(*batch[:-1])
    return loss(outputs, batch[-1]), outputs, batch[-1]


@pytest.mark.parametrize("name", NAMES)
def test_matches_the_plain_loop(tmp_path, monkeypatch, name):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("TESTBED_CONFINE", "0")  # its processes would take most of the time
    load, build, loss, is_correct = TUTORIALS[name]
    shutil.copy(tutorial_workloads.__file__, tmp_path / "user.py")
    settings = {"data": f":{load.__name__}", "model": f":{build.__name__}", "lr": LR}
    if callable(loss):
        settings["loss"] = f":{loss.__name__}"
    objective = Objective.from_run(make_run(tmp_path, "99%" if is_correct else None, **settings))

    (train, test), net = load(), build()
    net.load_state_dict(objective.export_state(objective.initial))
    optimiser = torch.optim.SGD(net.parameters(), LR)
    for step in range(NUM_STEPS):
        optimiser.zero_grad()
        run_plain(net, loss, [train[int(index)] for index in objective._batches[0][step]])[0].backward()
        optimiser.step()
    model, _ = objective.train(objective.initial, 0, 0, NUM_STEPS)
    torch.testing.assert_close(dict(objective.export_state(model)), dict(net.state_dict()), atol=1e-4, rtol=1e-3)

    row = score(objective, model)
    with torch.no_grad():
        test_loss, outputs, targets = run_plain(net.eval(), loss, [test[index] for index in range(len(test))])
    assert row.loss == pytest.approx(test_loss.item(), rel=1e-3)
    assert row.loss < score(objective).loss
    if is_correct:
        assert row.accuracy == pytest.approx(is_correct(outputs, targets).float().mean().item())
