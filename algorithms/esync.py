"""ESync: as many local steps as fit until the slowest worker is ready.

Li, Zhou, Zhou, Yu, Xu, Sun: "ESync: Accelerating Intra-Domain Federated Learning in Heterogeneous Data Centers",
IEEE Transactions on Services Computing 15(4), 2022, and its preprint of 2019.

    worker i:       before each step, ask the state server:  not ready -> one more local step
                                                             ready     -> push w - W, take the new W
    state server:   s = the worker with the longest step c_s
                    rest = c_s + te_s - now        until s has finished the step that it is at
                    i is ready where it has taken a step in this round, s has taken over this round's model, and
                    i = s, or s is ready, or  c_i + slack > rest,  so that one more step would hold up the others
    server:         W <- W + server_lr * (1/N) * sum_i (w_i - W)

The state server timestamps every te itself on receipt, so clocks need not agree. With `query: pipelined` a worker keeps
computing while it asks, and c_i includes the delay of the query; when it learns that it was ready, it abandons its
current step (section 4.2 of the preprint). The rule is the preprint's, which balances computing; the journal's version
also counts the time that a model travels. Local steps start with a momentum of zero in every round.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Node, Vector, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of ESync."""

    slack: Annotated[float, Ge(0), Le(1_000_000)] = 0.0
    """e: seconds. A step that would end less than this before the slowest worker's own is not started."""
    server_lr: Annotated[float, Gt(0)] = 1.0
    """How far the server follows the mean change."""
    query: Literal["waiting", "pipelined"] = "waiting"
    """Whether a worker waits for the state server's answer or keeps computing meanwhile."""


@dataclass
class WorkerState:
    """What the state server knows of a worker."""

    steps: int = 0
    """k, in this round"""
    seconds: float = 0.0
    """c, of the last step"""
    ended: float = 0.0
    """te, when that step ended or the round's model was taken over"""
    round: int = 0
    ready: bool = False


class ESync(Algorithm[Hyper]):
    """Local steps until the slowest worker is ready, then a barrier."""

    Hyper = Hyper
    roles = ("server", "state_server")
    reference = "Li et al., ESync, IEEE TSC 15(4), 2022"
    family = "local steps"
    status = "faithful"

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in count():
            pushed = await node.gather("change", node.workers, version=version)
            change = weighted_mean([message.vector for message in pushed])  # (1/N) sum_i (w_i - W)
            model += np.float32(self.hyper.server_lr) * change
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
                state.ended = now
            state.steps, state.seconds = report.meta["steps"], report.meta["seconds"]
            slowest = max(states.values(), key=lambda other: other.seconds)
            state.ready = all(other.seconds for other in states.values()) and self.ready(state, slowest, now)
            meta = {"ready": state.ready, "steps": state.steps}
            node.spawn(node.send(report.sender, "event", version=report.version, meta=meta))

    def ready(self, state: WorkerState, slowest: WorkerState, now: float) -> bool:
        if state.steps == 0 or slowest.round != state.round:
            return False
        rest = slowest.seconds + slowest.ended - now
        return state is slowest or slowest.ready or state.seconds + self.hyper.slack > rest

    async def worker(self, node: Node) -> None:
        base, began = node.initial_model(), node.now()
        await node.gradient(base)  # a first batch shows how long a step takes
        self.seconds, self.query_delay = node.now() - began, 0.0
        for round in count():
            steps = self.waiting if self.hyper.query == "waiting" else self.pipelined
            model, taken = await steps(node, base, round)
            node.note("steps", taken)
            await node.send(node.server, "change", model - base, version=round)
            base = (await node.recv("model", node.server)).vector

    async def waiting(self, node: Node, model: Vector, round: int) -> tuple[Vector, int]:
        """Ask, and take a step if the answer is no."""
        for taken in count():
            await self.ask(node, round, taken)
            answer = await node.recv("event")
            if answer.meta["ready"]:
                break
            began = node.now()
            model = await node.train(model, 1, reset=taken == 0)
            self.seconds = node.now() - began
        return model, taken

    async def pipelined(self, node: Node, model: Vector, round: int) -> tuple[Vector, int]:
        """Keep taking steps; the end of a step and an answer are events, handled as they come."""
        await self.ask(node, round, 0)
        asked = {0: node.now()}
        for taken in count():
            began = node.now()
            step = node.spawn(self.step(node, model, round, taken))
            while not step.done:
                event = await node.recv("event", version=round)
                if event.sender != node.name:
                    self.query_delay = node.now() - asked[event.meta["steps"]]
                    if event.meta["ready"]:
                        step.cancel()
                        return model, taken
            model = await step
            self.seconds = node.now() - began + self.query_delay
            asked[taken + 1] = node.now()
            await self.ask(node, round, taken + 1)
        raise AssertionError("unreachable")

    async def step(self, node: Node, model: Vector, round: int, taken: int) -> Vector:
        trained = await node.train(model, 1, reset=taken == 0)
        await node.send(node.name, "event", version=round)
        return trained

    async def ask(self, node: Node, round: int, steps: int) -> None:
        meta = {"steps": steps, "seconds": self.seconds}
        await node.send(node.members("state_server")[0], "state", version=round, meta=meta)
