"""One run on the simulated network, from start to horizon, in this process."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Callable, Iterator
from dataclasses import asdict, dataclass, field
from heapq import merge
from itertools import chain, repeat
from operator import itemgetter
from typing import Any

from testbed.api import Algorithm
from testbed.compute.inline import Counter
from testbed.compute.snapshot import Snapshot
from testbed.engines.sim.background import Background
from testbed.engines.sim.gc_tuning import infrequent_gc
from testbed.engines.sim.loop import SimLoop
from testbed.engines.sim.monitor import WatchedComputer, WatchedWires
from testbed.engines.sim.tcp.cwnd import FRAME
from testbed.engines.sim.transport import SimCarrier
from testbed.network.model import Link
from testbed.node.node import RunningNode
from testbed.node.placement import Participants, Place, places
from testbed.node.tasks import final_error, unhandled_error
from testbed.spec.horizon import NOTICE
from testbed.spec.purpose import Purpose
from testbed.spec.rng import stream
from testbed.spec.run import RunSpec
from testbed.workload.objective import Objective

SAMPLES_PER_RUN = 40
"""readings of the ports, and progress reports, from start to horizon."""
_FINAL_ITERATIONS = 5
"""iterations of the loop in which tasks cancelled at the end can still record their spans."""


class Deadlock(Exception):
    """Workers wait, and nothing can wake one. A server that waits after all work is done is no deadlock."""


@dataclass
class Simulated:
    """The results of a run so far."""

    rows: dict[str, list[dict[str, Any]]] = field(default_factory=dict)
    """By table, in the order of events."""
    sent_bytes: int = 0
    """on the wires of the WAN."""
    events: int = 0
    """ends of flows and arrivals of messages."""
    seen: dict[str, dict[str, Any]] = field(default_factory=dict)
    """`samples`, `computing` and `fullest`, as in `testbed.record.progress.Progress`."""
    end: float = 0.0
    """The time at which the run ended, in seconds."""
    samples: int = 0
    """The number of samples that all workers had processed when the run ended."""

    def write(self, table: str, **row: Any) -> None:
        """Add a row to a table."""
        self.rows.setdefault(table, []).append(row)


OnProgress = Callable[[float, Simulated], None]
Evaluate = Callable[[float, int], None]
Action = tuple[float, Callable[[float], None]]
"""When something is due, and what."""


def simulate(
    run: RunSpec,
    make: Callable[[], Algorithm[Any]],
    objective: Objective,
    keep: Callable[[Snapshot], None],
    on_progress: OnProgress = lambda time, so_far: None,
    evaluate: Evaluate | None = None,
    finished: Callable[[], bool] = lambda: False,
) -> Simulated:
    """Carry out `run`. `make` creates each node's algorithm, `keep` receives every model shown for evaluation.

    `on_progress` is called at regular virtual times, `evaluate` whenever replicas are to be evaluated, with the time
    and the samples that all workers have processed. Once `finished` returns true, the run ends before its horizon.

    Raises Deadlock when workers wait and nothing is under way, and whatever an algorithm raises.
    """
    with infrequent_gc():
        return _Simulation(run, make, objective, keep, on_progress, evaluate, finished).result()


class _Simulation:
    def __init__(
        self, run: RunSpec, make: Callable[[], Algorithm[Any]], objective: Objective,
        keep: Callable[[Snapshot], None], on_progress: OnProgress, evaluate: Evaluate | None,
        finished: Callable[[], bool],
    ) -> None:  # fmt: skip
        self._run, self._make, self._objective, self._keep, self._on_progress = run, make, objective, keep, on_progress
        self._finished, self._counter = finished, Counter()
        self._agenda = self._actions(evaluate)
        self._next = next(self._agenda)
        self._results = Simulated()
        self._nodes: dict[str, RunningNode] = {}
        self._carriers: dict[str, SimCarrier] = {}
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._dead: set[str] = set()
        self._error: BaseException | None = None
        self._over = False
        self._horizon = run.horizon.time
        """when the run ends, which may come forward."""
        self._loop = SimLoop(self._jump)
        self._workers: dict[str, WatchedComputer] = {}
        self._wires: WatchedWires

    def result(self) -> Simulated:
        loop = self._loop
        loop.set_exception_handler(lambda _, context: self._fail(unhandled_error(context)))
        try:
            loop.run_until_complete(self._begin())
            loop.run_forever()
            for name, node in self._nodes.items():
                if name not in self._dead:
                    self._error = self._error or node.activities.unawaited_error()
        finally:
            self._over = True
            self._end()
        if self._error is not None:
            raise self._error
        for node in self._nodes.values():
            node.submit_final_snapshot()
        self._results.end, self._results.samples = loop.time(), self._counter.samples
        return self._results

    async def _begin(self) -> None:
        nodes = places(self._run, type(self._make()))
        self._wires = WatchedWires(self._run.network)
        hosts, everybody = {place.name: place.host for place in nodes}, Participants(self._run, nodes)
        chance = stream(self._run.seed, Purpose.EVENTS, len(self._run.events))  # the streams before are the events'
        for place in nodes:
            rank = place.rank if place.role == "worker" else -1
            computer = WatchedComputer(self._objective, rank, self._counter, self._keep)
            if place.role == "worker":
                self._workers[place.name] = computer
            node = self._nodes[place.name] = RunningNode(self._run, place, everybody, computer, self._results)
            node.carrier = carrier = SimCarrier(
                place.name, hosts, self._wires, self._run, chance, self._carriers, node.deliver, node.lose
            )
            node.on_end = self._end_soon
            for peer in everybody.first_peers(place):
                carrier.connect(peer)
        self._nodes[nodes[0].name].snapshot(self._objective.initial, 0)
        for place in nodes:
            task = self._loop.create_task(getattr(self._make(), place.role)(self._nodes[place.name]))
            self._tasks[place.name] = task
            task.add_done_callback(self._task_done)
        for failure in self._run.failures:
            self._loop.call_at(failure.time, self._die, [place for place in nodes if place.host == failure.host])
        for traffic, schedule in zip(self._run.traffic, self._run.transfers(), strict=True):
            Background(self._wires, traffic.source, traffic.target, schedule)
        for change in self._run.changes:
            self._loop.call_at(change.time, self._change, change.link)

    def _change(self, link: Link) -> None:
        for port, channel in self._wires.change(link):
            self._results.write("changes", time=self._loop.time(), port=port, **asdict(channel))

    def _actions(self, evaluate: Evaluate | None) -> Iterator[Action]:
        """Yield what is done between the events of the run, in the order of time."""
        horizon = self._run.horizon
        evaluations: Iterator[Action] = iter(())
        if evaluate is not None:
            evaluations = zip(
                horizon.instants(), repeat(lambda due: evaluate(due, self._counter.samples)), strict=False
            )
        times = (horizon.time * number / SAMPLES_PER_RUN for number in range(SAMPLES_PER_RUN + 1))
        never = math.inf, self._sample
        return chain(merge(evaluations, zip(times, repeat(self._sample), strict=False), key=itemgetter(0)), [never])

    def _die(self, nodes: list[Place]) -> None:
        for place in nodes:
            self._dead.add(place.name)
            self._tasks[place.name].remove_done_callback(self._task_done)
            self._tasks[place.name].cancel()
            self._nodes[place.name].activities.cancel()
            self._carriers[place.name].die()

    def _task_done(self, task: asyncio.Task[None]) -> None:
        self._fail(final_error(task))

    def _fail(self, error: BaseException | None) -> None:
        """End the run with its first error."""
        if error is not None and not self._over:
            self._error = self._error or error
            self._loop.stop()

    def _end_soon(self) -> None:
        self._horizon = min(self._horizon, self._loop.time() + NOTICE)

    def _jump(self, when: float | None) -> float:
        """Return the time of the next event, with what is due before it done; end the run if it is over."""
        horizon = self._horizon
        if self._over:
            return self._loop.time()
        if when is None:
            if not self._wires.busy and any(not self._tasks[worker].done() for worker in self._run.network.workers):
                raise Deadlock(self._waiting_nodes())
            when = horizon
        elif when > horizon:
            when = horizon
        while self._next[0] <= when:
            due, action = self._next
            action(due)
            self._next = next(self._agenda)
        if when < horizon and self._finished():
            when = self._loop.time()
            self._sample(when)
            self._loop.stop()
        elif when == horizon:
            if horizon < self._run.horizon.time:
                self._sample(when)
            self._loop.stop()
        return when

    def _waiting_nodes(self) -> str:
        lines = [f"{name} waits for {what}" for name, node in self._nodes.items() for what in node.waits.values()]
        return f"deadlock at {self._loop.time():g} s: {'; '.join(lines)}"

    def _sample(self, due: float) -> None:
        paths, sent = self._wires.paths, self._wires.sent(due)
        for port in paths.counted:
            size = sent[port]
            self._results.write(
                "links", time=due, port=paths.names[port], bytes=round(size), packets=math.ceil(size / FRAME), drops=0
            )
        self._results.sent_bytes = round(sum(sent[port] for port in range(2 * len(self._run.network.links))))
        self._results.events = self._wires.ended + sum(carrier.arrived for carrier in self._carriers.values())
        self._results.seen = {
            "samples": {name: worker.own for name, worker in self._workers.items()},
            "computing": {name: round(worker.busy / due, 3) if due else 0.0 for name, worker in self._workers.items()},
            "fullest": self._wires.fullest(due),
        }
        self._on_progress(due, self._results)

    def _end(self) -> None:
        """Cancel what still waits, so that its spans are recorded; tasks that ignore it are abandoned."""
        for name, task in self._tasks.items():
            task.cancel()
            self._nodes[name].activities.cancel()
        for _ in range(_FINAL_ITERATIONS):
            self._loop.run_until_complete(asyncio.sleep(0))
        self._loop.close()
