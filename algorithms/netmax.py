"""NetMax: workers pull models mostly over fast links, by a policy that is planned for the network.

Zhou, Lin, Loghin, Ooi, Wu, Yu: "Communication-efficient Decentralized Machine Learning over Heterogeneous Networks",
ICDE 2021 (arXiv:2009.05766). Where two workers may pull from each other (d_im = d_mi = 1):

    minimise  sum_i [ f_i(x_i) + rho/4 sum_m d_im |x_i - x_m|^2 ]

    worker i:  m ~ p_i;  pull x_m, and meanwhile g = grad at x_i
               x_half = x_i - lr * g
               x_i = x_half - lr * rho / p_im * (x_half - x_m)
               T_i[m] <- beta * T_i[m] + (1 - beta) * seconds of this iteration

    monitor:   every period collect all T_i, plan (P, rho) for the least time to converge, and send every worker
               its row together with rho

The plan (`plan`) searches rho and the mean time t of a global step on a grid; for each, a linear programme finds P:

    min sum_i p_ii   so that   sum_m T_im p_im = M t     every worker makes a step equally often
                               p_im >= 2 lr rho d_im     no weight above 1/2
                               sum_m p_im = 1
    cost      t * ln(eps) / ln(lambda_2),  lambda_2 the second eigenvalue of Y_P = E[D^T D],
              D = I + lr * rho / p_im * e_i (e_m - e_i)^T  for the pair (i, m) of a global step

Often many P are optimal there. The plan takes the one that spreads its pulls most evenly (with the highest entropy), so
it is unique. If there is no P, the old plan stays.

That cost is the time until models agree. But they also have to learn, and every step of that is quicker if pulls stay
on fast links. `steps: s` counts both. Gradients pull models apart again, so let them agree once in s steps of every
worker, which are M s global ones. This project's own cost is the time of those and of agreeing:

    t * (M s + ln(eps) / ln(lambda_2))

Not from the paper either: an iteration without a pull counts with its computing time; mean times may differ by a tenth,
as measured ones are never equal; the grid of rho ends where no P exists any more; a link that was idle for `probe`
periods is measured by an extra pull; lr * rho stays the same after a change of the learning rate until the next plan,
which is made soon. `prune: true` is this project's own, too: the slowest links may be left out altogether if the rest
still connects all workers and that costs less.
"""

import math
from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
import numpy.typing as npt
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import Algorithm, Node

Matrix = npt.NDArray[np.float64]
SLACK = 0.1  # by which the workers' mean times may differ from M t


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of NetMax."""

    period: Annotated[float, Ge(0), Le(1_000_000)] = 120.0
    """T_s: seconds between two plans; 0 never plans, so peers are uniform and every weight is 1/2."""
    peers: Literal["planned", "uniform"] = "planned"
    """Which peers workers pull from: as planned, or all equally often, though still with the plan's lr * rho."""
    beta: Annotated[float, Ge(0), Lt(1)] = 0.5
    """Weight of the past in the moving average of iteration times."""
    grid: Annotated[int, Ge(1), Le(100)] = 10
    """K and R: number of values of rho and of t that a plan tries."""
    accuracy: Annotated[float, Gt(0), Lt(1)] = 0.01
    """eps: what the distance to the optimum should shrink to, in the cost of a plan."""
    probe: Annotated[int, Ge(0), Le(1_000_000)] = 1
    """Periods without a pull after which a link is measured; 0 never measures."""
    steps: Annotated[float, Ge(0), Le(1_000_000)] = 0.0
    """s: steps of each worker in which models agree once, in the cost of a plan; 0 is the paper's cost."""
    prune: bool = False
    """Whether plans may leave out slow links (not in the paper)."""


