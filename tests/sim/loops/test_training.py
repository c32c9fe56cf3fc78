"""A PyTorch loop trains as the built-in algorithms do, and its node shares no state with others."""

import asyncio
import copy
import random
from dataclasses import replace
from functools import partial

import numpy as np
import pytest
import torch
from torch.nn.utils import parameters_to_vector

from testbed.api import Algorithm, ComputeError
from testbed.commands.templates.loop import Hyper, StartingPoint
from testbed.engines.preflight import require_algorithms
from testbed.engines.sim.trial import trial
from testbed.errors import UserError
from testbed.node.algorithm_loader import load_algorithm
from testbed.runner.loading import read_document
from testbed.spec.loader.document import Document
from testbed.spec.run import Compute, Failure, Jitter, Stragglers, TorchConfig, Workload
from tests.support import custom_workload, loop_project, optimiser_project
from tests.support.heterogeneous import build_random_star
from tests.support.stand_in_gpu import use_stand_in_gpu

FEDAVG = load_algorithm("fedavg")
MLP = Workload("digits", "mlp", batch_size=16, lr=0.1)
LATE = """
import torch
from pytorch_lightning import LightningModule

class Late(LightningModule):
    def __init__(self):
        super().__init__()
        self.linear = torch.nn.Linear(64, 10)
        self.register_buffer("centre", torch.zeros(64))

    def forward(self, x):
        return self.linear(x.flatten(1) - self.centre)

    def training_step(self, batch, index):
        if self.global_step >= 2:
            self.centre.lerp_(batch[0].flatten(1).mean(0), 0.5)
        return torch.nn.functional.cross_entropy(self(batch[0]), batch[1])
"""


def run_both(horizon=1.5, steps=5, **changes):
    return (
        trial(FEDAVG, FEDAVG.Hyper(local_steps=steps), horizon=horizon, **changes),
        trial(StartingPoint, Hyper(local_steps=steps), horizon=horizon, **changes),
    )


def assert_same_training(built_in, loop, atol=2e-6):
    assert len(loop.snapshots) == len(built_in.snapshots) > 2
    for expected, actual in zip(built_in.snapshots, loop.snapshots, strict=True):
        assert (actual.version, actual.samples) == (expected.version, expected.samples)
        assert actual.time == pytest.approx(expected.time, rel=0.01)
        np.testing.assert_allclose(actual.model[: len(expected.model)], expected.model, rtol=0, atol=atol)


@pytest.mark.parametrize(
    "changes",
    [
        {"same_start": True},
        {"compute": Compute(0.02, jitter=Jitter("lognormal", 0.3), stragglers=Stragglers(slowdown=3, on=0.3, off=0.5))},
        {"workload": replace(MLP, payload=200_000)},
        {"workload": replace(MLP, momentum=0.9, clip=0.5, weight_decay=0.01)},
        {"workload": replace(MLP, optimiser="nesterov", momentum=0.9, flip_labels=1)},
        {"workload": replace(MLP, partition={"quantity": 1.0}, weighting="equal")},
        {"workload": replace(MLP, partition={"quantity": 1.0})},
        {"workload": replace(MLP, lr_cosine=2000, lr_warm_up=300), "network": build_random_star(4, 1)},
        {"failures": (Failure(host="w2", time=0.3, duration=0.4, kind="pause"),)},
        {"failures": (Failure(host="server", time=0.5, duration=0.3),)},
        {"failures": (Failure(host="w2", time=0.005, duration=0.4),)},
    ],
    ids=[
        "plain",
        "stragglers",
        "payload",
        "keys",
        "flipped",
        "equal",
        "samples",
        "schedule",
        "pause",
        "crash",
        "worker",
    ],
)
def test_template_has_the_samples_times_and_weights_of_fedavg(changes):
    assert_same_training(*run_both(**changes), atol=2e-4)  # rounding can switch a ReLU


@pytest.mark.parametrize(
    "workload",
    [
        {"data": ":multi_label"},
        {"data": ":masks", "model": ":segmenter", "ignore_index": 255},
        {"data": ":pixels"},
        {"data": ":augmented", "model": ":dropout"},
        {"data": ":sentences", "model": ":Causal"},
        {"model": ":normed"},
        {"loss": ":focal"},
        {"training_step": ":focal_step"},
    ],
    ids=str,
)
def test_every_kind_of_workload_trains_alike(tmp_path, workload):
    run = custom_workload.make_run(tmp_path, **workload)
    assert_same_training(*run_both(0.4, workers=1, workload=run.workload))


@pytest.mark.parametrize("name", ["./user.py:groups", "./user.py:one_cycle", "rmsprop", "muon"])
def test_pytorch_optimisers_and_schedulers_train_alike(tmp_path, name):
    optimiser_project.write_project(tmp_path)
    run = optimiser_project.read_project(tmp_path, {"optimizer": name, "clip": 0.8}).runs[0]
    built_in, loop = run_both(1.0, steps=3, workload=run.workload, network=run.network, compute=run.compute)
    assert_same_training(built_in, loop, atol=2e-3 if name in ("muon", "rmsprop") else 1e-4)


