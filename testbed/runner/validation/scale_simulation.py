"""Estimate the error of `workload.scale` by simulating the first rounds of a run at both sizes.

The entry point reads pickled (scaled, full-size) run pairs from stdin and prints a JSON estimate for each.
"""

import json
import math
import os
import pickle
import signal
import sys
from collections.abc import Sequence
from contextlib import chdir
from dataclasses import asdict, replace
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

from testbed.api import Vector
from testbed.engines.sim.simulate import SimulationResult, simulate
from testbed.network.sysctl import compute_max_bdp
from testbed.node.algorithm_loader import make_algorithm
from testbed.record.annotations.scale_error import TOLERANCE, ScaleEstimate, select_scale_model
from testbed.record.tables import RING_TAGS
from testbed.runner.validation.smoke_test_main import SyntheticObjective
from testbed.spec.engines import ENGINES
from testbed.spec.run import FlowModel, RunSpec
from testbed.workload.objective import Objective
from testbed.workload.optimiser import Optimiser

MODELS_PER_WORKER = 6
"""Traffic per worker, in model sizes, after which a simulation ends. Equivalent to three FedAvg rounds."""
MAX_MESSAGES, MAX_GRADIENTS, MAX_GRADIENT_VALUES = 3000, 10_000, 10**9
"""Per-simulation limits. Counts are used instead of timeouts to keep estimates reproducible."""
MAX_PIECES = 30_000
"""Limit on messages including the further pieces of a ring's shards, which do not count towards `MAX_MESSAGES`."""
LARGE_WINDOW = 3e6
"""Window size in bytes above which estimates are unreliable, as CUBIC needs over 10 s to recover from a loss."""
CPU_TIMEOUT = 30.0
"""CPU time limit per estimate in seconds, for algorithms that never yield."""


class _CountingObjective(SyntheticObjective):
    """Synthetic objective that counts gradients and computes only one per `train` call."""

    num_gradients = 0

    def gradient(self, model: Vector, rank: int, first: int, batch_size: int | None = None) -> tuple[Vector, float]:
        self.num_gradients += 1
        return super().gradient(model, rank, first, batch_size)

    def train(
        self, model: Vector, rank: int, first: int, steps: int, batch_size: int | None = None,
        optimiser: Optimiser | None = None, lr: float | Sequence[float] | None = None, *, counts: Sequence[int] = (),
    ) -> tuple[Vector, float]:  # fmt: skip
        gradient, loss = self.gradient(model, rank, first)
        return model - gradient, loss


class _LoopObjective(Objective):
    """The real workload, which a PyTorch loop needs. Each batch counts as a gradient."""

    num_gradients = 0

    def read_whole_batch(self, rank: int, start: int, size: int) -> Any:
        self.num_gradients += 1
        return super().read_whole_batch(rank, start, size)


def estimate_scale_error(scaled: RunSpec, full: RunSpec) -> ScaleEstimate:
    """Return the error of a scaled run against its full-size counterpart, according to the simulator."""
    if scaled.algorithm.programs:
        return ScaleEstimate(unknown="the links are scaled, but the messages of programs are not")
    model = select_scale_model(full)
    estimate = compare_messages(
        _simulate_messages(scaled, model), _simulate_messages(full, model), scaled.workload.scale
    )
    if model.model == "packet":
        return estimate
    small, large = scaled.tcp.buffer, full.tcp.buffer
    if ENGINES[scaled.engine].emulated and small and large and large / 2 < compute_max_bdp(full.network, full.changes):
        if small > (1 + TOLERANCE) * scaled.workload.scale * large:
            return ScaleEstimate(unknown="tcp.buffer limits the window, and cannot shrink below 20 packets")
        if estimate.magnitude <= TOLERANCE:
            return ScaleEstimate(unknown="tcp.buffer limits the window, which the flow model only approximates")
    if estimate.magnitude <= TOLERANCE and ENGINES[scaled.engine].emulated:
        window = min(full.workload.payload or 0, compute_max_bdp(full.network, full.changes))
        if window > LARGE_WINDOW:
            return replace(estimate, unknown="the flow model underestimates loss recovery on fast, long paths")
    return estimate


def compare_messages(
    scaled: Sequence[dict[str, Any]], full: Sequence[dict[str, Any]], scale: float = 1.0
) -> ScaleEstimate:
    """Compute the relative timing error between two `messages` tables, truncated to the same length.

    Control messages are excluded, because scaling does not change their size. The pieces of a ring's shard count as one
    message, because scaling changes their number.
    """
    if any(len(_group_pieces(rows)) < len(rows) for rows in (scaled, full)):
        scaled, full = _merge_pieces(scaled), _merge_pieces(full)
    small, large = (
        {row["tag"]: row["bytes"] for row in sorted(rows, key=lambda row: row["bytes"])} for rows in (scaled, full)
    )
    # A control message's size varies with its content, whereas a vector's grows by 1 / scale, apart from its header.
    slack = 64  # bytes
    min_growth = math.sqrt(1 / scale)
    tags = {tag for tag, size in small.items() if large.get(tag, 0) > max(size + slack, size * min_growth)}
    tables = [sorted((row["arrived"], row["sent"]) for row in rows if row["tag"] in tags) for rows in (scaled, full)]
    if not (count := min(map(len, tables))):
        return ScaleEstimate(unknown="no vector arrived in a short simulation")
    elapsed = [table[count - 1][0] for table in tables]
    transfer = [fmean(arrived - sent for arrived, sent in table[:count]) for table in tables]
    if not transfer[1]:
        return ScaleEstimate()
    return ScaleEstimate(elapsed[0] / elapsed[1] - 1, transfer[0] / transfer[1] - 1)


