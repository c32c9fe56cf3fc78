"""The causes to which the time of a run is attributed."""

from typing import Literal, NamedTuple

type Cause = Literal[
    "compute", "samples", "straggler", "data", "stage", "peer", "bandwidth", "latency", "loss", "buffer", "connection",
    "host", "message", "encrypt", "compress", "aggregate", "timeout", "idle", "transfers", "network",
    "failure", "overlap", "ambiguous", "queue",
]  # fmt: skip
"""A limit on the time to target. The names that do not explain themselves are:

* `samples`: sample efficiency.
* `data`, `stage`, `peer`: the steps of a worker with more samples per epoch, of another part of the same model, and of
  an equally fast worker.
* `buffer`, `connection`: `tcp.buffer` and `connection_bandwidth`.
* `host`, `message`: `processing.throughput` and `processing.per_message`.
* `queue`: drops at a queue that is small for the bandwidth-delay product (BDP) of a path.
* `failure`: hosts that are down.
* `overlap`: either the steps or the rounds that they overlap.
* `ambiguous`: one of two causes, depending on how much each update contributes to learning.
* `idle`: time that the records do not explain.
* `transfers`: communication that no known limit explains.
* `network`: bandwidth or latency on paths that a controller or ECMP chose.
"""
UNKNOWN_CAUSES = ("idle", "transfers", "network", "overlap", "ambiguous")
"""Causes that name nothing that could be relaxed."""


class Attribution(NamedTuple):
    """A part of a sampled instant and its cause. `subject` and `value` are those of `Bottleneck`."""

    cause: Cause
    subject: str = ""
    value: float = 0.0
    weight: float = 1.0
    saving: float = 0.5
    """Fraction of this time that relaxing the cause by a factor of two saves, before another limit takes over."""
