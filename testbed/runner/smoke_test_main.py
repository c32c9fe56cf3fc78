"""The process that tries algorithms: reads pickled runs from stdin, prints a line for each algorithm that fails.

The network, the workers and the hyper-parameters are those of the experiment. Gradients are made up, as real ones would
take most of the time, and no worker fails: how an algorithm bears that is for the run to show.
"""

from __future__ import annotations

import os
import pickle
import signal
import sys
import time
import traceback
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import numpy as np

from testbed.api import ComputeFailed, TestbedError, Vector
from testbed.engines.sim.simulate import Deadlock, simulate
from testbed.node.algorithm_loader import make_algorithm
from testbed.spec.run import RunSpec
from testbed.spec.user_code import failure
from testbed.workload.datasets.registry import source
from testbed.workload.layout import tensors
from testbed.workload.objective import Objective

ENOUGH = 1.0
"""seconds of the processor after which an algorithm has passed."""
MOST = 5.0
"""seconds after which one that neither waits nor ends is stopped; it has passed, too."""
CURVATURE = 0.01
"""of the loss: so small that no usual learning rate diverges."""


class CheapObjective(Objective):
    """A quadratic loss with as many parameters as the run's model, whose optimum is another one for every mini-batch.

    No two gradients are alike, as algorithms may divide by their difference.
    """

    def __init__(self, run: RunSpec) -> None:
        self.workload = run.workload
        self.tensors = tensors(run.workload.model, run.workload.data)
        self.dimension = self.tensors[-1].stop
        rng = np.random.default_rng(run.seed)
        self.initial: Vector = rng.normal(size=self.dimension).astype(np.float32)
        self._optimum: Vector = rng.normal(size=self.dimension).astype(np.float32)
        workers = len(run.network.workers)
        self.parts = np.array_split(np.arange(max(workers, source(run.workload.data).samples)), workers)

    def gradient(self, model: Vector, rank: int, first: int, batch: int | None = None) -> tuple[Vector, float]:
        """As `Objective.gradient`."""
        difference = model - np.roll(self._optimum, 7919 * rank + first)
        return CURVATURE * difference, float(np.mean(difference * difference)) / 2

    raw_gradient = gradient


def fault_of(run: RunSpec) -> str:
    """The message for the error that an algorithm raises; empty if it raises none in time."""
    objective = CheapObjective(run)
    began = time.process_time()

    def enough() -> bool:
        if time.process_time() - began > ENOUGH:
            os._exit(0)  # at once: what the algorithm has not awaited yet is no error
        return False

    file = Path(run.algorithm.file)
    try:
        simulate(
            replace(run, engine="sim", failures=()), lambda: make_algorithm(run.algorithm), objective,
            keep=lambda snapshot: None, finished=enough,
        )  # fmt: skip
    except (Deadlock, MemoryError):  # may be due to the model of the network, or to this machine
        return ""
    except Exception as error:
        if isinstance(error, TestbedError) and not _is_certain(error):
            return ""
        involved = str(file) in {frame.filename for frame in traceback.extract_tb(error.__traceback__)}
        return failure(file, "trying the algorithm", error) if involved else ""
    return ""


def _is_certain(error: TestbedError) -> bool:
    """Whether a call was wrong in itself, and not only with made-up gradients or on the model of the network."""
    if isinstance(error, ComputeFailed):
        return "not finite" not in str(error)
    return "no such node" in str(error)


def main() -> None:
    """Try each algorithm in a process of its own, which a signal ends if need be."""
    runs: list[RunSpec] = pickle.load(sys.stdin.buffer)
    faults = os.fdopen(os.dup(1), "w", encoding="utf-8")
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # algorithms may print
    for run in runs:
        if child := os.fork():
            os.waitpid(child, 0)
            continue
        with suppress(Exception):  # which the try reports
            make_algorithm(run.algorithm)  # as importing PyTorch takes longer than the whole try
        signal.setitimer(signal.ITIMER_REAL, MOST)
        if fault := fault_of(run):
            print(fault, file=faults, flush=True)
        os._exit(0)


if __name__ == "__main__":
    main()
