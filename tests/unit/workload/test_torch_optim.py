"""PyTorch optimisers: what is accepted or refused, their state, and the algorithms that can use them."""

import pickle
import zlib

import numpy as np
import pytest
import torch

from testbed.engines.sim.simulate import simulate
from testbed.errors import UserError
from testbed.node.algorithm_loader import make_algorithm
from testbed.spec.builtin_algorithms import BUILTIN_ALGORITHMS
from testbed.spec.loader.training_notes import describe_optimisers
from testbed.usercode.errors import UserCodeError
from testbed.usercode.export import export_definition
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser
from testbed.workload.schedule import Span
from testbed.workload.torch_optim.handle import make_optimiser
from tests.support.optimiser_project import read_project, write_project
from tests.support.stand_in_gpu import use_stand_in_gpu

pytestmark = pytest.mark.slow
DIGITS = {"data": "digits", "model": "mlp"}
EXTRA = """
class Sam(torch.optim.SGD):
    def step(self, closure=None):
        assert closure is not None, "SAM requires a closure"

class ScheduleFree(torch.optim.SGD):
    def train(self): pass
    def eval(self): pass

class Shared(torch.optim.SGD):
    count = 0
    def step(self):
        Shared.count += 1
        self.param_groups[0]["weight_decay"] = Shared.count
        super().step()

class Decays(torch.optim.SGD):
    def step(self):
        super().step()
        self.param_groups[0]["lr"] *= 0.99

class Sign(torch.optim.SGD):
    def step(self):
        for p in self.param_groups[0]["params"]:
            if p.grad is not None:
                p.grad.sign_()
        super().step()

class Noisy(torch.optim.SGD):
    def step(self):
        for p in self.param_groups[0]["params"]:
            p.grad.add_(torch.randn_like(p))
        super().step()

class Anchor:
    def __init__(self, p):
        self.value = p.detach().double()

class Lookahead(torch.optim.Optimizer):
    def __init__(self, params, lr):
        self.inner = torch.optim.Adam(params, lr)
        self.param_groups = self.inner.param_groups
        self.anchors = {}
    def step(self):
        self.inner.step()
        for p in self.param_groups[0]["params"]:
            anchor = self.anchors.setdefault(p, Anchor(p))
            p.data.copy_(anchor.value.lerp_(p.data.double(), 0.5))

class Sometimes(nn.Module):
    def __init__(self):
        super().__init__()
        self.main, self.rare, self.dead = nn.Linear(64, 10), nn.Linear(64, 10), nn.Parameter(torch.ones(2))
    def forward(self, x):
        x = x.flatten(1)
        return self.main(x) + 0 * self.dead.sum() + (self.rare(x) if x[0, 20] > 0.5 else 0)

def plateau(model, lr):
    optimiser = torch.optim.SGD(model.parameters(), lr)
    return {"optimizer": optimiser, "lr_scheduler": lr_scheduler.ReduceLROnPlateau(optimiser)}

def fixed(model, lr):
    return torch.optim.SGD(model.parameters(), 0.1)

def by_epoch(model, lr):
    optimiser = torch.optim.SGD(model.parameters(), lr)
    scheduler = lr_scheduler.StepLR(optimiser, 1, 0.5)
    return {"optimizer": optimiser, "lr_scheduler": {"scheduler": scheduler, "interval": "epoch", "frequency": 2}}

def cyclic(model, lr):
    optimiser = torch.optim.SGD(model.parameters(), lr)
    return optimiser, lr_scheduler.CyclicLR(optimiser, 1e-4, lr, step_size_up=10)

class Decay(lr_scheduler.LRScheduler):
    def get_lr(self):
        if self.last_epoch:
            self.optimizer.param_groups[0]["weight_decay"] = 0.5
        return self.base_lrs

def decay_later(model, lr):
    optimiser = torch.optim.SGD(model.parameters(), lr, weight_decay=0)
    return optimiser, Decay(optimiser)

class DecaysLater(torch.optim.SGD):
    steps = 0
    def step(self):
        super().step()
        self.steps += 1
        if self.steps == 5:
            self.param_groups[0]["lr"] /= 2

def linear(model, lr):
    optimiser = torch.optim.SGD(model.parameters(), lr)
    return optimiser, lr_scheduler.LambdaLR(optimiser, lambda step: 1 - step / 50_000)
"""


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    directory = tmp_path_factory.mktemp("optimisers")
    write_project(directory, EXTRA)
    return directory


def make_objective(project, device="cpu", **workload):
    run = read_project(project, workload).runs[0]
    return Objective(run.workload, 3, 1, device=device, locations=run.locations)


