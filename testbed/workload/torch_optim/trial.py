"""A trial of a workload's PyTorch optimiser and Lightning hooks, which finds errors before any run starts."""

import inspect
import math
import tempfile
from contextlib import chdir, suppress
from dataclasses import replace

import numpy as np

from testbed.api import Vector
from testbed.listing import format_count, join_names
from testbed.spec.run import Workload
from testbed.spec.training import MUON, OWN_OPTIMISER, TrainingReport, TrainingTraits
from testbed.system.breakpoints import skip_breakpoints
from testbed.usercode.confinement.execution import call_confined
from testbed.usercode.errors import UserCodeError
from testbed.usercode.loader import observe, read_signature
from testbed.workload.backends.pytorch import TorchBackend
from testbed.workload.batch_reader import BatchReader
from testbed.workload.datasets.registry import load_dataset
from testbed.workload.seeding import list_changed_rngs, seed_global_rngs
from testbed.workload.steps.cross_entropy import run_eagerly
from testbed.workload.steps.lightning import LightningStep, SkippedBatch
from testbed.workload.steps.lightning_trainer import LENGTH_ATTRIBUTES, Configuration, OptimiserError
from testbed.workload.steps.observation import preserve_parameters
from testbed.workload.task import resolve_task
from testbed.workload.torch_optim.factory import (
    configure,
    list_groups,
)
from testbed.workload.torch_optim.handle import State
from testbed.workload.torch_optim.hidden_matrices import list_hidden_matrices
from testbed.workload.torch_optim.lightning_hooks import HookError, HookTrial, has_hooks
from testbed.workload.torch_optim.scheduler import list_nominal_rates
from testbed.workload.torch_optim.stepper import Optimisers, Stepper

NUM_STEPS = 3
SPARE_VALUES = 2**14
"""Room in a state for its pickle to grow. It also holds the results of a FACTORS job."""


@skip_breakpoints()
def try_training(workload: Workload, num_workers: int, device: str) -> TrainingReport:
    """Return what a workload's optimiser and module need of a run, or the first reason to refuse them."""
    key = "model"
    try:
        with observe(), seed_global_rngs(0), run_eagerly():
            net = _build(workload, num_workers, device)
            traits = TrainingTraits(reads_progress=_reads_progress(net))
            report = TrainingReport(traits=traits)
            if workload.has_torch_optimiser:
                key = "optimiser"
                report = _try_optimiser(replace(workload, traits=traits), net, workload.batch_size * num_workers)
                key = "model"
            if net.trainer and not net.trainer.reads.isdisjoint(LENGTH_ATTRIBUTES):
                report = replace(report, traits=replace(report.traits, reads_length=True))
            if isinstance(net.step, LightningStep):
                if workload.optimiser == OWN_OPTIMISER:
                    _check_step_leaves_optimiser(net, net.step)
                _check_loss_ignores_rate(net, net.step)
                _check_step_freezes_nothing(net, net.step)
                if has_hooks(net.module):  # they may save the untrained model over the user's files
                    report = replace(report, warnings=call_confined(_try_hooks, workload, num_workers, device))
    except UserCodeError as error:
        return TrainingReport(str(error), "model" if isinstance(error, HookError) else key)
    return report


def _build(workload: Workload, num_workers: int, device: str) -> TorchBackend:
    info = resolve_task(workload)
    reader = BatchReader(workload, info, None if info.check() else load_dataset(workload.data))
    net = TorchBackend.from_workload(workload, info, reader, device=device)
    if net.trainer:
        net.trainer.set_sizes(workload.batch_size * num_workers, info.num_samples)
    return net


def _reads_progress(net: TorchBackend) -> bool:
    if isinstance(net.step, LightningStep):
        return net.step.reads_progress()
    return net.trainer is not None and not net.trainer.reads.isdisjoint(("global_step", "current_epoch"))


def _check_step_leaves_optimiser(net: TorchBackend, step: LightningStep) -> None:
    """Refuse a `training_step` that sets the rate itself, since it sees optimisers that do not train."""
    if "optimizers" not in step.trainer.reads:
        return
    vars(step.trainer).pop("configuration")
    groups = list_groups(step.trainer.optimizers)
    before = [{**group, "params": None} for group in groups]
    for samples in (0, step.trainer.length - 1):
        step.trainer.training_samples = samples
        with suppress(SkippedBatch):
            step.run_copy(net.sample)
        if before != [{**group, "params": None} for group in groups]:
            problem = "training_step changes the settings of self.optimizers(), which the algorithm owns"
            raise HookError(f"{step.name}: {problem}; return a scheduler from configure_optimizers instead")


