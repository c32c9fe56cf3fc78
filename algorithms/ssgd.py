"""Synchronous SGD with a parameter server.

Chen, Pan, Monga, Bengio, Jozefowicz: "Revisiting Distributed Synchronous SGD", 2016
(arXiv:1604.00981).

    worker i:  pull W_v;  g_i = grad of the mean loss of its next mini-batch at W_v;  push g_i
    server:    wait for all N gradients of version v;  W_{v+1} = W_v - lr * (1/N) * sum_i g_i

Each round equals one single-process step on the union of the N mini-batches. The server clips the mean gradient and
applies the workload's weight decay and momentum.

`timeout: 0` with `quorum: K` averages the first K gradients, which makes the other workers the paper's backup workers.
Longer timeouts and rejoining workers are extensions.
"""

from itertools import count

from testbed.api import Algorithm, Node, RoundOptions, Rounds, recv_latest, weighted_mean


class SSGD(Algorithm[RoundOptions]):
    """Synchronous SGD with a parameter server."""

    Hyper = RoundOptions
    roles = ("server",)
    reference = "Chen et al., Revisiting Distributed Synchronous SGD, 2016, arXiv:1604.00981"
    family = "synchronous"
    status = "faithful"
    fault_tolerance = "quorum"

    async def server(self, node: Node) -> None:
        model = node.initial_model()
        optimiser, rounds = node.optimiser(), Rounds(node, self.hyper)
        for version in count():
            await rounds.broadcast(node.workers, "model", model, version=version)
            messages = await rounds.gather("gradient", node.workers, version=version)
            gradient = weighted_mean([message.vector for message in messages])  # (1/N) sum_i g_i
            optimiser.step(model, gradient, node.lr, raw=True)  # W_{v+1} = W_v - lr * gradient
            node.snapshot(model, version + 1)

    async def worker(self, node: Node) -> None:
        while True:
            message = await recv_latest(node, "model", node.server)
            gradient = await node.gradient(message.vector, raw=True)
            await node.send(node.server, "gradient", gradient.vector, version=message.version)