@pytest.mark.parametrize(
    ("workload", "message"),
    [
        ({"optimizer": "lbfgs"}, "LBFGS needs a closure"),
        ({"optimizer": "./user.py:Sam"}, "Sam needs a closure"),
        ({"optimizer": "./user.py:ScheduleFree"}, "ScheduleFree has an evaluation mode"),
        ({"optimizer": "./user.py:Shared"}, "would share a state"),
        ({"optimizer": "./user.py:Decays"}, "changes its groups'"),
        ({"optimizer": "./user.py:plateau"}, 'ReduceLROnPlateau needs the argument "metrics"'),
        ({"optimizer": "./user.py:fixed"}, "do not depend on the argument lr"),
        ({"optimizer": "./user.py:Missing"}, "is not a function in this module"),
        ({"optimizer": "rmsprob"}, 'did you mean "rmsprop"'),
        ({"optimizer": "rmsprop", "optimizer_options": {"alfa": 0.9}}, "RMSprop: .*'alfa'.*alpha"),
        ({"optimizer": "adagrad", "momentum": 0.9}, "Adagrad: .*'momentum'"),
        ({"optimizer": "rmsprop", "weight_decay": 0.1, "optimizer_options": {"weight_decay": 1}}, "remove one"),
        ({"optimizer": "muon", "model": "softmax"}, "no hidden matrix"),
        ({"optimizer": "model"}, "needs a Lightning module"),
    ],
    ids=str,
)
def test_refusals(project, workload, message):
    with pytest.raises(UserError, match=f"workload.*{message}"):
        read_project(project, DIGITS | workload)


class Doubled(torch.optim.SGD):
    def step(self):
        super().step()
        super().step()


@pytest.mark.parametrize("cls", [torch.optim.Adagrad, torch.optim.Muon, Doubled])
def test_python_can_pass_a_class(project, cls):
    sweep = read_project(project, DIGITS | {"optimizer": export_definition(cls)})
    assert describe_optimisers(sweep.first)[0].startswith(f"optimiser: {cls.__name__} for")


@pytest.mark.parametrize(
    ("workload", "expected"),
    [
        ({}, "3 tensors (qkv.weight, mlp.1.weight, mlp.3.weight) and AdamW for 9"),
        (DIGITS, "1 tensor (1.weight) and AdamW for 3"),
    ],
)
def test_check_lists_the_tensors_of_muon(project, workload, expected):
    sweep = read_project(project, {"optimizer": "muon", **workload})
    assert describe_optimisers(sweep.first) == [f"optimiser: Muon for {expected} tensors"]


@pytest.mark.parametrize(
    ("optimiser", "capability", "is_widened"),
    [("muon", "AVX2", True), ("muon", "AVX512", False), ("./user.py:muon", "AVX2", False)],
)
def test_only_our_muon_multiplies_in_float32(project, monkeypatch, optimiser, capability, is_widened):
    monkeypatch.setattr(torch.backends.cpu, "get_cpu_capability", lambda: capability)
    objective = make_objective(project, optimizer=optimiser)
    with torch.profiler.profile(record_shapes=True) as profile:
        objective.train(objective.initial, rank=0, start=0, steps=1)
    dtypes = {event.input_dtypes[0] for event in profile.events() if event.name in ("aten::mm", "aten::addmm")}
    assert dtypes == ({"float"} if is_widened else {"float", "c10::BFloat16"})


def test_schedulers_have_no_last_step(project):
    linear = make_objective(project, **DIGITS, optimizer="./user.py:linear")
    assert [linear.get_scheduler_factor(step) for step in (40_000, 5, 60_000)] == pytest.approx(
        [0.2, 0.9999, 0], abs=1e-9
    )
    one_cycle = make_objective(project, **DIGITS, optimizer="./user.py:one_cycle")
    assert one_cycle.get_scheduler_factor(500) == pytest.approx(1 / 25 / 10_000)


def test_cyclic_rate_peaks_at_lr(project):
    objective = make_objective(project, **DIGITS, optimizer="./user.py:cyclic")
    groups = [{}]
    objective.stepper.schedule.apply(groups, 10, objective.workload.lr * objective.get_scheduler_factor(10))
    assert groups[0]["lr"] == pytest.approx(objective.workload.lr)


def test_scheduler_can_change_a_setting_that_starts_as_an_integer(project):
    groups = [{}]
    make_objective(project, **DIGITS, optimizer="./user.py:decay_later").stepper.schedule.apply(groups, 1, 0.01)
    assert groups[0]["weight_decay"] == 0.5


