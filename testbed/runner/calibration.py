"""Calibration of the sim engine by executing the same runs and probes on the virtual engine."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.record.calibration import PROBES, Calibration, write_calibration
from testbed.record.run_dir import experiment_lock
from testbed.runner.comparison import log_lost_runs
from testbed.runner.events import Listener
from testbed.runner.executor import ThisMachine, carry_out
from testbed.runner.finished_runs import expected_runs
from testbed.runner.loading import only_one, read_experiment
from testbed.runner.planning import missing_runs
from testbed.runner.reruns import complete_swaps
from testbed.runner.smoke_test import try_own_algorithms
from testbed.runner.tuning import tuned
from testbed.spec.run import RunSpec

if TYPE_CHECKING:
    from testbed.spec.experiment import Experiment


@dataclass(frozen=True)
class Calibrated:
    """The outcome of a calibration."""

    failed: int
    """Number of failed runs."""
    calibration: Calibration | None
    """Event times on both engines; None if no simulated run finished."""
    truth: str
    """One-sentence summary, as used in figure captions."""
    files: tuple[Path, ...]


def calibrate(file: Path, results: Path, jobs: int | None, timeout: float, listener: Listener) -> Calibrated:
    """Run an experiment's first seed and the network probes on both engines, and compare their times."""
    from testbed.calibration.plan import first_seed, probes
    from testbed.engines.preflight import require_kernel, require_workload
    from testbed.engines.virtual.capacity import require_memory
    from testbed.workload.layout import model_bytes

    experiments = {engine: _read_tuned(file, engine, results) for engine in ("virtual", "sim")}
    simulated, runs = experiments["sim"]
    require_workload(runs)
    require_memory(experiments["virtual"][1], jobs)
    executor = ThisMachine(require_kernel(experiments["virtual"][1]), jobs, timeout)
    try_own_algorithms(runs)
    workload = simulated.workload.workload()
    size = model_bytes(workload.model, workload.data)
    size += workload.padding(size, size)
    batches = []
    for experiment, runs in experiments.values():
        complete_swaps(results / experiment.name)
        seed_runs = first_seed(runs)
        batches.append(missing_runs(seed_runs, results, again=True))
        batches.append(missing_runs(probes(seed_runs[0], size), results / simulated.name / PROBES, again=True))
    with ExitStack() as locks:  # locking creates directories, so validate first
        for experiment, _ in experiments.values():
            locks.enter_context(experiment_lock(results / experiment.name))
        failed = sum(carry_out(work, executor, listener) for work in batches)
    return _compare(results, simulated, experiments["virtual"][0].name, failed)


def _read_tuned(file: Path, engine: str, results: Path) -> tuple[Experiment, list[RunSpec]]:
    """Read an experiment without a matrix, and return it and its runs with tuned learning rates."""
    sweep = read_experiment(file, engine)
    only_one(sweep, file)
    return only_one(tuned(sweep, results), file)


def _compare(results: Path, experiment: Experiment, virtual_name: str, failed: int) -> Calibrated:
    """Compare the two engines' records, store the result, and redraw the simulated figure."""
    from testbed.analysis.figures.comparison import draw
    from testbed.analysis.measures.calibration import compare_engines
    from testbed.analysis.measures.sim_caveats import truth_in_words
    from testbed.record import load_results

    folder = results / experiment.name
    runs = [(choice.label, experiment.seeds[0]) for choice in experiment.algorithms]
    run_results = [load_results(results, name, runs) for name in (experiment.name, virtual_name)]
    probe_dir = folder / PROBES
    probe_results = [load_results(probe_dir, engine) for engine in ("sim", "virtual") if (probe_dir / engine).is_dir()]
    log_lost_runs(*run_results, *probe_results)
    if (run_results[0].done["seed"] != experiment.seeds[0]).all():
        return Calibrated(failed, None, "", ())  # the reason was logged above
    calibration = compare_engines(run_results, probe_results, experiment.seeds[0])
    path = write_calibration(folder, calibration)
    records = load_results(results, experiment.name).only(expected_runs(experiment))
    return Calibrated(failed, calibration, truth_in_words(records), (path, *draw(records, folder)))
