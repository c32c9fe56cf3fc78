"""StartingPoint: one-line summary of the algorithm.

Cite the paper: authors, "title", venue, year (arXiv or DOI), and the number of the algorithm or equation.
Then write the equations that the code below implements:

    worker i:  pull W_v;  w_i = W_v after K local SGD steps;  push w_i - W_v
    server:    wait for all N workers;  W_{v+1} = W_v + eta * (1/N) * sum_i (w_i - W_v)

Explain where the code differs from the paper, and why.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from testbed.api import Algorithm, Node, send_model, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyperparameters. Give each a type with bounds, a default and a docstring."""

    local_steps: Annotated[int, Ge(0), Le(1_000_000)] = 5
    """K: local steps per round."""
    server_lr: Annotated[float, Gt(0)] = 1.0
    """eta: server learning rate; 1 averages the workers' models."""


class StartingPoint(Algorithm[Hyper]):
    """One-line summary, shown by `testbed algorithms`."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Authors, Title, year, arXiv:0000.00000"

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in count():
            await send_model(node, node.workers, "model", model, version=version)  # every worker already has W_0
            updates = await node.gather("delta", node.workers, version=version)
            delta = weighted_mean([message.vector for message in updates])  # (1/N) sum_i (w_i - W_v)
            model += np.float32(self.hyper.server_lr) * delta  # W_{v+1} = W_v + eta * delta
            node.snapshot(model, version + 1)  # record every new version for evaluation

    async def worker(self, node: Node) -> None:
        while True:
            message = await node.recv("model", node.server)
            local_model = await node.train(message.vector, self.hyper.local_steps)
            await node.send(node.server, "delta", local_model - message.vector, version=message.version)


# Once the algorithm is written, declare its traits, so that the testbed can tell whether a comparison is fair:
#
#   def get_traits(self) -> Traits:           import Traits from testbed.api; omitted traits are unknown
#       return Traits(weighting="equal", scored_model="global", has_stale_updates=False, resets_optimiser=True)
#
# Overview of the Node API; see testbed/api/node.py for details.
#
#   await node.gradient(model)                compute a mini-batch gradient, for custom update rules
#                                             (again=True reuses the previous mini-batch)
#   node.poll("delta")                        receive a message without blocking, or return None
#   node.publish(model, version)              serve a snapshot to peers in the background
#   await node.pull(peer, after=version)      fetch a peer's latest snapshot newer than `version`
#   node.on_exchange(give, take)              register the callbacks for exchanges started by peers
#                                             (at_once=True sends both vectors concurrently)
#   await node.exchange(peer)                 swap vectors with a peer atomically
#   await node.mix(weights, "models", x)      gossip averaging; all neighbours must call it
#   await node.all_reduce(group, "sum", x)    sum over a group; see also reduce_scatter and all_gather
#   node.spawn(self.other(node))              start a concurrent task, which can be awaited or cancelled
#   node.snapshot(model, v, average={peer: x})  a server with stale updates also passes the workers' latest models
#   node.log("staleness", 3, peer)            record a custom metric
#   node.now(), await node.sleep(seconds)     virtual time
#   node.members("monitor")                   list the nodes with a role. roles = ("server", "monitor") requires
#                                             `async def monitor(self, node: Node) -> None`; a network can place
#                                             the role with `roles: {monitor: w1}`
#
# Blocking calls accept `deadline=seconds`. They raise DeadlineExceededError on timeout and PeerLostError if the peer
# has failed; import both from testbed.api.