def test_late_change_of_the_rate_is_an_error(project):
    objective = make_objective(project, **DIGITS, optimizer="./user.py:DecaysLater")
    with pytest.raises(UserCodeError, match="changes its groups'"):
        objective.train(objective.initial, 0, 0, 6, optimiser=make_optimiser(objective.workload, objective.tensors))


@pytest.mark.parametrize("name", ["./user.py:Sign", "./user.py:Lookahead", "adafactor"])
def test_only_an_optimiser_without_state_is_stateless(project, name):
    workload = read_project(project, DIGITS | {"optimizer": name}).runs[0].workload
    assert workload.traits.is_stateless == name.endswith("Sign")


def test_an_epoch_is_the_work_of_all_workers(project):
    """Two epochs of 1,438 samples end within step 240 of 12 samples."""
    objective = make_objective(project, **DIGITS, optimizer="./user.py:by_epoch")
    assert [objective.get_scheduler_factor(step) for step in (239, 240, 479, 480)] == [1, 0.5, 0.5, 0.25]


def train_plainly(objective, make, steps):
    """Train a new module on worker 0's batches with `torch.optim`."""
    module = Objective(objective.workload, 3, 1)._torch_net.module
    optimiser = make(module.parameters())
    for step in range(steps):
        inputs, labels = objective.reader.read_train(objective._batches[0].take(4 * step, 4))
        optimiser.zero_grad()
        torch.nn.functional.cross_entropy(module(torch.tensor(inputs)), torch.tensor(labels).long()).backward()
        optimiser.step()
    return torch.nn.utils.parameters_to_vector(module.parameters()).detach().numpy()


@pytest.mark.parametrize(
    ("workload", "make"),
    [
        ({"momentum": 0.9}, lambda p: torch.optim.SGD(p, 0.01, 0.9)),
        ({"optimizer": "nesterov", "momentum": 0.9}, lambda p: torch.optim.SGD(p, 0.01, 0.9, nesterov=True)),
        ({"optimizer": "adam"}, lambda p: torch.optim.Adam(p, 0.01)),
        ({"optimizer": "adam", "weight_decay": 0.1}, lambda p: torch.optim.Adam(p, 0.01, weight_decay=0.1)),
        ({"optimizer": "adamw", "weight_decay": 0.1}, lambda p: torch.optim.AdamW(p, 0.01, weight_decay=0.1)),
        ({"optimizer": "adamw", "optimizer_options": {"eps": 0.1}}, lambda p: torch.optim.Adam(p, 0.01, eps=0.1)),
        ({"optimizer": "torch.optim.AdamW"}, lambda p: torch.optim.AdamW(p, 0.01)),
        ({"optimizer": "nadam"}, lambda p: torch.optim.NAdam(p, 0.01)),
    ],
)
def test_unused_tensors_stay_as_in_pytorch(project, workload, make):
    objective = make_objective(project, data="digits", model="./user.py:Sometimes", **workload)
    optimiser = make_optimiser(objective.workload, objective.tensors)
    model, _ = objective.train(objective.initial, 0, 0, 10, optimiser=optimiser)
    restored = make_optimiser(objective.workload, objective.tensors)
    restored.set_state(*optimiser.pack_state())
    model, _ = objective.train(model, 0, 40, 10, optimiser=restored)
    np.testing.assert_allclose(model, train_plainly(objective, make, 20), atol=2e-6)
    if type(optimiser) is Optimiser and len(optimiser.skips):
        assert 0 < restored.skips.max() < 20


def test_a_used_tensor_without_a_gradient_has_no_sign(project):
    objective = make_objective(project, data="digits", model="./user.py:Sometimes", optimizer="./user.py:Sign")
    model, _ = objective.train(objective.initial, 0, 0, 3)
    assert objective.tensors[0].name == "dead"
    assert model[:2].tolist() == [1, 1]


@pytest.mark.parametrize("name", ["Smoothed", "Lookahead", "Noisy"])
def test_state_survives_other_nodes_and_processes(project, name):
    objective = make_objective(project, **DIGITS, optimizer=f"./user.py:{name}")
    expected, _ = objective.train(objective.initial, 0, 0, 6)

    other_process = make_objective(project, **DIGITS, optimizer=f"./user.py:{name}")
    memory = np.zeros(objective.workload.traits.state_size, np.float32)
    model = objective.initial
    for step in range(6):
        optimiser = make_optimiser(objective.workload, objective.tensors, memory, step)
        process = (objective, other_process)[step % 2]
        model, _ = process.train(model, 0, 4 * step, 1, optimiser=optimiser)
        process.train(model, 1, 0, 2, optimiser=pickle.loads(pickle.dumps(optimiser.copy())))
        optimiser.store_state()
    np.testing.assert_array_equal(model, expected)


