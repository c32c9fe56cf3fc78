"""Expand an experiment into its runs."""

from __future__ import annotations

from dataclasses import replace

from testbed.network.scaling import scale_tcp, scaled_event, scaled_network, scaled_traffic
from testbed.spec.experiment import Experiment
from testbed.spec.run import AlgorithmChoice, Compute, Container, RunSpec, Torch


def with_engine(experiment: Experiment, engine: str | None) -> Experiment:
    """The same experiment on another engine, named after both, so that its results have a folder of their own."""
    if engine is None or engine == experiment.engine:
        return experiment
    return experiment.model_copy(update={"engine": engine, "name": f"{experiment.name}-{engine}"})


def expand(experiment: Experiment) -> list[RunSpec]:
    """One run per seed and algorithm: every algorithm with the first seed, then with the next.

    An interrupted sweep thus leaves complete comparisons.
    """
    workload, topology = experiment.workload.workload(), experiment.network
    network, tcp, events, traffic = topology.network, topology.tcp, topology.events, topology.traffic
    if workload.scale != 1:
        tcp = scale_tcp(tcp, workload.scale)
        network = scaled_network(network, workload.scale)
        events = tuple(scaled_event(event, workload.scale) for event in events)
        traffic = tuple(scaled_traffic(sender, workload.scale) for sender in traffic)
    section = experiment.compute
    compute = section.compute(network.workers, workload.batch) if section else Compute(0.0)
    return [
        RunSpec(
            experiment=experiment.name,
            algorithm=choice,
            seed=seed,
            network=network,
            tcp=tcp,
            workload=workload if choice.lr is None else replace(workload, lr=choice.lr),
            compute=compute,
            horizon=experiment.horizon.horizon(),
            engine=experiment.engine,
            failures=experiment.failures,
            traffic=traffic,
            events=events,
            sim=experiment.sim.flow_model(),
            fidelity=experiment.fidelity.fidelity(experiment.engine),
            torch=Torch(**experiment.torch.model_dump()),
            container=_container(experiment, choice),
        )
        for seed in experiment.seeds
        for choice in experiment.algorithms
    ]


def _container(experiment: Experiment, choice: AlgorithmChoice) -> Container | None:
    """Return what workers run in; None for processes.

    On the virtual engine, an image that is named and not given by its file is for live runs of the same experiment,
    unless programs need it.
    """
    if experiment.workers is None or experiment.engine == "sim":
        return None
    container = Container(**experiment.workers.container.model_dump())
    if not container.image:
        return container if experiment.engine == "virtual" and not choice.programs else None
    wanted = experiment.engine == "live" or choice.programs or container.image.startswith("/")
    return container if wanted else None


def container_warnings(experiment: Experiment) -> list[str]:
    """Return a warning for each part of `workers.container` that has no effect on the experiment's engine."""
    if experiment.workers is None:
        return []
    if experiment.engine == "sim":
        return ["workers.container is ignored: the sim engine runs all workers in one process"]
    container, warnings = experiment.workers.container, []
    if labels := [choice.label for choice in experiment.algorithms if _container(experiment, choice) is None]:
        hint = (
            "on the virtual engine, give the image as a file (docker save) or write container: installed"
            if container.image
            else "programs and the live engine need an image, like container: {image: wan-testbed}"
        )
        scope = f" for {', '.join(labels)}" if len(labels) < len(experiment.algorithms) else ""
        warnings.append(f"workers.container is ignored{scope}, so workers are plain processes; {hint}")
    if container.cpus is not None and experiment.engine == "virtual" and len(labels) < len(experiment.algorithms):
        warnings.append("workers.container.cpus is ignored on the virtual engine; use compute.slowdown")
    return warnings
