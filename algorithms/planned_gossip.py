"""Gossip with local steps, on a graph that is planned from measurements of the network.

A reconstruction from the abstract of Cheng, Guo, Peng, IEEE Transactions on Vehicular Technology, 2023, which minimises
the training time in wireless device-to-device networks. Its allocation of radio resources is omitted, and K is fixed.

    at the start:  G = the candidate graph with the least  round time / (1 - lambda),  lambda = its second eigenvalue
    worker i:      x_i = x_i after K local steps;  x_i = sum_j W_ij x_j over its neighbours in G and itself

Planning takes N - 1 model transfers per worker and up to seven trial rounds, all of which count towards the training
time. A fixed `graph` skips it.

With a fixed graph, `local_steps: 1` and the encryption options, this models the cost of D2-MHE, decentralised training
under multiparty homomorphic encryption. That is also a reconstruction from an abstract: key generation is omitted.
"""

from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal

from annotated_types import Ge, Le

from testbed.api import Algorithm, Cipher, EncryptionOptions, GraphKind, Node, build_graph, mixing_weights, plan_graph


@dataclass(frozen=True)
class Hyper(EncryptionOptions):
    """Hyperparameters of gossip on a planned graph."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 5
    """K: local steps per gossip round."""
    graph: Literal["planned", GraphKind] = "planned"
    """Communication graph: planned from measurements, or one of the fixed graphs of `dpsgd`."""


class PlannedGossip(Algorithm[Hyper]):
    """Gossip with local steps, on the graph that mixes fastest on the measured network."""

    Hyper = Hyper
    reference = "After Cheng, Guo and Peng, IEEE Transactions on Vehicular Technology, 2023"
    family = "gossip"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        hyper, cipher, x = self.hyper, Cipher(node, self.hyper), node.initial_model()
        weights = None if hyper.graph == "planned" else mixing_weights(build_graph(hyper.graph, node.sites), node.name)
        for version in count(1):
            start = node.now()
            ciphertext = await cipher.encrypt(await node.train(x, hyper.local_steps, reset=False))
            if weights is None:
                weights = await plan_graph(node, ciphertext, node.now() - start + hyper.decryption_time)
            x = await cipher.decrypt(await node.mix(weights, "models", ciphertext, version=version))
            node.snapshot(x, version)