def _check_loss_ignores_rate(net: TorchBackend, step: LightningStep) -> None:
    """Refuse a loss that depends on the rate of optimisers that do not train."""
    if "optimizers" not in step.trainer.reads:
        return
    losses = []
    for factor in (1.0, 1.0, 1000.0):
        for group in list_groups(step.trainer.optimizers):
            group["lr"] *= factor
        for config in step.trainer.lr_scheduler_configs:
            config.scheduler._last_lr = [group["lr"] for group in config.scheduler.optimizer.param_groups]
        with suppress(SkippedBatch), seed_global_rngs(0), preserve_parameters(net.module):
            losses.append(step.compute_loss(step.run_copy(net.sample)).item())
    vars(step.trainer).pop("configuration")
    if len(losses) == 3 and losses[0] == losses[1] != losses[2]:
        problem = "the loss depends on the rate of self.optimizers(), which does not follow the algorithm's"
        raise HookError(f"{step.name}: {problem}; compute that factor from self.global_step instead")


def _check_step_freezes_nothing(net: TorchBackend, step: LightningStep) -> None:
    """Refuse a `training_step` that freezes or unfreezes a parameter as training advances."""
    if step.trainer.reads.isdisjoint(("global_step", "current_epoch")):
        return
    before = [parameter.requires_grad for parameter in net.module.parameters()]
    step.trainer.training_samples = step.trainer.length - 1
    with suppress(SkippedBatch):
        step.run_copy(net.sample)
    if before != [parameter.requires_grad for parameter in net.module.parameters()]:
        problem = "training_step changes requires_grad, but the parameters that workers exchange are fixed at the start"
        raise HookError(f"{step.name}: {problem}; keep them trainable, and detach their outputs while they are frozen")


def _try_hooks(workload: Workload, num_workers: int, device: str) -> tuple[str, ...]:
    """Return a warning for each hook that could not be tried."""
    with seed_global_rngs(0), run_eagerly():
        trial = HookTrial(_build(workload, num_workers, device), workload.optimiser == OWN_OPTIMISER)
        with tempfile.TemporaryDirectory() as directory, chdir(directory):
            errors = trial.run()
    return tuple(f"{name} is not called, and its effect could not be tried ({text})" for name, text in errors.items())


