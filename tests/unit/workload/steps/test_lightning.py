"""Tests that a module of the real Lightning package is trained with the loss of its own `training_step`."""

import pytest
import torch
from torch.nn import functional

from testbed.usercode.loader import import_file
from testbed.workload.checks import find_workload_caveats
from testbed.workload.dry_run import run_dry
from testbed.workload.objective import Objective
from tests.support import custom_workload
from tests.support.custom_workload import score

pytestmark = [pytest.mark.exhaustive, pytest.mark.filterwarnings("ignore::DeprecationWarning", "ignore::FutureWarning")]

SOURCE = """
import pytorch_lightning as pl
from torch.utils.data import StackDataset
from torchmetrics.classification import BinaryAccuracy

WEIGHTS = torch.tensor([1.0, 9.0])

def datasets(make=TensorDataset):
    arrays = {name: torch.tensor(array) for name, array in features().items()}
    return tuple(make(arrays[f"{split}_inputs"], arrays[f"{split}_labels"]) for split in ("train", "test"))

def dicts():
    return datasets(lambda x, y: StackDataset(x=x, y=y))

class WithoutForward(pl.LightningModule):
    def __init__(self):
        super().__init__()
        self.save_hyperparameters()
        self.net, self.criterion, self.accuracy = nn.Linear(4, 2), nn.CrossEntropyLoss(WEIGHTS), BinaryAccuracy()

    def training_step(self, batch, batch_idx):
        x, y = (batch["x"], batch["y"]) if isinstance(batch, dict) else batch
        logits = self.net(x)
        loss = self.criterion(logits, y)
        self.log_dict({"loss": loss, "accuracy": self.accuracy(logits.argmax(1), y)}, prog_bar=True)
        return {"loss": loss}

    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters())

class Plain(WithoutForward):
    def forward(self, x):
        return self.net(x)

    def training_step(self, batch):
        return F.cross_entropy(self(batch[0]), batch[1])

class Weighted(Plain):
    def training_step(self, batch, batch_idx):
        return F.cross_entropy(self.forward(batch[0]), batch[1], WEIGHTS)

class NeedsTrainer(Plain):
    def training_step(self, batch, batch_idx):
        self.log("lr", self.trainer.optimizers[0].param_groups[0]["lr"])
        return super().training_step(batch)

class Autoencoder(pl.LightningModule):
    def __init__(self):
        super().__init__()
        self.encoder, self.decoder = nn.Linear(4, 2), nn.Linear(2, 4)

    def training_step(self, batch, batch_idx):
        x, _ = batch
        return F.mse_loss(self.decoder(self.encoder(x)), x)

class Denoiser(pl.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = nn.Embedding(6, 6)

    def forward(self, x):
        return self.net(x)

    def training_step(self, batch):
        return F.cross_entropy(self(batch[0].masked_fill(torch.rand(batch[0].shape) < 0.5, 5)).mT, batch[1])

def tokens():
    x = torch.randint(5, (100, 9))
    return TensorDataset(x, x.clone())
"""


def make_run(*arguments, **workload):
    return custom_workload.make_run(*arguments, **workload, optimizer="sgd")