class NetMax(Algorithm[Hyper]):
    """Gossip by pulls, planned by a monitor to prefer fast links."""

    Hyper = Hyper
    roles = ("monitor",)
    reference = "Zhou et al., NetMax, ICDE 2021, arXiv:2009.05766"
    family = "gossip"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        model, optimiser, size = node.initial_model(), node.optimiser(), len(node.workers)
        chances = [float(worker != node.name or size == 1) / max(1, size - 1) for worker in node.workers]
        lr_rho = max(chances) / 2  # every weight is 1/2
        self.seconds, self.measured = [0.0] * size, [0.0] * size
        self.peer, self.began = node.rank, node.now()  # of the current iteration
        node.spawn(self.report(node))
        node.publish(model, 0)
        for step in count(1):
            while (planned := node.poll("policy")) is not None:
                lr_rho = planned.meta["lr_rho"]
                chances = planned.meta["chances"] if self.hyper.peers == "planned" else chances
                for worker, chance in zip(node.workers, chances, strict=True):
                    node.note("chance", chance, worker)
            peer, began = self.peer, self.began = int(node.rng.choice(size, p=chances)), node.now()
            pulling = None if peer == node.rank else node.spawn(node.pull(node.workers[peer]))
            gradient = await node.gradient(model)
            self.learn(node, node.rank, node.now() - began)
            optimiser.step(model, gradient.vector, node.lr)  # x_half = x_i - lr * g
            if pulling is not None:
                node.publish(model, step)  # so that others see the step before this pull is done
                pulled, weight = await pulling, min(0.5, lr_rho / chances[peer])  # no plan asks for more
                model -= np.float32(weight) * (model - pulled.vector)  # x_i = x_half - weight * (x_half - x_m)
                self.learn(node, peer, node.now() - began)
                node.note("weight", weight, pulled.sender)
            node.publish(model, step)
            node.snapshot(model, step)

    def learn(self, node: Node, peer: int, seconds: float) -> None:
        """T_i[m] <- beta T_i[m] + (1 - beta) t; the first sample is taken as it is."""
        known, beta = self.seconds[peer], self.hyper.beta
        self.seconds[peer] = beta * known + (1 - beta) * seconds if known else seconds
        self.measured[peer] = node.now()

    async def report(self, node: Node) -> None:
        """Answer the monitor's requests, also with the time of a pull in progress; measure idle links for the
        next one.
        """
        while True:
            asked = await node.recv("report")
            seconds = list(self.seconds)
            seconds[self.peer] = max(seconds[self.peer], seconds[node.rank], node.now() - self.began)
            await node.send(asked.sender, "seconds", meta={"seconds": seconds}, version=asked.version)
            for peer, at in enumerate(self.measured):
                idle = node.now() - at > self.hyper.probe * self.hyper.period
                if idle and self.hyper.probe and peer not in (node.rank, self.peer):
                    node.spawn(self.measure(node, peer))

    async def measure(self, node: Node, peer: int) -> None:
        began, self.measured[peer] = node.now(), math.inf  # no other pull is sent until this one is done
        await node.pull(node.workers[peer])
        self.learn(node, peer, max(node.now() - began, self.seconds[node.rank]))

    async def monitor(self, node: Node) -> None:
        planned_for = node.lr
        for version in count(1) if len(node.workers) > 1 and self.hyper.period else ():
            for _ in range(10):  # plan soon after a change of the learning rate
                if abs(node.lr - planned_for) <= 0.1 * planned_for:
                    await node.sleep(self.hyper.period / 10)
            planned_for = node.lr
            await node.broadcast(node.workers, "report", version=version)
            reports = await node.gather("seconds", node.workers, version=version)
            seconds = completed(np.array([message.meta["seconds"] for message in reports]))
            best = best_plan(seconds, self.hyper) if np.diag(seconds).all() else None  # all have made a step
            node.note("planned", 0.0 if best is None else best.cost)
            if best is not None:
                for worker, chances in zip(node.workers, best.chances.tolist(), strict=True):
                    node.spawn(node.send(worker, "policy", meta={"chances": chances, "lr_rho": best.lr_rho}))


def completed(seconds: Matrix) -> Matrix:
    """Return the times with those that nobody has measured yet replaced by the time of computing alone."""
    return np.where(seconds > 0, seconds, np.diag(seconds)[:, None])


@dataclass(frozen=True)
class Plan:
    """Chances P, lr * rho, which pulls are allowed (d), and the theoretical seconds to converge."""

    chances: Matrix
    lr_rho: float
    linked: Matrix
    cost: float


def best_plan(seconds: Matrix, hyper: Hyper) -> Plan | None:
    """Return the cheapest plan for iteration times T, with computing alone on the diagonal; None if there is none."""
    seconds = np.maximum(seconds, np.diag(seconds)[:, None])  # a pull takes no less than computing; the rest is noise
    slower, others = np.maximum(seconds, seconds.T), 1.0 - np.eye(len(seconds))
    limits = np.unique(slower[others > 0])
    apart = np.append(limits[1:] > 1.1 * limits[:-1], True)  # links of about the same speed stay together
    allowed = [others * (slower <= limit) for limit in (limits[apart] if hyper.prune else limits[-1:])]
    plans = [found for linked in allowed if connected(linked) and (found := plan(seconds, linked, hyper))]
    return min(plans, key=lambda plan: plan.cost, default=None)


def connected(linked: Matrix) -> bool:
    """Whether every worker can reach every other."""
    return bool((np.linalg.matrix_power(linked + np.eye(len(linked)), len(linked)) > 0).all())


