"""D-PSGD: every worker averages with its neighbours in a graph at every step, with a momentum that suits unequal data.

Lian, Zhang, Zhang, Hsieh, Zhang, Liu: "Can Decentralized Algorithms Outperform Centralized Algorithms?", NIPS 2017
(arXiv:1705.09056), algorithm 1. With mix(v) = sum_j W_ij v_j over a worker's neighbours and itself:

    worker i:      g = gradient at x, while the models travel;  x = mix(x) - e g

The workload's optimiser takes that last step. If it has momentum, workers with unequal data drift apart, which other
`momentum` avoids. Each is one worker's own rule, with a buffer m:

    local          m = b m + g;  x = x - e ((1 - s (1 - b)) m + s g);  after K such steps  x = mix(x)
    heavy-ball     x = mix(x) - e g + b ((1 - w) d + w mix(d)),  where d is the last change of x
    quasi-global   y = mix(x - e (b m + g));  m = b m + (1 - b) (x - y) / e;  x = y
    decentlam      m = b m + (x - mix(x - e g)) / e;  x = x - e m
    tracking       m = b m + g;  x = mix(x) - e (m - c);  c = mix(c - m) + m with the c from before

`local` is D-SUM (Du, Ni 2024, arXiv:2303.00179): s = 0 is heavy-ball momentum, s = 1 Nesterov's, and with K = 1 and
b = 0 it is D-PSGD that takes the step first and mixes then. `heavy-ball` is DMSGD (Balu et al. 2021, arXiv:2010.11166),
where the place of w is reconstructed. Then follow Lin et al. 2021 (arXiv:2102.04761), Yuan et al. 2021
(arXiv:2104.11981) and, with twice the traffic, Takezawa et al. 2022 (arXiv:2209.15505).

On a WAN it matters that a step of `workload`, `heavy-ball` and `tracking` takes the time of computing or of sending,
whichever is longer, and a step of the others takes both.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le, Lt

from testbed.api import Activity, Algorithm, GraphKind, Node, Vector, graph_of, mixing_weights


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of D-PSGD."""

    momentum: Literal["workload", "local", "heavy-ball", "quasi-global", "decentlam", "tracking"] = "workload"
    """Which rule; all but `workload` use only the weight decay of the workload's optimiser."""
    beta: Annotated[float, Ge(0), Lt(1)] = 0.9
    """b: momentum, unless it is the workload's."""
    graph: GraphKind = "ring"
    """Who is a neighbour: next in a ring through the sites, also 2, 4, 8, ... places away, all of a site, or all."""
    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 1
    """K of `local`: steps between two averages."""
    nesterov: Annotated[float, Ge(0)] = 0.0
    """s of `local`: 0 for heavy-ball momentum, 1 for Nesterov's."""
    shared: Annotated[float, Ge(0), Le(1)] = 0.5
    """w of `heavy-ball`: how much of the last change is the neighbours'."""

    def __post_init__(self) -> None:
        if self.momentum != "local" and (self.local_steps > 1 or self.nesterov):
            raise ValueError("local_steps and nesterov need momentum: local")


class DPSGD(Algorithm[Hyper]):
    """An average with all neighbours at every step."""

    Hyper = Hyper
    reference = "Lian et al., Can Decentralized Algorithms Outperform Centralized Algorithms?, 2017, arXiv:1705.09056"
    family = "gossip"
    status = "faithful"

    async def worker(self, node: Node) -> None:
        hyper, rule = self.hyper, self.hyper.momentum
        one, b, s, w = np.float32(1), np.float32(hyper.beta), np.float32(hyper.nesterov), np.float32(hyper.shared)
        own = np.float32(1 - hyper.nesterov * (1 - hyper.beta))  # how much m counts in `local`
        weights = mixing_weights(graph_of(hyper.graph, node.sites), node.name)
        optimiser, x = node.optimiser(), node.initial_model()
        m = c = u = np.zeros_like(x)
        last = last_mixed = x
        tracking: Activity[Vector] | None = None

        def mix(vector: Vector, what: str = "models") -> Activity[Vector]:
            return node.spawn(node.mix(weights, what, vector, version=step))

        for step in count(1):
            mixing = mix(x) if rule in ("workload", "heavy-ball", "tracking") else None
            g = (await node.gradient(x)).vector
            mixed, e = await mixing if mixing else x, np.float32(node.lr)
            decay = optimiser.decay_factor(node.lr)  # 1 except under AdamW; it never enters the momentum
            if rule == "workload":
                x = mixed
                optimiser.step(x, g, node.lr)
            elif rule == "local":
                m = b * m + g
                u = own * m + s * g
                x = decay * x - e * u
                if step % hyper.local_steps == 0:
                    x = await mix(x)
            elif rule == "heavy-ball":
                d, mixed_d = x - last, mixed - last_mixed  # mix(d), as everybody mixed the last x, too
                last, last_mixed = decay * x, decay * mixed
                x = decay * mixed - e * g + b * ((one - w) * d + w * mixed_d)
            elif rule == "quasi-global":
                x, u = decay * x, b * m + g
                y = await mix(x - e * u)
                x, m = y, b * m + (one - b) * (x - y) / e
            elif rule == "decentlam":
                x = decay * x
                m = b * m + (x - await mix(x - e * g)) / e
                x = x - e * m
            else:
                c = await tracking + m if tracking else c  # c = mix(c - m) + m, which travelled beside the gradient
                m = b * m + g
                x = decay * mixed - e * (m - c)
                tracking = mix(c - m, "corrections")
            node.snapshot(x, step)