@pytest.fixture(autouse=True)
def user(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    (tmp_path / "user.py").write_text(custom_workload.SOURCE + SOURCE)
    return import_file(tmp_path / "user.py")


@pytest.mark.parametrize(
    ("model", "data", "is_weighted"),
    [
        ("Weighted", "features", True),
        ("WithoutForward", "datasets", True),
        ("WithoutForward", "dicts", True),
        ("Plain", "datasets", False),
        ("NeedsTrainer", "features", False),
    ],
)
def test_matches_the_plain_loop(tmp_path, user, model, data, is_weighted):
    run = make_run(tmp_path, "99%", data=f":{data}", model=f":{model}")
    assert [caveat.severity for caveat in find_workload_caveats(run)] == ["note"]

    objective = Objective.from_run(run)
    state = objective.export_state(objective.initial)
    parameters = [state[name].requires_grad_() for name in ("net.weight", "net.bias")]
    optimiser = torch.optim.SGD(parameters, 0.1)
    arrays = {name: torch.tensor(array) for name, array in user.features().items()}
    weights = user.WEIGHTS if is_weighted else None
    for step in range(10):
        rows = objective._batches[0][step]
        optimiser.zero_grad()
        logits = functional.linear(arrays["train_inputs"][rows], *parameters)
        functional.cross_entropy(logits, arrays["train_labels"][rows], weights).backward()
        optimiser.step()
    row = score(objective, objective.train(objective.initial, 0, 0, 10)[0])
    logits, labels = functional.linear(arrays["test_inputs"], *parameters), arrays["test_labels"]
    assert row.loss == pytest.approx(functional.cross_entropy(logits, labels, weights).item(), rel=1e-5)
    assert row.accuracy == pytest.approx((logits.argmax(1) == labels).float().mean().item())


def test_loss_without_labels_has_no_accuracy(tmp_path, user):
    objective = Objective.from_run(make_run(tmp_path, data=":datasets", model=":Autoencoder"))
    net = user.Autoencoder()
    net.load_state_dict(objective.export_state(objective.initial))
    row = score(objective)
    assert row.accuracy is None
    assert row.loss == pytest.approx(net.training_step(user.datasets()[1][:], 0).item(), rel=1e-5)


VARIANT = """
import copy, torchmetrics

class Variant(Plain):
    def __init__(self):
        super().__init__()
        self.outputs, self.val_loss = [], torchmetrics.MeanMetric()
        self.average = copy.deepcopy(self.net)

    def training_step(self, batch, batch_idx):
        x, y = batch
        x = {preprocessing}
        {training}

    def validation_step(self, batch, batch_idx):
        x, y = batch
        x = {preprocessing}
        {validation}
"""
TRAINING = {
    "plain": "return F.cross_entropy(self(x), y)",
    "noise": "return F.cross_entropy(self(x + torch.randn_like(x)), y)",
    "rare masks": "return F.cross_entropy(self(x * (torch.rand(4) < 0.5) if np.random.rand() < 0.3 else x), y)",
    "mixup": "z = self(0.6 * x + 0.4 * x.roll(1, 0)); return F.cross_entropy(z, y) + F.cross_entropy(z, y.roll(1))",
    "margin": "return F.cross_entropy(self.net(x) - F.one_hot(y, 2), y)",
}
WITH_LOSS = {
    "returned": "return F.cross_entropy(self(x), y)",
    "logged": "self.log_dict({'val/aux_loss': x.mean(), 'val/loss': F.cross_entropy(self(x), y).item()})",
    "both copies": "for key, net in (('ema', self.average), ('loss', self)): self.log(key, F.cross_entropy(net(x), y))",
    "metric": "self.val_loss(F.cross_entropy(self(x), y)); self.log('val_loss', self.val_loss)",
}
WITHOUT_LOSS = {
    "none": "pass",
    "accuracy": "self.outputs.append(self(x)); return (self.outputs[-1].argmax(1) == y).float().mean()",
    "needs a trainer": "self.trainer.datamodule",
    "moving average": "self.log('val_loss', F.cross_entropy(self.average(x), y))",
}


@pytest.mark.parametrize("preprocessing", ["x", "x / 2 + 3"])
@pytest.mark.parametrize("training", TRAINING)
@pytest.mark.parametrize("validation", WITH_LOSS | WITHOUT_LOSS)
def test_evaluation_omits_the_tricks_of_training(tmp_path, user, unconfined, preprocessing, training, validation):
    bodies = {"training": TRAINING[training], "validation": (WITH_LOSS | WITHOUT_LOSS)[validation]}
    source = custom_workload.SOURCE + SOURCE + VARIANT.format(preprocessing=preprocessing, **bodies)
    (tmp_path / "variant.py").write_text(source)
    run = make_run(tmp_path, "99%", model="./variant.py:Variant")
    report = run_dry(run.workload)
    assert report.notes[0].endswith("evaluated with validation_step") == (validation in WITH_LOSS)
    shows_inputs = preprocessing == "x" or validation in (*WITH_LOSS, "accuracy")
    if training != "plain" and not shows_inputs:
        assert "add a validation_step" in report.warnings[0]
        return
    assert not report.warnings

    objective = Objective.from_run(run)
    model, _ = objective.train(objective.initial, 0, 0, 10)
    state = objective.export_state(model)
    x, labels = user.datasets()[1].tensors
    logits = functional.linear(x if preprocessing == "x" else x / 2 + 3, state["net.weight"], state["net.bias"])
    row = score(objective, model)
    assert row.loss == pytest.approx(functional.cross_entropy(logits, labels).item(), rel=1e-5)
    assert row.accuracy == pytest.approx((logits.argmax(1) == labels).float().mean().item())
    assert not objective._torch_net.module.outputs


def test_denoiser_keeps_its_noise(tmp_path):
    objective = Objective.from_run(make_run(tmp_path, "99%", data=":tokens", model=":Denoiser"))
    copying = torch.eye(6).flatten().numpy()  # right exactly where the token is not masked
    assert score(objective, copying).accuracy == pytest.approx(0.5, abs=0.12)
