"""Estimate the CPU time of training and of evaluation in the template `resnet18`, without running its 64 epochs.

    python benchmarks/resnet18_cost.py

It needs `cifar10`, although generated files in that format cost the same. It times a few real batches. Each algorithm
then runs for one epoch on `sim`, with messages of the real size but without gradients. That gives the duration of the
whole run, and so its evaluations. Each is assumed to use the whole test set, which adaptive evaluation does only near
the target.
"""

# ruff: noqa: E402
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from itertools import takewhile

from testbed.compute.determinism import enable_determinism

enable_determinism()

from testbed.compute.snapshot import Snapshot
from testbed.engines.sim.simulate import simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.paths import list_custom_templates
from testbed.runner.loading import read_experiment
from testbed.runner.validation.smoke_test_main import SyntheticObjective
from testbed.spec.run import RunSpec
from testbed.workload.objective import BN_SAMPLES, Objective


def measure(function: Callable[[], object]) -> float:
    """Return the CPU seconds of the second call of a function."""
    function()
    start = time.process_time()
    function()
    return time.process_time() - start


def count_evaluations(run: RunSpec, epoch_size: int, model_bytes: int) -> tuple[float, int]:
    """Return the virtual duration of a run, and an upper bound on the number of models that it evaluates."""
    workload = replace(run.workload, data="digits", model="softmax", payload=model_bytes)
    short = replace(run, workload=workload, horizon=replace(run.horizon, samples=epoch_size))
    snapshots: list[Snapshot] = []
    result = simulate(short, partial(make_algorithm, run.algorithm), SyntheticObjective(short), snapshots.append)
    assert run.max_samples is not None
    duration = result.end_time * run.max_samples / result.num_samples
    times = [0.0, *takewhile(lambda moment: moment < duration, run.horizon.iter_eval_times()), run.horizon.time]
    if snapshots[-1].replica:
        return duration, len(times) + len(run.network.workers) * sum(map(run.evaluates_each_worker, times))
    return duration, len(times) * len({snapshot.node for snapshot in snapshots if snapshot.version})


def main() -> None:
    """Print the cost of a step and of an evaluation, and their totals for each algorithm."""
    runs = read_experiment(list_custom_templates()["resnet18"], "sim").runs
    objective = Objective.from_run(runs[0])
    model = objective.initial
    size = objective.workload.batch_size
    reading = measure(lambda: objective.reader.read_train(objective.parts[0][:size]))
    step = measure(lambda: objective.gradient(model, 0, 0))
    statistics = objective.recalibrate(model, 2)
    evaluation = (
        measure(lambda: objective.evaluate(model, 0, size, statistics)) * len(objective.data.test_labels) / size
    )
    evaluation += measure(lambda: objective.recalibrate(model, 100)) * BN_SAMPLES / 100
    print(f"step: {step:.1f} s, of which reading takes {1e3 * reading:.0f} ms; evaluation: {evaluation:.0f} s")
    for run in runs:
        duration, count = count_evaluations(run, len(objective.data.train_labels), model.nbytes)
        assert run.max_samples is not None
        training = step * run.max_samples / size
        print(
            f"{run.algorithm.name:7} {duration:6.0f} virtual s; training {training / 3600:.0f} h; "
            f"{count} models, {count * evaluation / 3600:.0f} h: {count * evaluation / training:.2f}"
        )


if __name__ == "__main__":
    main()
