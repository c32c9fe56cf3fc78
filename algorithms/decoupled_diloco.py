"""Decoupled DiLoCo: non-blocking workers and quorum-based synchronisation of model fragments.

Douillard et al.: "Decoupled DiLoCo for Resilient Distributed Pre-training", 2026 (arXiv:2604.21428).

    worker i:  train continuously;  k, c = steps and samples since fragment p was last sent or received
               on a request for p:  send D_i = (w_i,p at that time) - w_i,p, with k and c
               on x_p:  w_i,p = x_p
    server:    for each fragment, once every H steps, with up to t fragments in flight:
               request p from all workers;  wait for K replies, then for a grace period
               D = mean of the D_i, weighted by c^2 / k
               v_p = m v_p + D;  x_p = x_p - eta (D + m v_p);  publish x_p

Pseudo-gradients are merged per tensor by radial-directional averaging (RDA), except that embeddings use the plain mean.
The grace period is a fraction of the slack within t steps, capped at one step. The download time of x_p is
reconstructed as equal to the time to quorum. The paper specifies neither eta nor m, so the defaults are DiLoCo's.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import count
from typing import Annotated, Literal

import numpy as np
import numpy.typing as npt
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import (
    PLAIN_SGD,
    Algorithm,
    EpochOptions,
    Message,
    Node,
    Range,
    Task,
    Traits,
    Vector,
    build_fragments,
    count_fragment_values,
    count_quantised_bytes,
    dequantise,
    gather_quorum,
    get_count,
    outer_step,
    quantise,
    serve_model,
    weighted_mean,
)

type Indices = npt.NDArray[np.int64]


@dataclass(frozen=True)
class Hyper(EpochOptions):
    """Hyperparameters of Decoupled DiLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 24
    """H: synchronisation period of each fragment, in steps."""
    fragments: Annotated[int, Ge(1), Le(1024)] = 24
    """Number of fragments, capped at the number of tensors in the (payload) model."""
    under_way: Annotated[int, Ge(1), Le(1024)] = 2
    """t: maximum number of fragments in flight."""
    quorum: Annotated[int, Ge(1), Le(10_000)] = 1
    """K: minimum number of replies per outer step."""
    patience: Annotated[float, Ge(0), Lt(1)] = 0.5
    """Fraction of the slack that is used as a grace period."""
    merge: Literal["radial", "mean"] = "radial"
    """Merge rule for pseudo-gradients: radial-directional averaging or element-wise mean."""
    bits: Literal[1, 2, 4, 8] | None = None
    """Quantisation bit width for pseudo-gradients; by default they are sent as float32."""
    outer_lr: Annotated[float, Gt(0)] = 0.7
    """eta: outer learning rate."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """m: outer momentum."""


class DecoupledDiLoCo(Algorithm[Hyper]):
    """DiLoCo with non-blocking workers and quorum-based fragment updates."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Douillard et al., Decoupled DiLoCo for Resilient Distributed Pre-training, 2026, arXiv:2604.21428"
    family = "local steps"
    status = "reconstructed"
    published = (
        "local_steps",
        "fragments",
        "under_way",
        "quorum",
        "patience",
        "merge",
        "bits",
        "outer_lr",
        "outer_momentum",
    )
    search_space = {"local_steps": Range(2, 200), "outer_lr": Range(0.2, 1.5), "outer_momentum": (0.0, 0.5, 0.9)}
    fault_tolerance = "full"

    async def worker(self, node: Node) -> None:
        def subscribe(name: str, after: int = 0) -> Task[Message]:
            return node.spawn(node.pull(node.server, name=name, after=after))

        fragments, bits = self.cuts(node), self.hyper.bits
        lengths = count_fragment_values(node.payload_tensors, len(fragments), "balanced")
        model = (await node.recv("model", node.server)).vector if node.restarted else node.initial_model()
        requests = [subscribe(f"ask {p}") for p in range(len(fragments))]
        updates = [subscribe(f"fragment {p}") for p in range(len(fragments))]
        base, steps = model.copy(), [0] * len(fragments)
        while True:
            start = node.now()
            model = await node.train(model, 1, reset=False)
            elapsed = node.now() - start
            for p, indices in enumerate(fragments):
                steps[p] += 1
                if updates[p].done:
                    message = await updates[p]
                    updates[p] = subscribe(f"fragment {p}", message.version)
                    model[indices] = message.vector  # w_i,p = x_p
                elif requests[p].done:
                    version = (await requests[p]).version
                    requests[p] = subscribe(f"ask {p}", version)
                    meta = {"steps": steps[p], "samples": steps[p] * node.batch_size, "seconds": elapsed}
                    tag, delta, size = f"change {p}", base[indices] - model[indices], node.payload_itemsize * lengths[p]
                    if bits:
                        delta, size = quantise(delta, bits), count_quantised_bytes(lengths[p], bits)
                        await node.charge_compression("quantisation", lengths[p] / sum(lengths))
                    node.spawn(node.send(node.server, tag, delta, version=version, meta=meta, payload_bytes=size))
                else:
                    continue
                base[indices], steps[p] = model[indices], 0

    async def server(self, node: Node) -> None:
        self.model, self.velocity = node.initial_model(), np.zeros_like(node.initial_model())
        self.step_time, self.quorum_time = 0.0, 0.0  # moving averages of the step time and time to quorum, in seconds
        fragments, in_flight = self.cuts(node), list[Task[None]]()
        self.lengths = count_fragment_values(node.payload_tensors, len(fragments), "balanced")
        await serve_model(node, "model", lambda: (self.model, 0), now=False)
        for version in count(1):
            await node.sleep(self.hyper.local_steps * self.step_time / len(fragments))
            if len(in_flight) == min(self.hyper.under_way, len(fragments)):
                await in_flight.pop(0)
            p = (version - 1) % len(fragments)
            in_flight.append(node.spawn(self.renew(node, version, p, fragments[p])))

    async def renew(self, node: Node, version: int, p: int, indices: Indices) -> None:
        """Take an outer step on one fragment."""
        start = node.now()
        node.publish(self.model[:0], version, name=f"ask {p}")
        replies = await gather_quorum(
            node, f"change {p}", node.workers, version=version, quorum=min(self.hyper.quorum, len(node.workers)),
            grace=lambda: self.grace(node.now() - start),
        )  # fmt: skip
        for reply in replies:
            node.log("steps", reply.meta["steps"], reply.sender)
            self.step_time = update_ema(self.step_time, reply.meta["seconds"])
        pseudo_grad, lr, momentum = self.mean(node, indices, replies), self.hyper.outer_lr, self.hyper.outer_momentum
        fragment, velocity = outer_step(self.model[indices], self.velocity[indices], pseudo_grad, lr, momentum)
        self.model[indices], self.velocity[indices] = fragment, velocity
        size = node.payload_itemsize * self.lengths[p]
        node.publish(self.model[indices], version, name=f"fragment {p}", payload_bytes=size)
        node.snapshot(self.model, version)

    def grace(self, seconds: float) -> float:
        """Return the grace period, given the time to quorum in seconds."""
        self.quorum_time = update_ema(self.quorum_time, seconds)
        slack = self.hyper.under_way * self.step_time - 2 * self.quorum_time  # assumes equal upload and download times
        return min(max(self.hyper.patience * slack, 0.0), self.step_time)

    def mean(self, node: Node, indices: Indices, replies: Sequence[Message]) -> Vector:
        """Merge the pseudo-gradients of a fragment."""
        deltas, bits = [reply.vector for reply in replies], self.hyper.bits
        deltas = [dequantise(delta, len(indices), bits) for delta in deltas] if bits else deltas
        weights = [reply.meta["samples"] ** 2 / reply.meta["steps"] for reply in replies]
        mean = weighted_mean(deltas, weights)
        for tensor in node.tensors if self.hyper.merge == "radial" else ():
            start, stop = np.searchsorted(indices, [tensor.start, tensor.stop])
            if start < stop and "embedding" not in tensor.name:
                mean[start:stop] = radial_mean([delta[start:stop] for delta in deltas], weights)
        return mean

    def cuts(self, node: Node) -> list[Indices]:
        """Return the parameter indices of each fragment."""
        num_fragments = min(self.hyper.fragments, len(node.payload_tensors), node.tensors[-1].stop)
        return build_fragments(node.tensors, num_fragments, "balanced", like=node.payload_tensors)

    def get_traits(self) -> Traits:
        return replace(
            PLAIN_SGD,
            has_stale_updates=True,
            compression=("quantisation",) if self.hyper.bits else (),
            shape_dependence="sizes",
            needs_lr_agreement=False,
            updates_per_worker=1 / get_count(self.hyper, "fragments"),
        )


def radial_mean(vectors: Sequence[Vector], weights: Sequence[float]) -> Vector:
    """Average the directions and norms of vectors separately (RDA)."""
    norms = [float(np.linalg.norm(vector)) for vector in vectors]
    direction = weighted_mean([vector / (norm or 1) for vector, norm in zip(vectors, norms, strict=True)], weights)
    return direction * np.float32(np.average(norms, weights=weights) / (np.linalg.norm(direction) or 1))


def update_ema(average: float, value: float) -> float:
    """Update an exponential moving average, where 0 means uninitialised."""
    return 0.9 * average + 0.1 * value if average else value