def read_runs(directory, algorithms, workload=None, **sections):
    loop_project.write_project(directory)
    sections = loop_project.make_sections(directory, algorithms, workload, **sections)
    return read_document(Document("study.yaml", sections), directory / "study.yaml").runs


def test_template_sends_no_frozen_parameters(tmp_path):
    (run,) = read_runs(tmp_path, ["fedavg"], {"model": "frozen_backbone"})
    built_in, loop = run_both(0.5, workers=3, workload=run.workload)
    assert_same_training(built_in, loop)
    head = 4 * (16 * 4 + 4)
    assert head < max(row["bytes"] for row in loop.messages) < head + 200


def test_changing_buffer_is_refused_only_without_a_loop(tmp_path):
    runs = read_runs(tmp_path, ["fedavg", str(loop_project.EXAMPLES / "fedbn.py")], {"model": "Centred"})
    with pytest.raises(UserError, match=r"fedavg: .*centre.*PyTorch loop"):
        require_algorithms(runs)
    require_algorithms(runs[1:])

    result = trial(StartingPoint, workers=3, horizon=0.5, workload=runs[1].workload)
    centre = result.objective.export_state(result.snapshots[-1].model)["centre"]
    inputs = torch.cat([shard.tensors[0] for shard in loop_project.write_project(tmp_path).load()["train"]])
    torch.testing.assert_close(centre, inputs.mean(0), rtol=0, atol=0.5)
    assert centre.norm() > 1


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"engine": "live"}, "cannot run on the live engine"),
        ({"engine": "hosts"}, "cannot run on the hosts engine"),
        ({"engine": "virtual", "torch": TorchConfig(device="cuda")}, "cannot use a GPU on the virtual engine"),
        ({"workload": replace(MLP, parameters=10**9)}, "cannot run in a plan"),
    ],
)
def test_unsupported_settings_are_refused_by_name(tmp_path, changes, message):
    (run,) = read_runs(tmp_path, [str(loop_project.EXAMPLES / "fedbn.py")])
    with pytest.raises(UserError, match=f"fedbn is a PyTorch loop .*{message}"):
        require_algorithms([replace(run, **changes)])


def test_loop_runs_on_the_device(tmp_path):
    (run,) = read_runs(tmp_path, ["fedavg"])
    expected = trial(StartingPoint, workers=3, horizon=0.6, workload=run.workload)
    with use_stand_in_gpu() as gpu:
        actual = trial(StartingPoint, workers=3, horizon=0.6, workload=run.workload, torch=TorchConfig(device="cuda"))
    assert gpu.num_transferred
    assert_same_training(expected, actual)


class Loop(Algorithm):
    uses_torch = True


def record(worker, **options):
    """Run a function as each worker, and return what it has returned, by rank."""
    results = {}

    class Recorded(Loop):
        async def worker(self, node):
            results[node.rank] = await worker(node)

    trial(Recorded, **{"workers": 2, "horizon": 5} | options)
    return results


@pytest.mark.parametrize("form", ["plain", "positional", "keyword"])
def test_step_is_clipped(form):
    async def worker(node):
        net = node.build_model()
        optimiser, before = node.build_optimiser(net), parameters_to_vector(net.parameters())
        async for batch in node.batches(1):
            closure = partial(lambda batch: node.loss(net, batch).backward(), batch)
            if form == "plain":
                closure()
            optimiser.step(*[closure] * (form == "positional"), **{"closure": closure} if form == "keyword" else {})
        return (parameters_to_vector(net.parameters()) - before).norm().item()

    assert record(worker, workload=replace(MLP, clip=0.01))[0] == pytest.approx(0.1 * 0.01, rel=1e-3)


def test_schedule_survives_a_reloaded_state():
    async def worker(node):
        net, state, rates = node.build_model(), None, []
        for version in range(1, 4):
            optimiser = node.build_optimiser(net)
            if state:
                optimiser.load_state_dict(state)
            async for batch in node.batches(2):
                node.loss(net, batch).backward()
                optimiser.step()
                rates.append(optimiser.param_groups[0]["lr"])
            state = optimiser.state_dict()
            node.snapshot(net, version)
        return rates

    rates = record(worker, workers=1, workload=replace(MLP, lr_warm_up=160))[0]
    assert rates == pytest.approx([0.01 + 0.009 * step for step in range(6)])


@pytest.mark.parametrize("options", ["", '{"foreach": false}'])
def test_parameter_that_is_unfrozen_later_trains(options):
    async def worker(node):
        net = node.build_model().requires_grad_(False)
        optimiser, before = node.build_optimiser(net), parameters_to_vector(net.parameters())
        assert not any(p.requires_grad for p in net.parameters())
        async for batch in node.batches(1):
            node.loss(net.requires_grad_(), batch).backward()
            optimiser.step()
        return torch.equal(parameters_to_vector(net.parameters()), before)

    assert record(worker, workload=replace(MLP, optimiser_options=options)) == {0: False, 1: False}


