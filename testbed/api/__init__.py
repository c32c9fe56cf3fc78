"""The interface that algorithms are written against.

An algorithm is one file with one subclass of `Algorithm`, which defines what each role does. The engine owns everything
around it: startup, the clock, records, evaluation and shutdown. The same file runs on every engine.

A model is one flat float32 vector. Vectors that a node returns belong to the caller. Vectors passed to a node are read
during the call and not kept: both sides may modify theirs afterwards, even while a spawned `send` is still in progress.
"""

from testbed.api.algorithm import Algorithm, NoHyper
from testbed.api.datatypes import Gradient, Message, Tensor, Vector
from testbed.api.errors import ComputeFailed, DeadlinePassed, PeerLost, TestbedError
from testbed.api.graphs import Graph, GraphKind, graph_of, mixing_weights, ring
from testbed.api.node import Activity, Node, Optimiser
from testbed.api.outer_optimisers import DelayedNesterov, outer_step
from testbed.api.quantisation import count_packed_bytes, packed, rounded, unpacked
from testbed.api.sparse import count_largest, count_sparse_bytes, largest, sparse_mean, sparse_vector, split_sparse
from testbed.api.staleness import Clocks
from testbed.api.vectors import count_fragment_values, fragments, parts, shares, weighted_mean

__all__ = [
    "Activity",
    "Algorithm",
    "Clocks",
    "ComputeFailed",
    "DeadlinePassed",
    "DelayedNesterov",
    "Gradient",
    "Graph",
    "GraphKind",
    "Message",
    "NoHyper",
    "Node",
    "Optimiser",
    "PeerLost",
    "Tensor",
    "TestbedError",
    "Vector",
    "count_fragment_values",
    "count_largest",
    "count_packed_bytes",
    "count_sparse_bytes",
    "fragments",
    "graph_of",
    "largest",
    "mixing_weights",
    "outer_step",
    "packed",
    "parts",
    "ring",
    "rounded",
    "shares",
    "sparse_mean",
    "sparse_vector",
    "split_sparse",
    "unpacked",
    "weighted_mean",
]