def test_states_can_be_averaged(project):
    objective = make_objective(project, **DIGITS, optimizer="rmsprop")
    states = []
    for rank in range(3):
        optimiser = make_optimiser(objective.workload, objective.tensors)
        objective.train(objective.initial, rank, 0, 1, optimiser=optimiser)
        states.append(optimiser.pack_state()[0])
    optimiser.set_state(np.mean(states, axis=0), 1)
    squares = np.mean([0.01 * objective.gradient(objective.initial, rank, 0)[0] ** 2 for rank in range(3)], axis=0)
    model = np.zeros_like(objective.initial)
    optimiser.step(model, np.ones_like(model), 1.0)
    np.testing.assert_allclose(model, -1 / np.sqrt(0.99 * squares + 0.01), rtol=1e-5)

    optimiser.set_state(0.5 * states[0], 1)
    with pytest.raises(UserCodeError, match="was altered"):
        optimiser.step(model, np.ones_like(model), 1.0)


def test_a_state_cannot_call_other_code(project):
    objective = make_objective(project, **DIGITS, optimizer="rmsprop")
    data = pickle.dumps(print)
    data += zlib.crc32(data).to_bytes(4, "little") + len(data).to_bytes(4, "little")
    state = np.frombuffer(data, np.uint8).astype(np.float32)
    with pytest.raises(pickle.UnpicklingError, match=r"builtins\.print"):
        objective.stepper.update(state, objective.initial.copy(), objective.initial, 0.1, 0)


@pytest.mark.parametrize("name", ["./user.py:groups", "./user.py:one_cycle", "rmsprop"])
def test_local_steps_stay_on_the_gpu(project, name):
    def train(objective):
        optimiser = make_optimiser(objective.workload, objective.tensors)
        model, _ = objective.train_over(Span(0), objective.initial, 0, 0, 1, 4, optimiser, 0.01)
        optimiser.set_state(*optimiser.pack_state())
        return objective.train_over(Span(12), model, 0, 4, 30, 4, optimiser, 0.01)[0]

    on_cpu = make_objective(project, data="digits", model="./user.py:Sometimes", optimizer=name, clip=0.5)
    expected = train(on_cpu)
    with use_stand_in_gpu() as gpu:
        objective = Objective(on_cpu.workload, 3, 1, device="cuda")
        gpu.num_transferred = 0
        np.testing.assert_allclose(train(objective), expected, atol=1e-4)
    assert gpu.num_transferred - 31 * 4 * 65 < 16 * objective.dimension


@pytest.mark.exhaustive
@pytest.mark.parametrize("name", BUILTIN_ALGORITHMS)
def test_every_algorithm_uses_the_optimiser_or_is_refused(project, name):
    """The first rate of `groups` is 0, and its groups have different schedules."""
    workload = DIGITS | {"optimizer": "./user.py:groups", "lr": 0.05}
    sections = {
        "algorithms": [name],
        "compute": {"step": "10 ms"},
        "horizon": {"time": "1.2 s", "evaluate_every": "0.1 s"},
    }
    if name == "halos":  # its first global step comes late
        sections["horizon"]["time"] = "4 s"
    if name in ("demo", "dgc", "rmfl", "scaffold"):
        with pytest.raises(UserError, match="has its own update rule"):
            read_project(project, workload, **sections)
        return
    (run,) = read_project(project, workload, **sections).runs
    objective = Objective.from_run(run)
    models = []
    simulate(run, lambda: make_algorithm(run.algorithm), objective, lambda snapshot: models.append(snapshot.model))
    assert "stepper" in vars(objective)
    assert np.isfinite(models).all()
    assert 1e-3 < np.linalg.norm(models[-1] - objective.initial) < 20


@pytest.mark.parametrize(
    "entry",
    [{"fedprox": {"normalise": True}}, {"splitfed": {"shared_server": True}}, {"streamed_aggregation": {"bound": 1}}],
    ids=str,
)
def test_variants_that_cannot_use_it_are_refused(project, entry):
    read_project(project, DIGITS | {"optimizer": "adam"}, algorithms=[entry])
    with pytest.raises(UserError, match=next(iter(*entry.values()))):
        read_project(project, DIGITS | {"optimizer": "./user.py:groups"}, algorithms=[entry])
