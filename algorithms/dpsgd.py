"""D-PSGD: decentralised SGD with gossip averaging, and momentum variants for non-IID data.

Lian, Zhang, Zhang, Hsieh, Zhang, Liu: "Can Decentralized Algorithms Outperform Centralized Algorithms?", NIPS 2017
(arXiv:1705.09056), algorithm 1. With mix(v) = sum_j W_ij v_j over a worker's neighbours and itself:

    worker i:      g = gradient at x, overlapped with mix(x);  x = mix(x) - eta g

By default the workload's optimiser applies g, and its momentum amplifies drift on non-IID data. `momentum` selects one
of the following update rules instead, where m is a per-worker buffer:

    local          m = b m + g;  x = x - eta ((1 - s (1 - b)) m + s g);  after K such steps  x = mix(x)
    heavy-ball     x = mix(x) - eta g + b ((1 - w) d + w mix(d)),  where d is the last change of x
    quasi-global   y = mix(x - eta (b m + g));  m = b m + (1 - b) (x - y) / eta;  x = y
    decentlam      m = b m + (x - mix(x - eta g)) / eta;  x = x - eta m
    tracking       m = b m + g;  x = mix(x) - eta (m - c);  c = mix(c - m) + m

`local` is D-SUM (Du, Ni 2024, arXiv:2303.00179): s = 0 gives heavy-ball and s = 1 Nesterov momentum; K = 1 and b = 0
give adapt-then-combine D-PSGD. `heavy-ball` is DMSGD (Balu et al. 2021, arXiv:2010.11166), with the role of w
reconstructed. `quasi-global` follows Lin et al. 2021 (arXiv:2102.04761), `decentlam` Yuan et al. 2021
(arXiv:2104.11981), and `tracking`, which doubles the traffic, Takezawa et al. 2022 (arXiv:2209.15505).

`workload`, `heavy-ball` and `tracking` overlap communication with computation; the other rules run them sequentially.
"""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le, Lt

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    EpochOptions,
    GraphChoice,
    GraphOptions,
    Node,
    RunSettings,
    Task,
    Traits,
    UpdateRuleOptions,
    Vector,
    get_count,
    mixing_weights,
)


@dataclass(frozen=True)
class Hyper(GraphOptions, UpdateRuleOptions, EpochOptions):
    """Hyperparameters of D-PSGD."""

    equal_steps = True  # workers mix at the same steps

    momentum: Literal["workload", "local", "heavy-ball", "quasi-global", "decentlam", "tracking"] = "workload"
    """Update rule. Rules other than `workload` ignore all optimiser settings except weight decay."""
    beta: Annotated[float, Ge(0), Lt(1)] = 0.9
    """b: momentum factor; ignored with `momentum: workload`."""
    graph: GraphChoice = "ring"
    """Communication graph: a topology, a ring ordered by `measured` link times, or edges such as [[w1, w2]]."""
    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """K: steps between two exchanges, for `momentum: local`. `horizon.rounds` counts every step as a round."""
    nesterov: Annotated[float, Ge(0)] = 0.0
    """s: 0 for heavy-ball and 1 for Nesterov momentum, for `momentum: local`."""
    shared: Annotated[float, Ge(0), Le(1)] = 0.5
    """w: consensus weight of the momentum term, for `momentum: heavy-ball`."""

    def __post_init__(self) -> None:
        if self.momentum != "local" and (self.local_steps > 1 or self.nesterov):
            raise ValueError("local_steps and nesterov need momentum: local")
        if self.momentum != "local" and self.local_epochs:
            raise ValueError("local_epochs needs momentum: local")

    def iter_warnings(self, run: RunSettings) -> Iterator[str]:
        yield from super().iter_warnings(run)
        if run.max_rounds and (self.local_steps > 1 or self.local_epochs):
            problem = f"horizon.rounds counts each local step as a round, so it stops after {run.max_rounds} steps"
            yield f"{problem}; for equal work, use horizon.epochs or horizon.samples"

    def replaces_optimiser(self) -> bool:
        return self.momentum != "workload"


class DPSGD(Algorithm[Hyper]):
    """Decentralised SGD with gossip averaging at every step."""

    Hyper = Hyper
    reference = "Lian et al., Can Decentralized Algorithms Outperform Centralized Algorithms?, 2017, arXiv:1705.09056"
    family = "gossip"
    status = "faithful"
    published = ("graph",)
    search_space = {"graph": ("ring", "exponential")}

    async def worker(self, node: Node) -> None:
        hyper, rule = self.hyper, self.hyper.momentum
        b, s, w = np.float32(hyper.beta), np.float32(hyper.nesterov), np.float32(hyper.shared)
        m_weight = np.float32(1 - hyper.nesterov * (1 - hyper.beta))  # for the `local` rule
        weights = mixing_weights(await hyper.find_graph(node), node.name)
        optimiser, x = node.optimiser(), node.initial_model()
        m = c = u = np.zeros_like(x)
        prev_x = prev_mixed = x
        tracking_task: Task[Vector] | None = None

        def mix(vector: Vector, tag: str = "models") -> Task[Vector]:
            return node.spawn(node.mix(weights, tag, vector, version=step))

        for step in count(1):
            mix_task = mix(x) if rule in ("workload", "heavy-ball", "tracking") else None
            g = (await node.gradient(x)).vector
            mixed, eta = await mix_task if mix_task else x, np.float32(node.lr)
            decay = optimiser.decay_factor(node.lr, gradient=g)  # 1 except under AdamW; it never enters the momentum
            if rule == "workload":
                x = mixed
                optimiser.step(x, g, node.lr)
            elif rule == "local":
                m = b * m + g
                u = m_weight * m + s * g
                x = decay * x - eta * u
                if step % hyper.local_steps == 0:
                    x = await mix(x)
            elif rule == "heavy-ball":
                d, mixed_d = x - prev_x, mixed - prev_mixed  # equals mix(d) by linearity
                prev_x, prev_mixed = decay * x, decay * mixed
                x = decay * mixed - eta * g + b * ((np.float32(1) - w) * d + w * mixed_d)
            elif rule == "quasi-global":
                x, u = decay * x, b * m + g
                y = await mix(x - eta * u)
                x, m = y, b * m + (np.float32(1) - b) * (x - y) / eta
            elif rule == "decentlam":
                x = decay * x
                m = b * m + (x - await mix(x - eta * g)) / eta
                x = x - eta * m
            else:
                c = await tracking_task + m if tracking_task else c  # c = mix(c - m) + m, overlapped with the gradient
                m = b * m + g
                x = decay * mixed - eta * (m - c)
                tracking_task = mix(c - m, "corrections")
            node.snapshot(x, step)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            scored_model="replicas",
            graph=self.hyper.graph_name,
            needs_lr_agreement=False,
            updates_per_worker=1 / get_count(self.hyper, "local_steps"),
        )