def _group_pieces(rows: Sequence[dict[str, Any]]) -> list[list[dict[str, Any]]]:
    """Group the consecutive pieces of each shard. Any other message is a group of its own."""
    groups: list[list[dict[str, Any]]] = []
    latest: dict[tuple[str, str], list[dict[str, Any]]] = {}
    for row in rows:
        if not row["tag"].endswith(RING_TAGS):
            groups.append([row])
        elif (group := latest.get(_get_operation(row))) and _get_step(group[0]) == _get_step(row):
            group.append(row)
        else:
            groups.append([row])
            latest[_get_operation(row)] = groups[-1]
    return groups


def _merge_pieces(rows: Sequence[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return one row per shard that has arrived in full.

    The steps of a pipelined collective overlap, so each shard counts from the arrival of the one before it.
    """
    merged = []
    latest: dict[tuple[str, str], tuple[dict[str, Any], float]] = {}
    for group in _group_pieces(rows):
        row = group[0].copy()
        row["bytes"], row["arrived"] = sum(piece["bytes"] for piece in group), group[-1]["arrived"]
        merged.append(row)
        if row["tag"].endswith(RING_TAGS):
            previous, _ = latest.get(_get_operation(row), (None, 0))
            if previous is not None and _get_step(previous) < _get_step(row):
                row["sent"] = previous["arrived"]
            latest[_get_operation(row)] = row, math.inf if previous is None else previous["bytes"]
    # The simulation may have ended within a shard, which is then smaller than the one before it.
    incomplete = {id(row) for row, expected in latest.values() if row["bytes"] < 0.95 * expected}
    return [row for row in merged if id(row) not in incomplete]


def _get_operation(row: dict[str, Any]) -> tuple[str, str]:
    """Return the sender of a ring message and the tag of its collective."""
    return row["source"], row["tag"].rpartition("\0")[0]


def _get_step(row: dict[str, Any]) -> tuple[bool, int]:
    """Return a key that orders the steps of a ring collective."""
    return row["tag"].endswith(RING_TAGS[1]), row["version"]


def _simulate_messages(run: RunSpec, model: FlowModel) -> Sequence[dict[str, Any]]:
    run = replace(run, engine="sim", sim=model, failures=(), compute=replace(run.compute, measured=False))
    objective: _CountingObjective | _LoopObjective
    if run.algorithm.traits.uses_torch:
        run = replace(run, torch=replace(run.torch, device="cpu"))
        objective = _LoopObjective.from_run(run)
    else:
        objective = _CountingObjective(run)
    num_workers = len(run.network.workers)
    max_gradients = max(3 * num_workers, min(MAX_GRADIENTS, MAX_GRADIENT_VALUES // objective.dimension))
    remaining = MODELS_PER_WORKER * num_workers * (run.workload.payload or 0) * run.workload.scale
    messages: Sequence[dict[str, Any]] = ()
    num_seen = num_counted = 0
    steps: dict[tuple[str, str], tuple[bool, int]] = {}

    def attach(_: float, results: SimulationResult) -> None:
        nonlocal messages
        messages = results.rows["messages"]

    def is_finished() -> bool:
        nonlocal remaining, num_seen, num_counted
        for row in messages[num_seen:]:
            remaining -= row["bytes"]
            if not row["tag"].endswith(RING_TAGS):
                num_counted += 1
            elif steps.get(_get_operation(row)) != _get_step(row):
                steps[_get_operation(row)] = _get_step(row)
                num_counted += 1
        num_seen = len(messages)
        is_full = num_counted >= MAX_MESSAGES or num_seen >= MAX_PIECES
        return remaining <= 0 or is_full or objective.num_gradients >= max_gradients

    make_algorithm(run.algorithm)  # import its file before the working directory changes
    with TemporaryDirectory() as scratch, chdir(scratch):  # discard any files that the algorithm writes
        simulate(run, lambda: make_algorithm(run.algorithm), objective, lambda _: None, attach, finished=is_finished)
    return messages


def _raise_timeout(*_: object) -> None:
    raise TimeoutError


def main() -> None:
    """Print a line for each pair of runs on stdin."""
    pairs: list[tuple[RunSpec, RunSpec]] = pickle.load(sys.stdin.buffer)
    output = os.fdopen(os.dup(1), "w")
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # algorithms may print
    signal.signal(signal.SIGPROF, _raise_timeout)
    for scaled, full in pairs:
        try:
            signal.setitimer(signal.ITIMER_PROF, CPU_TIMEOUT, 1.0)
            estimate = estimate_scale_error(scaled, full)
        except Exception as error:  # the real run reports algorithm errors in detail
            estimate = ScaleEstimate(unknown=f"its simulation raised {type(error).__name__}")
        signal.setitimer(signal.ITIMER_PROF, 0)
        print(json.dumps(asdict(estimate)), file=output, flush=True)


if __name__ == "__main__":
    main()
