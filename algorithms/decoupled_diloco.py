"""Decoupled DiLoCo: workers never wait, and a server takes in whoever answers in time, a fragment after the other.

Douillard et al.: "Decoupled DiLoCo for Resilient Distributed Pre-training", 2026 (arXiv:2604.21428).

    worker i:  trains on and on;  k, c = steps and samples since it last took or sent fragment p
               asked for p:  send D_i = w_i,p at that time - w_i,p, with k and c
               on x_p:  w_i,p = x_p
    server:    each fragment once in H steps, and up to t of them at the same time:
               ask all;  wait for K answers, then a little longer for others
               D = the mean of the answers, with weights c^2 / k
               v_p = m v_p + D;  x_p = x_p - e (D + m v_p);  publish x_p

Each tensor's mean is that of directions, as long as the changes are on average (RDA); an embedding has a plain one. The
server waits longer for a share of the time that is left of t steps, and for one step at most. How long x_p takes to the
workers is reconstructed: as long as the first answers took. The paper states neither e nor m; these are DiLoCo's.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Annotated, Literal, TypeAlias

import numpy as np
import numpy.typing as npt
from annotated_types import Ge, Gt, Le, Lt

from testbed.api import (
    Activity,
    Algorithm,
    Message,
    Node,
    Vector,
    count_fragment_values,
    count_packed_bytes,
    fragments,
    outer_step,
    packed,
    unpacked,
    weighted_mean,
)

Indices: TypeAlias = npt.NDArray[np.int64]


@dataclass(frozen=True)
class Hyper:
    """Hyper-parameters of Decoupled DiLoCo."""

    local_steps: Annotated[int, Ge(1), Le(1_000_000)] = 24
    """H: steps in which every fragment has its turn once."""
    fragments: Annotated[int, Ge(1), Le(1024)] = 24
    """How many fragments of whole tensors to form; at most as many as the (payload) model has tensors."""
    under_way: Annotated[int, Ge(1), Le(1024)] = 2
    """t: fragments that are collected at the same time; all, if the model has fewer."""
    quorum: Annotated[int, Ge(1), Le(10_000)] = 1
    """K: how many workers' answers the server waits for."""
    patience: Annotated[float, Ge(0), Lt(1)] = 0.5
    """The share of spare time in which the server waits for more answers."""
    merge: Literal["radial", "mean"] = "radial"
    """How changes are averaged: lengths and directions separately, or numbers."""
    bits: Literal[1, 2, 4, 8] | None = None
    """Bits of a number in an answer, instead of 32."""
    outer_lr: Annotated[float, Gt(0)] = 0.7
    """e: the length of the outer step."""
    outer_momentum: Annotated[float, Ge(0), Lt(1)] = 0.9
    """m: momentum of the outer step."""


