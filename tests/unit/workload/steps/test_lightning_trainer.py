"""One worker with a Lightning module equals the real `Trainer`, or the module is refused by name."""

import pytest
import torch

from testbed.errors import UserError
from testbed.runner.validation.settings_checks import check_training
from tests.support.optimiser_project import read_project, read_weights, run_project, write_project

pytestmark = [pytest.mark.exhaustive, pytest.mark.filterwarnings("ignore")]
NETWORK = {"preset": "star", "workers": 1, "links": {"bandwidth": "100 Mbit/s", "rtt": "1 ms"}}
EPOCHS = 4
EXTRA = """
import pytorch_lightning as pl

def rows():
    # All samples are equal, so that their order does not matter. An epoch has three batches.
    inputs = torch.tensor([[500.0, 620.0, 480.0]]).repeat(12, 1)
    test = TensorDataset(torch.rand(6, 3) * 600, torch.arange(6) % 3)
    return TensorDataset(inputs, torch.ones(12, dtype=torch.long)), test

class Base(pl.LightningModule):
    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.net = nn.Sequential(nn.Linear(3, 5), nn.Tanh(), nn.Linear(5, 3))
        self.weight = 1.0
        self.losses = []
    def forward(self, x):
        return self.net(x)
    def on_before_batch_transfer(self, batch, index):
        batch[0] -= 550
        return batch
    def on_after_batch_transfer(self, batch, index):
        return batch[0] / 100, batch[1]
    def training_step(self, batch, batch_idx):
        return self.weight * F.cross_entropy(self(batch[0]), batch[1])
    def configure_optimizers(self):
        optimiser = torch.optim.AdamW(self.parameters(), 0.02)
        return [optimiser], [lr_scheduler.StepLR(optimiser, 1, 0.5)]

class Progress(Base):
    def training_step(self, batch, batch_idx):
        if self.global_step == 4:
            return None
        weight = 1 + self.global_step + batch_idx**2 + 9 * self.current_epoch / self.trainer.max_epochs
        return weight * super().training_step(batch, batch_idx)
    def configure_optimizers(self):
        optimiser = torch.optim.SGD(self.parameters(), 0.1, momentum=0.9)
        scheduler = lr_scheduler.OneCycleLR(optimiser, 0.01, total_steps=self.trainer.estimated_stepping_batches)
        return {"optimizer": optimiser, "lr_scheduler": {"scheduler": scheduler, "interval": "step"}}

class SkipsFirst(Base):
    def training_step(self, batch, batch_idx):
        return super().training_step(batch, batch_idx) if batch_idx else None

class Logs(Base):
    def training_step(self, batch, batch_idx):
        loss = super().training_step(batch, batch_idx)
        self.losses.append(loss.detach())
        self.log("lr", self.optimizers().param_groups[0]["lr"])
        return loss
    def on_train_epoch_end(self):
        self.log("mean", torch.stack(self.losses).mean())
        self.losses.clear()
        torch.save(self.state_dict(), __file__ + ".pt")
    def on_before_optimizer_step(self, optimizer):
        self.log("norm", sum(p.grad.norm() for p in self.parameters()))
    def optimizer_step(self, *args, **kwargs):
        super().optimizer_step(*args, **kwargs)
    def configure_callbacks(self):
        return pl.callbacks.ModelSummary()

class Manual(Base):
    def __init__(self):
        super().__init__()
        self.automatic_optimization = False

class Freezes(Base):
    def on_train_epoch_start(self):
        if self.current_epoch == 30:
            self.net[0].requires_grad_(False)

class Thaws(Base):
    def __init__(self):
        super().__init__()
        next(self.parameters()).requires_grad_(False)
    def training_step(self, batch, batch_idx):
        next(self.parameters()).requires_grad_(self.current_epoch > 0)
        return super().training_step(batch, batch_idx)

class Anneals(Base):
    def on_train_epoch_end(self):
        self.weight *= 0.9

class Clamps(Base):
    def on_train_batch_end(self, outputs, batch, batch_idx):
        self.net[0].weight.data.clamp_(-0.1, 0.1)

class Clips(Base):
    def on_after_backward(self):
        nn.utils.clip_grad_norm_(self.parameters(), 100)

class WarmsUp(Base):
    def optimizer_step(self, epoch, batch_idx, optimizer, closure):
        optimizer.step(closure=closure)
        optimizer.param_groups[0]["lr"] = 0.02 * min(1, (self.global_step + 1) / 500)

class SetsRate(Base):
    def training_step(self, batch, batch_idx):
        self.optimizers().param_groups[0]["lr"] = 1 / (1 + self.global_step)
        return super().training_step(batch, batch_idx)

class ReadsRate(Base):
    def training_step(self, batch, batch_idx):
        return self.optimizers().param_groups[0]["lr"] * super().training_step(batch, batch_idx)

class ReadsScheduler(Base):
    def training_step(self, batch, batch_idx):
        return self.lr_schedulers().get_last_lr()[0] + super().training_step(batch, batch_idx)
    def configure_optimizers(self):
        optimiser = torch.optim.SGD(self.parameters(), 0.1)
        return [optimiser], [lr_scheduler.StepLR(optimiser, 1)]

class Accumulates(Base):
    def configure_callbacks(self):
        return [pl.callbacks.GradientAccumulationScheduler({2: 4})]

class UsesData(Base):
    def training_step(self, batch, batch_idx):
        return self.trainer.datamodule.weight * super().training_step(batch, batch_idx)
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    directory = tmp_path_factory.mktemp("lightning")
    return directory, write_project(directory, EXTRA)


def make_workload(name, **keys):
    return {"data": "./user.py:rows", "model": f"./user.py:{name}", "lr": None, **keys}


def read(directory, name, sections=(), **keys):
    sections = {"network": NETWORK, "horizon": {"epochs": EPOCHS}, **dict(sections)}
    return read_project(directory, make_workload(name, **keys), **sections)


@pytest.mark.parametrize("name", ["Base", "Progress", "SkipsFirst", "Logs"])
def test_equals_the_trainer(project, name):
    directory, user = project
    algorithms = ["ssgd", {"fedavg": {"local_steps": 4, "optimiser_state": "keep"}}]
    sections = {"name": name, "network": NETWORK, "horizon": {"epochs": EPOCHS}, "algorithms": algorithms}
    (directory / "user.py.pt").write_text("trained")
    results = run_project(directory, make_workload(name), **sections)
    assert (directory / "user.py.pt").read_text() == "trained"

    module = getattr(user, name)()
    trainer = user.pl.Trainer(max_epochs=EPOCHS, logger=False, enable_checkpointing=False, enable_progress_bar=False)
    trainer.fit(module, torch.utils.data.DataLoader(user.rows()[0], 4))
    expected = torch.nn.utils.parameters_to_vector(module.parameters()).detach()
    for label in ("ssgd", "fedavg"):
        torch.testing.assert_close(read_weights(results, label, user.Base()), expected, atol=1e-5, rtol=0)


def test_hooks_that_only_log_cause_no_warning(project):
    assert not [caveat for caveat in check_training(read(project[0], "Logs")) if "not called" in caveat.text]


@pytest.mark.parametrize(
    ("name", "culprit"),
    [
        ("Manual", "automatic_optimization"),
        ("Freezes", "on_train_epoch_start"),
        ("Thaws", "requires_grad"),
        ("Anneals", "on_train_epoch_end"),
        ("Clamps", "on_train_batch_end"),
        ("Clips", "on_after_backward"),
        ("WarmsUp", "optimizer_step"),
        ("SetsRate", "self.optimizers"),
        ("ReadsRate", "loss depends on the rate"),
        ("ReadsScheduler", "loss depends on the rate"),
        ("Accumulates", "GradientAccumulationScheduler"),
        ("UsesData", "self.trainer.datamodule"),
    ],
)
def test_what_would_change_training_is_refused(project, name, culprit):
    with pytest.raises(UserError, match=f"workload.model: .*{culprit}"):
        read(project[0], name)


def test_a_rate_for_sgd_is_refused(project):
    directory, _ = project
    with pytest.raises(UserError, match=r"lr: 0\.1 differs .* 0\.02.*optimizer: sgd.*optimizer: model"):
        read(directory, "Base", lr=0.1)
    with pytest.raises(UserError, match=r"fedavg\.lr: 0\.1 differs"):
        read(directory, "Base", {"algorithms": [{"fedavg": {"lr": 0.1}}]})
    assert read(directory, "Base", lr=0.02).runs == read(directory, "Base").runs
    assert not read(directory, "Base", lr=0.1, optimizer="sgd").runs[0].workload.has_lr_schedule
    assert read(directory, "Base", lr=0.1, optimizer="model").runs[0].workload.lr == 0.1
    rates = read(directory, "Base", {"tune": {"trials": 2}}).first.searches["fedavg"].space["lr"]
    assert (rates.low, rates.high) == pytest.approx((0.002, 0.2))


def test_the_length_of_a_timed_run_is_unknown(project):
    with pytest.raises(UserError, match="estimated_stepping_batches"):
        read(project[0], "Progress", {"horizon": {"time": "2 s"}})
