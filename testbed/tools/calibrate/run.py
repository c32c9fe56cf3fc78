"""Calibration of the sim engine by executing the same runs and probes on the virtual engine."""

from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from testbed.engines.preflight import require_kernel, require_workload
from testbed.errors import UserError
from testbed.record.annotations.calibration import PROBES_DIR, Calibration, write_calibration
from testbed.record.run_dir import lock_experiment
from testbed.runner.events import Listener
from testbed.runner.executor import LocalExecutor, complete_swaps, execute_batch
from testbed.runner.loading import read_experiment, require_single
from testbed.runner.reporting.stored_runs import log_incomplete_runs
from testbed.runner.reuse.finished_runs import list_expected_runs
from testbed.runner.reuse.staleness import find_pending_runs
from testbed.runner.tuner.tuning import apply_tuning
from testbed.runner.validation.smoke_test import run_smoke_tests
from testbed.spec.run import RunSpec
from testbed.tools.calibrate.plan import build_probes, select_first_seed
lazy from testbed.analysis.checks.simulation import format_sim_caveat
lazy from testbed.analysis.figures.comparison import save_comparison
lazy from testbed.engines.virtual.capacity import require_memory
lazy from testbed.record import load_results
lazy from testbed.spec.loader.experiment import Experiment
lazy from testbed.tools.calibrate.errors import compare_engines
lazy from testbed.workload.layout import get_model_bytes


@dataclass(frozen=True)
class CalibrationResult:
    """The outcome of a calibration."""

    num_failed: int
    """Number of failed runs."""
    calibration: Calibration | None
    """Event times on both engines; None if no simulated run finished."""
    caption: str
    """One-sentence summary, as used in figure captions."""
    files: tuple[Path, ...]


def calibrate(file: Path, results: Path, jobs: int | None, timeout: float, listener: Listener) -> CalibrationResult:
    """Run an experiment's first seed and the network probes on both engines, and compare their times."""
    experiments = {engine: _read_tuned(file, engine, results) for engine in ("virtual", "sim")}
    simulated, runs = experiments["sim"]
    require_workload(runs)
    require_memory(experiments["virtual"][1], jobs)
    executor = LocalExecutor(require_kernel(experiments["virtual"][1]), jobs, timeout)
    run_smoke_tests(runs)
    workload = simulated.workload.to_workload()
    size = get_model_bytes(workload.model, workload.data)
    size += workload.get_padding(size, size)
    probe_dir = results / simulated.name / PROBES_DIR
    batches = []
    for experiment, runs in experiments.values():
        complete_swaps(results / experiment.name)
        seed_runs = select_first_seed(runs)
        batches.append(find_pending_runs(seed_runs, results, rerun_stale=True))
        batches.append(find_pending_runs(build_probes(seed_runs[0], size), probe_dir, rerun_stale=True))
    with ExitStack() as locks:  # locking creates directories, so validate first
        for experiment, _ in experiments.values():
            locks.enter_context(lock_experiment(results / experiment.name))
        num_failed = sum(execute_batch(work, executor, listener) for work in batches)
    return _compare(results, simulated, experiments["virtual"][0].name, num_failed)


def _read_tuned(file: Path, engine: str, results: Path) -> tuple[Experiment, list[RunSpec]]:
    """Read a single experiment, apply its tuned learning rates, and return the experiment and its runs."""
    sweep = read_experiment(file, engine, results=results)
    experiment, _ = require_single(sweep, file)
    if not experiment.horizon.has_target:
        raise UserError(f"{file}: calibrate compares times to a target, but there is none; add horizon.target")
    return require_single(apply_tuning(sweep, results), file)


def _compare(results: Path, experiment: Experiment, virtual_name: str, num_failed: int) -> CalibrationResult:
    """Compare the two engines' records, store the result, and redraw the simulated figure."""
    root = results / experiment.name
    runs = [(config.label, experiment.seeds[0]) for config in experiment.algorithms]
    run_results = [load_results(results, name, runs) for name in (experiment.name, virtual_name)]
    probe_dir = root / PROBES_DIR
    probe_results = [load_results(probe_dir, engine) for engine in ("sim", "virtual") if (probe_dir / engine).is_dir()]
    log_incomplete_runs(*run_results, *probe_results)
    if (run_results[0].done["seed"] != experiment.seeds[0]).all():
        return CalibrationResult(num_failed, None, "", ())  # the reason was logged above
    calibration = compare_engines(run_results, probe_results, experiment.seeds[0])
    path = write_calibration(root, calibration)
    records = load_results(results, experiment.name).only(list_expected_runs(experiment))
    figures = [] if records.lacks_dataset else save_comparison(records, root)
    return CalibrationResult(num_failed, calibration, format_sim_caveat(records), (path, *figures))
