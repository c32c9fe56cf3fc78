"""StartingPoint: describe in one line what it does.

Name the paper here: authors, "title", venue, year (arXiv or DOI), and the number of the algorithm or equation.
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

from testbed.api import Algorithm, Node, weighted_mean


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters: each has a type with its limits, a default, and a description in the string below it."""

    local_steps: Annotated[int, Ge(0), Le(1_000_000)] = 5
    """K: local steps per round."""
    server_lr: Annotated[float, Gt(0)] = 1.0
    """eta: how far the server follows the workers; 1 takes their mean."""


class StartingPoint(Algorithm[Hyper]):
    """One line for the list of algorithms."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Authors, Title, year, arXiv:0000.00000"

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        for version in count():
            await node.broadcast(node.workers, "model", model, version=version)
            pushed = await node.gather("change", node.workers, version=version)
            change = weighted_mean([message.vector for message in pushed])  # (1/N) sum_i (w_i - W_v)
            model += np.float32(self.hyper.server_lr) * change  # W_{v+1} = W_v + eta * change
            node.snapshot(model, version + 1)  # at every new version: this is what gets evaluated

    async def worker(self, node: Node) -> None:
        while True:
            pulled = await node.recv("model", node.server)
            trained = await node.train(pulled.vector, self.hyper.local_steps)
            await node.send(node.server, "change", trained - pulled.vector, version=pulled.version)


# More of what a node can do, in brief; testbed/api/node.py has the full description.
#
#   await node.gradient(model)                the gradient of one mini-batch, to take steps yourself
#                                             again=True: of the same mini-batch as the last one
#   node.poll("change")                       a message that has already arrived, or None
#   node.publish(model, version)              let others pull this snapshot while this node does something else
#   await node.pull(peer, after=version)      get a peer's newest snapshot that is later than `version`
#   node.on_exchange(give, take)              define what this node gives and takes when a peer exchanges with it
#                                             at_once=True: both vectors travel at the same time
#   await node.exchange(peer)                 swap vectors with a peer; nothing comes between give and take
#   await node.mix(weights, "models", x)      the weighted mean with neighbours, who do the same
#   await node.all_reduce(group, "sum", x)    the sum over a group; also reduce_scatter and all_gather
#   node.spawn(self.other(node))              run this concurrently; await it, or cancel() it
#   node.note("staleness", 3, peer)           record a number of your own
#   node.now(), await node.sleep(seconds)     virtual time
#   node.members("monitor")                   the nodes of a role. roles = ("server", "monitor") needs a method
#                                             `async def monitor(self, node: Node) -> None`, and a network may
#                                             say `roles: {monitor: w1}` to place it
#
# Everything that waits takes `deadline=seconds` and raises DeadlinePassed when they are over, or PeerLost when the
# peer has died; both are in testbed.api.