def test_loss_accepts_mixed_labels():
    async def worker(node):
        net = node.build_model()
        x, y = await anext(node.batches(1))
        soft = 0.7 * torch.eye(10)[y] + 0.3 * torch.eye(10)[y.flip(0)]
        return node.loss(net, (x, soft)).item(), -(soft * net(x).log_softmax(1)).sum(1).mean().item()

    actual, expected = record(worker)[0]
    assert actual == pytest.approx(expected)


@pytest.mark.slow
def test_late_buffer_of_a_lightning_module_is_refused_or_sent(tmp_path):
    pytest.importorskip("pytorch_lightning")
    (tmp_path / "late.py").write_text(LATE)
    workload = {"data": "digits", "model": f"{tmp_path}/late.py:Late", "optimizer": "sgd"}
    sections = loop_project.make_sections(tmp_path, ["fedavg"])
    sections["workload"] |= workload
    runs = read_document(Document("study.yaml", sections), tmp_path / "study.yaml").runs
    with pytest.raises(UserError, match='buffer "centre"'):
        require_algorithms(runs)

    async def worker(node):
        net, sent = copy.deepcopy(node.build_model()), []
        async for batch in node.batches(3):
            node.loss(net, batch)
            sent.append("centre" in node.get_trained_state(net))
        return sent

    assert record(worker, workers=1, workload=runs[0].workload) == {0: [False, False, True]}


def test_unsaved_buffer_is_refused_for_a_loop_too(tmp_path):
    runs = read_runs(tmp_path, [str(loop_project.EXAMPLES / "fedbn.py")], {"model": "unsaved"})
    with pytest.raises(UserError, match="remove persistent=False"):
        require_algorithms(runs)


def test_rounded_mean_of_models_keeps_their_buffers(tmp_path):
    (run,) = read_runs(tmp_path, ["fedavg"], {"model": "Centred"})
    result = trial(StartingPoint, workers=3, horizon=0.5, workload=run.workload)
    model = result.snapshots[-1].model
    expected, actual = (result.objective.export_state(model * np.float32(x))["centre"] for x in (1, 1.0000001))
    torch.testing.assert_close(actual, expected)


def test_cost_and_batch_size_scale_the_time():
    async def worker(node):
        return [(len(y), round(node.now(), 9)) async for _, y in node.batches(2, batch=32, cost=1.5)]

    assert record(worker)[0] == [(32, 0.06), (32, 0.12)]


@pytest.mark.parametrize("mode", [torch.no_grad, torch.inference_mode, lambda: torch.autocast("cpu")])
def test_modes_reach_no_other_node_or_task(mode):
    def observe():
        return torch.is_grad_enabled(), torch.is_inference_mode_enabled(), torch.is_autocast_enabled("cpu")

    async def observe_later():
        await asyncio.sleep(0.05)
        return observe()

    async def worker(node):
        await node.sleep(0.05 * node.rank)
        before = observe()
        with mode():
            inside, task = observe(), node.spawn(observe_later())
            await node.sleep(0.1)
            assert observe() == inside != before
        return {before, await task, observe()}

    assert record(worker) == {rank: {(True, False, False)} for rank in (0, 1)}
    assert observe() == (True, False, False)


def test_draws_do_not_depend_on_other_nodes():
    def draw(num_other_draws):
        async def worker(node):
            values = []
            for _ in range(2):
                for _ in range(num_other_draws if node.rank else 1):
                    values += [torch.rand(()).item(), random.random(), np.random.rand()]
                await node.sleep(0.1)
                values.append(torch.rand(()).item())
                async for _ in node.batches(1):
                    pass
            return values

        return record(worker)

    first, second = draw(1), draw(5)
    assert first[0] == second[0]
    assert len({*first[0], *first[1]}) == 16


def test_generator_that_is_left_early_is_closed():
    closed = []

    async def numbers():
        try:
            yield 1
        finally:
            closed.append(True)

    async def worker(node):
        async for _ in numbers():
            break
        await node.sleep(1)
        return len(closed)

    assert record(worker, workers=1) == {0: 1}


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda node: list(node.batches(1)), "async for batch in"),
        (lambda node: node.snapshot({"weight": torch.ones(1)}, 1), "the submitted model lacks"),
        (lambda node: node.snapshot(list(node.build_model().parameters()), 1), "pass a module or its state_dict"),
        (lambda node: node.post("w1", "model", node.build_model()), r"send its state_dict\(\)"),
        (lambda node: node.batches(1, cost=0), "finite and positive"),
    ],
)
def test_misuse_says_what_to_write(call, message):
    async def worker(node):
        call(node)

    with pytest.raises(ComputeError, match=message):
        record(worker)