class DecoupledDiLoCo(Algorithm[Hyper]):
    """Endless local steps, and common ones of whoever answers in time."""

    Hyper = Hyper
    roles = ("server",)
    reference = "Douillard et al., Decoupled DiLoCo for Resilient Distributed Pre-training, 2026, arXiv:2604.21428"
    family = "local steps"
    status = "reconstructed"

    async def worker(self, node: Node) -> None:
        def follow(name: str, after: int = 0) -> Activity[Message]:
            return node.spawn(node.pull(node.server, name=name, after=after))

        cuts, bits = self.cuts(node), self.hyper.bits
        lengths = count_fragment_values(node.payload_tensors, len(cuts), "balanced")
        asked = [follow(f"ask {number}") for number in range(len(cuts))]
        fresh = [follow(f"fragment {number}") for number in range(len(cuts))]
        model, begun, steps = node.initial_model(), node.initial_model(), [0] * len(cuts)
        while True:
            began = node.now()
            model = await node.train(model, 1, reset=False)
            seconds = node.now() - began
            for number, cut in enumerate(cuts):
                steps[number] += 1
                if fresh[number].done:
                    message = await fresh[number]
                    fresh[number] = follow(f"fragment {number}", message.version)
                    model[cut] = message.vector  # w_i,p = x_p
                elif asked[number].done:
                    version = (await asked[number]).version
                    asked[number] = follow(f"ask {number}", version)
                    meta = {"steps": steps[number], "samples": steps[number] * node.batch, "seconds": seconds}
                    tag, change, size = f"change {number}", begun[cut] - model[cut], 4 * lengths[number]
                    if bits:
                        change, size = packed(change, bits), count_packed_bytes(lengths[number], bits)
                        await node.charge_compression("quantisation", lengths[number] / sum(lengths))
                    node.spawn(node.send(node.server, tag, change, version=version, meta=meta, payload_bytes=size))
                else:
                    continue
                begun[cut], steps[number] = model[cut], 0

    async def server(self, node: Node) -> None:
        self.model, self.velocity = node.initial_model(), np.zeros_like(node.initial_model())
        self.step, self.quorum = 0.0, 0.0  # moving averages: seconds of a step, and until a quorum has answered
        cuts, under_way = self.cuts(node), list[Activity[None]]()
        self.lengths = count_fragment_values(node.payload_tensors, len(cuts), "balanced")
        for version in count(1):
            await node.sleep(self.hyper.local_steps * self.step / len(cuts))
            if len(under_way) == min(self.hyper.under_way, len(cuts)):
                await under_way.pop(0)
            number = (version - 1) % len(cuts)
            under_way.append(node.spawn(self.renew(node, version, number, cuts[number])))

    async def renew(self, node: Node, version: int, number: int, cut: Indices) -> None:
        """Take an outer step on one fragment."""
        began = node.now()
        node.publish(self.model[:0], version, name=f"ask {number}")
        answers = await node.gather_some(
            f"change {number}", node.workers, version=version, quorum=min(self.hyper.quorum, len(node.workers)),
            grace=lambda: self.grace(node.now() - began),
        )  # fmt: skip
        for answer in answers:
            node.note("steps", answer.meta["steps"], answer.sender)
            self.step = smoothed(self.step, answer.meta["seconds"])
        self.model[cut], self.velocity[cut] = outer_step(
            self.model[cut], self.velocity[cut], self.mean(node, cut, answers),
            self.hyper.outer_lr, self.hyper.outer_momentum,
        )  # fmt: skip
        node.publish(self.model[cut], version, name=f"fragment {number}", payload_bytes=4 * self.lengths[number])
        node.snapshot(self.model, version)

    def grace(self, seconds: float) -> float:
        """Return how long to wait for more answers when a quorum has come after so many seconds."""
        self.quorum = smoothed(self.quorum, seconds)
        spare = self.hyper.under_way * self.step - 2 * self.quorum  # x_p takes as long as the answers
        return min(max(self.hyper.patience * spare, 0.0), self.step)

    def mean(self, node: Node, cut: Indices, answers: Sequence[Message]) -> Vector:
        """Return the mean change of a fragment."""
        changes, bits = [answer.vector for answer in answers], self.hyper.bits
        changes = [unpacked(change, len(cut), bits) for change in changes] if bits else changes
        weights = [answer.meta["samples"] ** 2 / answer.meta["steps"] for answer in answers]
        mean = weighted_mean(changes, weights)
        for tensor in node.tensors if self.hyper.merge == "radial" else ():
            first, last = np.searchsorted(cut, [tensor.start, tensor.stop])
            if first < last and "embedding" not in tensor.name:
                mean[first:last] = radial_mean([change[first:last] for change in changes], weights)
        return mean

    def cuts(self, node: Node) -> list[Indices]:
        """Return the indices of each fragment's numbers."""
        number = min(self.hyper.fragments, len(node.payload_tensors), node.tensors[-1].stop)
        return fragments(node.tensors, number, "balanced", like=node.payload_tensors)


def radial_mean(vectors: Sequence[Vector], weights: Sequence[float]) -> Vector:
    """Return the mean direction of some vectors, with their mean length."""
    lengths = [float(np.linalg.norm(vector)) for vector in vectors]
    direction = weighted_mean(
        [vector / (length or 1) for vector, length in zip(vectors, lengths, strict=True)], weights
    )
    return direction * np.float32(np.average(lengths, weights=weights) / (np.linalg.norm(direction) or 1))


def smoothed(average: float, value: float) -> float:
    """Return a moving average with one more value; 0 is none yet."""
    return 0.9 * average + 0.1 * value if average else value
