"""A simulated run in a process of its own: simulate, evaluate, write the results."""

from __future__ import annotations

import math
import os
import select
import signal
import traceback
from collections.abc import Callable
from dataclasses import asdict
from functools import partial
from multiprocessing.connection import Connection
from threading import Thread

from testbed.node.tasks import reason
from testbed.record.evaluations import Evaluations
from testbed.record.run_dir import RunFolder
from testbed.record.tables import TABLES, write_rows
from testbed.spec.run import RunSpec


def carry_out(run: RunSpec, folder: RunFolder, pipe: Connection) -> None:
    """Carry out a run, report its progress on `pipe`, and leave DONE or FAILED in its folder."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the command handles ^C and ends this process
    Thread(target=_exit_with_command, args=(pipe,), daemon=True).start()
    try:
        _carry_out(run, folder, pipe)
        folder.finish()
    except BaseException as error:  # however this process ends, the folder has to say why
        folder.fail(f"{reason(error)}\n{traceback.format_exc()[-3000:]}")
    finally:
        pipe.close()


def _exit_with_command(pipe: Connection) -> None:
    """Exit once the other end of `pipe` is closed, because the command was killed."""
    poll = select.poll()
    poll.register(pipe.fileno(), 0)  # only hang-ups
    poll.poll()
    os._exit(1)


def _end_early(write: Callable[[], None], *_: object) -> None:
    """Keep the records so far, and exit: the command has stopped this run, and says why."""
    try:
        write()
    finally:
        os._exit(1)


def _carry_out(run: RunSpec, folder: RunFolder, pipe: Connection) -> None:
    # Torch is loaded here and in the fork server, never in the command.
    from testbed.compute.replicas import LatestReplicas, Replicas, evaluate_shown
    from testbed.compute.snapshot import Snapshot
    from testbed.engines.sim.simulate import Simulated, simulate
    from testbed.node.algorithm_loader import make_algorithm
    from testbed.workload.objective import Objective
    from testbed.workload.partition.class_counts import holdings

    objective = Objective.of(run)
    if run.compute.measured:
        objective.warm_up()
    evaluations = Evaluations(run)
    latest = LatestReplicas(run)
    captured: Replicas | None = None

    def evaluate(shown: Snapshot | Replicas) -> None:
        for row in evaluate_shown(objective, shown):
            if row is not None:
                evaluations.add(asdict(row))

    def keep(snapshot: Snapshot) -> None:
        if snapshot.replica:
            latest.add(snapshot)
        else:
            evaluate(snapshot)

    def evaluate_replicas(now: float, samples: int) -> None:
        nonlocal captured
        if (captured := latest.at(now, samples)) is not None:
            evaluate(captured)

    def evaluate_final_replicas(end: float, samples: int) -> None:
        if captured is not None and (end < captured.time or math.isclose(end, captured.time)):
            if captured.each:
                return
            end = captured.time  # the same models, of which only the mean has been evaluated
        if (replicas := latest.at(end, samples, final=True)) is not None:
            evaluate(replicas)

    def write(simulated: Simulated) -> None:
        rows = {**simulated.rows, **evaluations.tables, "classes": holdings(run)}
        for table in TABLES:
            write_rows(folder.table(table), table, rows.get(table, []))
        folder.drop_lines()

    def report(now: float, so_far: Simulated) -> None:
        signal.signal(signal.SIGTERM, partial(_end_early, lambda: write(so_far)))
        state = {"time": now, "sent_bytes": so_far.sent_bytes, "score": evaluations.score, "scored": evaluations.scored}
        pipe.send({**state, **so_far.seen, "dead": sorted(run.failed_hosts(now))})

    def finished() -> bool:
        return run.ends_at_target and evaluations.reached

    simulated = simulate(
        run, lambda: make_algorithm(run.algorithm), objective, keep, report, evaluate_replicas, finished
    )
    evaluate_final_replicas(simulated.end, simulated.samples)
    write(simulated)
