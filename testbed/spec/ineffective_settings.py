"""Warnings about settings of failures and of the simulator that do not have the intended effect on a sweep."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from testbed.network.routes import compute_rtt
from testbed.spec.engines import ENGINES
from testbed.spec.experiment import Experiment
from testbed.spec.run import FAILURE_TIMEOUT, FlowModel, RunSpec


def iter_failure_warnings(runs: Sequence[RunSpec]) -> Iterator[str]:
    """Yield warnings about churn without outages, and about a failure timeout that is unused or too short.

    A setting that affects some of the runs is not reported, so that a sweep can include a baseline without failures.
    """
    churned = [run for run in runs if run.failure_model]
    if churned and not any(run.failures for run in churned):
        yield "failures: no host fails within horizon.time in any seed; lower mttf"
    detecting = {run.experiment: run for run in runs if run.detects_failures and not run.algorithm.programs}
    if not detecting and any(run.failure_timeout != FAILURE_TIMEOUT for run in runs):
        yield 'failure_timeout is ignored: it applies only to algorithms, and to outages of kind "silent" or "pause"'
    for run in detecting.values():
        if run.failure_timeout <= 2 * (rtt := _estimate_max_rtt(run)):
            yield (
                f"failure_timeout ({run.failure_timeout:g} s) is at most twice the RTT between some hosts "
                f"({1000 * rtt:.0f} ms), so healthy peers may count as lost; increase it"
            )


def _estimate_max_rtt(run: RunSpec) -> float:
    """Return the largest RTT from the server, or else from the first worker, to a worker."""
    network = run.network
    source = network.server or network.workers[0]
    return max((compute_rtt(network, source, worker) for worker in network.workers if worker != source), default=0.0)


def iter_sim_warnings(experiment: Experiment) -> Iterator[str]:
    """Yield a warning if the `sim` section is set although neither the runs nor the tuning trials are simulated."""
    engines = [experiment.engine, *([experiment.tune.engine] if experiment.tune else [])]
    if experiment.sim.to_flow_model() != FlowModel() and not any(ENGINES[name].simulated for name in engines):
        yield f'sim is ignored on the {experiment.engine} engine; to simulate, add "engine: sim" or pass --engine sim'
