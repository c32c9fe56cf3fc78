"""ESync: fast workers take extra local steps instead of waiting for the straggler.

Li, Zhou, Zhou, Yu, Xu, Sun: "ESync: Accelerating Intra-Domain Federated Learning in Heterogeneous Data Centers",
IEEE Transactions on Services Computing 15(4), 2022, and its preprint of 2019.

    worker i:       before each step, query the state server:  not ready -> take another local step
                                                               ready     -> push w - W;  receive W
    state server:   s = the straggler, which has the longest step time c_s
                    remaining = c_s + te_s - now        time until s completes its current step
                    i is ready if it has taken a step in this round, s has received this round's model, and
                    (i = s, or s is ready, or c_i + slack > remaining)
    server:         W <- W + server_lr * (1/N) * sum_i (w_i - W)

The state server records te on receipt, so clocks need not be synchronised. With `query: pipelined`, queries overlap
with computation and c_i includes the query latency; a ready reply aborts the current step (section 4.2 of the
preprint). This implements the preprint's rule, which balances compute time; the journal version also includes
transmission time. Local momentum is reset in every round.
"""

from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import PLAIN_SGD, Algorithm, Node, Range, Traits, Vector, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters of ESync."""

    slack: Annotated[float, Ge(0), Le(1_000_000)] = 0.0
    """eps: safety margin in seconds; an extra step must finish this long before the straggler does."""
    server_lr: Annotated[float, Gt(0)] = 1.0
    """Server learning rate."""
    query: Literal["waiting", "pipelined"] = "waiting"
    """Whether state server queries block or overlap with computation."""


@dataclass
class WorkerState:
    """Per-worker entry in the state server's table."""

    steps: int = 0
    """k: local steps in the current round."""
    step_time: float = 0.0
    """c: duration of the last step."""
    end_time: float = 0.0
    """te: time at which the last step ended or the round started."""
    round: int = 0
    ready: bool = False


class ESync(Algorithm[Hyper]):
    """Synchronous local SGD with step counts adapted to the straggler."""

    Hyper = Hyper
    roles = ("server", "state_server")
    reference = "Li et al., ESync, IEEE TSC 15(4), 2022"
    family = "local steps"
    status = "faithful"
    published = ("slack", "server_lr", "query")
    search_space = {"server_lr": Range(0.5, 2.0)}

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        weights = [node.get_weight(worker) for worker in node.workers]
        for version in count():
            messages = await node.gather("change", node.workers, version=version)
            delta = weighted_mean([message.vector for message in messages], weights)  # (1/N) sum_i (w_i - W)
            model += np.float32(self.hyper.server_lr) * delta
            node.snapshot(model, version + 1)
            await node.broadcast(node.workers, "model", model, version=version + 1)

    async def state_server(self, node: Node) -> None:
        states = {worker: WorkerState() for worker in node.workers}
        while True:
            report = await node.recv("state")
            state, now = states[report.sender], node.now()
            if report.version > state.round:
                state.round, state.steps, state.ready = report.version, 0, False
            if report.meta["steps"] != state.steps or not state.steps:
                state.end_time = now
            state.steps, state.step_time = report.meta["steps"], report.meta["seconds"]
            straggler = max(states.values(), key=lambda other: other.step_time)
            state.ready = all(other.step_time for other in states.values()) and self.ready(state, straggler, now)
            meta = {"ready": state.ready, "steps": state.steps}
            node.spawn(node.send(report.sender, "event", version=report.version, meta=meta))

    def ready(self, state: WorkerState, straggler: WorkerState, now: float) -> bool:
        """Return whether a worker should stop training and push its update."""
        if state.steps == 0 or straggler.round != state.round:
            return False
        remaining = straggler.step_time + straggler.end_time - now
        return state is straggler or straggler.ready or state.step_time + self.hyper.slack > remaining

    async def worker(self, node: Node) -> None:
        base, start = node.initial_model(), node.now()
        await node.gradient(base)  # measure the step time
        self.step_time, self.query_delay = node.now() - start, 0.0
        for round in count():
            run_round = self.waiting if self.hyper.query == "waiting" else self.pipelined
            model, num_steps = await run_round(node, base, round)
            node.log("steps", num_steps)
            await node.send(node.server, "change", model - base, version=round)
            base = (await node.recv("model", node.server)).vector

    async def waiting(self, node: Node, model: Vector, round: int) -> tuple[Vector, int]:
        """Train with a blocking query before each step; return the model and the step count."""
        for num_steps in count():
            await self.ask(node, round, num_steps)
            if (await node.recv("event")).meta["ready"]:
                break
            start = node.now()
            model = await node.train(model, 1, reset=num_steps == 0)
            self.step_time = node.now() - start
        return model, num_steps

    async def pipelined(self, node: Node, model: Vector, round: int) -> tuple[Vector, int]:
        """Train with queries overlapped with computation; return the model and the step count."""
        await self.ask(node, round, 0)
        query_times = {0: node.now()}
        for num_steps in count():
            start = node.now()
            step = node.spawn(self.step(node, model, round, num_steps))
            while not step.done:
                event = await node.recv("event", version=round)
                if event.sender != node.name:
                    self.query_delay = node.now() - query_times[event.meta["steps"]]
                    if event.meta["ready"]:
                        step.cancel()
                        return model, num_steps
            model = await step
            self.step_time = node.now() - start + self.query_delay
            query_times[num_steps + 1] = node.now()
            await self.ask(node, round, num_steps + 1)
        raise AssertionError("unreachable")

    async def step(self, node: Node, model: Vector, round: int, num_steps: int) -> Vector:
        """Take a local step and post a completion event."""
        local_model = await node.train(model, 1, reset=num_steps == 0)
        await node.send(node.name, "event", version=round)
        return local_model

    async def ask(self, node: Node, round: int, steps: int) -> None:
        """Send a progress report and query to the state server."""
        meta = {"steps": steps, "seconds": self.step_time}
        await node.send(node.members("state_server")[0], "state", version=round, meta=meta)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            resets_optimiser=True,
            follows_weighting=True,
            needs_lr_agreement=False,
            trains_while_waiting=True,
        )