def plan(seconds: Matrix, linked: Matrix, hyper: Hyper) -> Plan | None:
    """The nested search: rho from 0, t from the least that rho allows, each up to its largest feasible value."""
    size, alone, shares = len(seconds), np.diag(seconds), np.arange(1, hyper.grid + 1) / hyper.grid
    slowest = (1 + SLACK) * (seconds * linked).max(axis=1).min()
    # With every p_im at its least and no other pull, a row takes alone + lr_rho * dearer seconds.
    dearer = 2 * ((seconds - alone[:, None]) * linked).sum(axis=1)
    limits = np.divide(slowest - alone, dearer, out=np.full(size, np.inf), where=dearer > 0)
    largest = min(limits.min(), 0.5 / linked.sum(axis=1).max())
    if largest <= 0:
        return None
    lr_rho = largest * np.repeat(shares, hyper.grid)
    least = (alone + np.outer(lr_rho, dearer)).max(axis=1)
    means = least + np.tile(shares, hyper.grid) * (slowest - least)
    chances, feasible = fewest_idle(seconds, linked, lr_rho, means)
    second = np.linalg.eigvalsh(mixing(chances, lr_rho, linked))[:, -2]
    feasible &= (second > 0) & (second < 1)
    costs = np.full(len(means), np.inf)
    agreeing = np.log(hyper.accuracy) / np.log(second[feasible])
    costs[feasible] = means[feasible] / size * (size * hyper.steps + agreeing)
    best = int(costs.argmin())
    return Plan(chances[best], float(lr_rho[best]), linked, float(costs[best])) if feasible[best] else None


def fewest_idle(seconds: Matrix, linked: Matrix, lr_rho: Matrix, means: Matrix) -> tuple[Matrix, npt.NDArray[np.bool_]]:
    """Solve the linear programme for each pair of lr * rho and mean time: return every P, and whether it is feasible.

    Rows are independent. A row is idle only if the rest of it would take too long on its quickest link alone.
    """
    alone, links = np.diag(seconds), linked.sum(axis=1)
    quickest, slowest = np.where(linked > 0, seconds, np.inf).min(axis=1), (seconds * linked).max(axis=1)
    free = np.maximum(1 - 2 * np.outer(lr_rho, links), 1e-9)  # what the least chances leave
    taken = 2 * np.outer(lr_rho, (seconds * linked).sum(axis=1))
    low, high = ((part * means[:, None] - taken) / free for part in (1 - 2 * SLACK, 1.0))  # mean seconds of the rest
    idle = np.maximum(quickest - high, 0.0) / np.maximum(quickest - alone, 1e-9)
    wanted = np.clip((seconds * linked).sum(axis=1) / links, low, np.maximum(high, quickest))
    pulls = most_even(seconds, linked, wanted)
    chances = 2 * lr_rho[:, None, None] * linked + (free * (1 - idle))[..., None] * pulls
    chances += (free * idle)[..., None] * np.eye(len(seconds))
    return chances, ((idle <= 1 + 1e-9) & (low <= slowest * (1 + 1e-9))).all(axis=1)


def most_even(seconds: Matrix, linked: Matrix, wanted: Matrix) -> Matrix:
    """Return the distributions over each worker's links that take `wanted` seconds on average and have the highest
    entropy: they are proportional to exp(-tilt * T_im).
    """
    quickest, slowest = np.where(linked > 0, seconds, np.inf).min(axis=1), (seconds * linked).max(axis=1)
    unit = np.where(slowest > quickest, slowest - quickest, 1.0)[:, None]
    slower, quicker = linked * (seconds - quickest[:, None]) / unit, linked * (slowest[:, None] - seconds) / unit
    below, above = np.full(wanted.shape, -np.pi / 2), np.full(wanted.shape, np.pi / 2)
    for _ in range(50):  # bisection over all tilts, as the tangents of angles
        angle = (below + above) / 2
        tilt = np.tan(angle)[..., None]
        pulls = linked * np.exp(-np.abs(tilt) * np.where(tilt > 0, slower, quicker))
        pulls /= pulls.sum(axis=-1, keepdims=True)
        late = (pulls * seconds).sum(axis=-1) > wanted
        below, above = np.where(late, angle, below), np.where(late, above, angle)
    return np.asarray(pulls)


def mixing(chances: Matrix, step: Matrix | float, linked: Matrix) -> Matrix:
    """Return Y_P for workers that all make a step equally often, or many; `step` is lr * rho."""
    size, step = chances.shape[-1], np.asarray(step)[..., None, None]
    inverse = np.divide(linked, chances, out=np.zeros_like(chances), where=(linked > 0) & (chances > 0))
    off = (2 * step * linked - step**2 * (inverse + inverse.swapaxes(-1, -2))) / size
    return np.asarray(off + np.eye(size) * (1 - off.sum(axis=-1))[..., None])