def _try_optimiser(workload: Workload, net: TorchBackend, step_size: int) -> TrainingReport:
    if workload.optimiser == MUON:
        workload = replace(workload, traits=replace(workload.traits, hidden_matrices=tuple(list_hidden_matrices(net))))
    configuration = configure(workload, net.module)
    _check_configuration(configuration, net)
    if workload.optimiser != OWN_OPTIMISER:
        doubled = configure(replace(workload, lr=2 * workload.lr), net.module)
        if _list_rates(doubled) == _list_rates(configuration):
            raise OptimiserError("the rates do not depend on the argument lr; pass it to the optimiser or to max_lr")

    stepper = Stepper(workload, net, step_size, resolve_task(workload).num_samples)
    if not stepper.schedule.lr:
        raise OptimiserError("all rates are 0; give the optimiser a positive lr")
    with seed_global_rngs(0):
        model, optimisers = _take_steps(stepper, net, step_size, is_packed=False)
        is_random = bool(list_changed_rngs(0))
    with seed_global_rngs(0):
        other_model, _ = _take_steps(stepper, net, step_size, is_packed=True)
    if not np.allclose(model, other_model, rtol=1e-4, atol=1e-7, equal_nan=True):
        problem = "two new optimisers take different steps on the same gradients, so the workers would share a state"
        raise OptimiserError(f"{problem}; keep it in self.state, rather than in the class, the model or a global")

    size = len(optimisers.pack())
    traits = replace(
        workload.traits,
        state_size=size + max(size // 2, len(net.initial)) + SPARE_VALUES,
        has_scheduler=bool(configuration.schedulers),
        is_random=is_random,
        is_stateless=size < len(net.initial) and not any(map(_has_state, optimisers.items)),
        summary=_summarise(configuration, workload.traits),
    )
    lr = stepper.schedule.lr if workload.optimiser == OWN_OPTIMISER else 0.0
    return TrainingReport(lr=lr, traits=traits)


def _has_state(optimiser: object) -> bool:
    """Return whether `state` has an entry. A wrapper may lack that attribute, and keep its state elsewhere."""
    return any(getattr(optimiser, "state", {}).values())


def _list_rates(configuration: Configuration) -> list[object]:
    """Return the nominal rates, and the peaks of `CyclicLR`, which it does not store in the groups."""
    peaks = [getattr(config.scheduler, "max_lrs", None) for config in configuration.schedulers]
    return [*list_nominal_rates(configuration), *peaks]


def _check_configuration(configuration: Configuration, net: TorchBackend) -> None:
    known = set(net.module.parameters())
    for optimiser in configuration.optimisers:
        name = type(optimiser).__name__
        if _list_required(type(optimiser).step)[1:]:
            raise _refuse_closure(name)
        if all(callable(getattr(optimiser, mode, None)) for mode in ("train", "eval")):
            problem = f"{name} has an evaluation mode, but the weights that workers exchange must be those to score"
            raise OptimiserError(f"{problem}; use an optimiser without one, and a schedule such as lr_cosine: 100%")
        for group in optimiser.param_groups:
            if not known.issuperset(group["params"]):
                raise OptimiserError(f"{name} has tensors that are no parameters of the model; make them part of it")
            if group.get("lr") is None:
                raise OptimiserError(f'{name} has a group without "lr"; give it a fixed rate')
    for config in configuration.schedulers:
        name = type(config.scheduler).__name__
        if required := _list_required(config.scheduler.step):
            problem = f'the scheduler {name} needs the argument "{required[0]}", which workers do not know'
            raise OptimiserError(f"{problem}; use one that follows the number of steps, such as CosineAnnealingLR")
        if not any(config.scheduler.optimizer is optimiser for optimiser in configuration.optimisers):
            raise OptimiserError(f"the optimiser of the scheduler {name} is not returned; return both")


def _list_required(function: object) -> list[str]:
    parameters = read_signature(function).parameters.values()  # type: ignore[arg-type]
    variadic = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    return [item.name for item in parameters if item.default is item.empty and item.kind not in variadic]


def _refuse_closure(name: str) -> OptimiserError:
    problem = f"{name} needs a closure, but the algorithm decides when gradients are computed"
    return OptimiserError(f"{problem}; use an optimiser that takes one gradient per step")


def _take_steps(stepper: Stepper, net: TorchBackend, step_size: int, *, is_packed: bool) -> tuple[Vector, Optimisers]:
    """Return the model and the optimisers after steps on random gradients, optionally packed in between."""
    rng = np.random.default_rng(0)
    model = net.initial.copy()
    state: State = model[:0]
    for step in range(NUM_STEPS):
        gradient = rng.standard_normal(len(model), np.float32) / np.float32(math.sqrt(len(model)))
        lr = stepper.schedule.lr * stepper.schedule.get_factor(step)
        try:
            optimisers = stepper.update(state, model, gradient, lr, step * step_size)
        except OptimiserError as error:
            if "closure" in str(error.__cause__).lower():
                raise _refuse_closure(type(stepper.configuration.optimisers[0]).__name__) from None
            raise
        state = optimisers.pack() if is_packed else optimisers
    return model, optimisers


def _summarise(configuration: Configuration, traits: TrainingTraits) -> str:
    """Describe the optimisers, as in "AdamW for 12 tensors, with LambdaLR at every step"."""
    parts: list[str] = []
    for optimiser in configuration.optimisers:
        tensors = format_count(sum(len(group["params"]) for group in optimiser.param_groups), "tensor")
        if traits.hidden_matrices and not parts:
            tensors += f" ({', '.join(traits.hidden_matrices)})"
        parts.append(f"{type(optimiser).__name__} for {tensors}")
    schedulers = [
        f"{type(config.scheduler).__name__} every {format_count(config.frequency, config.interval).removeprefix('1 ')}"
        for config in configuration.schedulers
    ]
    if not schedulers:
        return join_names(parts)
    return f"{join_names(parts)}, with {join_names(list(dict.fromkeys(schedulers)))}"
