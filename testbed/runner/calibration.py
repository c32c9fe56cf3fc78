"""The error of simulated times: the same runs and probes on the sim and on the virtual engine."""

from __future__ import annotations

from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from testbed.runner.comparison import log_lost_runs
from testbed.runner.events import Listener
from testbed.runner.executor import ThisMachine, carry_out
from testbed.runner.finished_runs import expected_runs
from testbed.runner.loading import only_one, read_experiment
from testbed.runner.planning import missing_runs
from testbed.runner.smoke_test import try_own_algorithms
from testbed.runner.tuning import tuned

if TYPE_CHECKING:
    from testbed.record.calibration import Calibration
    from testbed.spec.experiment import Experiment
    from testbed.spec.run import RunSpec


@dataclass(frozen=True)
class Calibrated:
    """The outcome of a calibration."""

    failed: int
    """how many runs failed."""
    calibration: Calibration | None
    """None if no simulated run is done."""
    truth: str
    """The same in a sentence, as the captions of simulated figures say it."""
    files: tuple[Path, ...]


def calibrate(file: Path, results: Path, at_once: int | None, limit: float, listener: Listener) -> Calibrated:
    """Carry out an experiment's first seed and probes on its network on both engines, and compare their times."""
    from testbed.calibration.plan import first_seed, probes
    from testbed.engines.preflight import require_kernel, require_workload
    from testbed.engines.virtual.capacity import require_memory
    from testbed.record.calibration import PROBES
    from testbed.record.run_dir import experiment_lock
    from testbed.runner.reruns import complete_swaps
    from testbed.workload.layout import model_bytes

    experiments = {engine: _read(file, engine, results) for engine in ("virtual", "sim")}
    simulated, runs = experiments["sim"]
    require_workload(runs)
    require_memory(experiments["virtual"][1], at_once)
    executor = ThisMachine(require_kernel(experiments["virtual"][1]), at_once, limit)
    try_own_algorithms(runs)
    load = simulated.workload.workload()
    size = model_bytes(load.model, load.data)
    size += load.padding(size, size)
    batches = []
    for named, runs in experiments.values():
        complete_swaps(results / named.name)
        chosen = first_seed(runs)
        batches.append(missing_runs(chosen, results, again=True))
        batches.append(missing_runs(probes(chosen[0], size), results / simulated.name / PROBES, again=True))
    with ExitStack() as locks:  # these create folders, so all checks come before
        for named, _ in experiments.values():
            locks.enter_context(experiment_lock(results / named.name))
        failed = sum(carry_out(work, executor, listener) for work in batches)
    return _compared(results, simulated, experiments["virtual"][0].name, failed)


def _read(file: Path, engine: str, results: Path) -> tuple[Experiment, list[RunSpec]]:
    """Return the experiment of a file that has no matrix, and its runs with the rates that trials have found."""
    sweep = read_experiment(file, engine)
    only_one(sweep, file)
    return only_one(tuned(sweep, results), file)


def _compared(results: Path, experiment: Experiment, virtual: str, failed: int) -> Calibrated:
    """Compare the two engines' records, store the result, and redraw the simulated figure."""
    from testbed.analysis.figures.comparison import draw
    from testbed.analysis.measures.calibration import compare_engines
    from testbed.analysis.measures.sim_caveats import truth_in_words
    from testbed.record import load_results
    from testbed.record.calibration import PROBES, write_calibration

    folder = results / experiment.name
    runs = [(choice.label, experiment.seeds[0]) for choice in experiment.algorithms]
    own = [load_results(results, name, runs) for name in (experiment.name, virtual)]
    small = [
        load_results(folder / PROBES, engine) for engine in ("sim", "virtual") if (folder / PROBES / engine).is_dir()
    ]
    log_lost_runs(*own, *small)
    if (own[0].done["seed"] != experiment.seeds[0]).all():
        return Calibrated(failed, None, "", ())  # the log says why
    calibration = compare_engines(own, small, experiment.seeds[0])
    path = write_calibration(folder, calibration)
    found = load_results(results, experiment.name).only(expected_runs(experiment))
    return Calibrated(failed, calibration, truth_in_words(found), (path, *draw(found, folder)))
