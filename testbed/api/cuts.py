"""Partitioning of a model's layers into the stages of a pipeline, and placement of the stages on workers."""

import math
from bisect import bisect_right
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations, pairwise, permutations

import numpy as np

from testbed.api.datatypes import Layer, Message
from testbed.api.node import Node

MAX_EXHAUSTIVE = 5
"""Largest number of movable workers for which every placement is tried."""
MIN_PROBE_BYTES = 65_536
"""Smallest message with which a link is measured, so that headers and timer resolution do not matter."""


def merge_layers(layers: Sequence[Layer]) -> Layer:
    """Combine consecutive layers into one stage.

    Args:
        layers: At least one layer.
    """
    return replace(
        layers[-1],
        compute=sum(layer.compute for layer in layers),
        parameter_bytes=sum(layer.parameter_bytes for layer in layers),
        has_batch_norm=any(layer.has_batch_norm for layer in layers),
        tied=tuple(weight for layer in layers for weight in layer.tied),
        spans=tuple(span for layer in layers for span in layer.spans),
    )


def count_stage_bytes(layers: Sequence[Layer], start: int, stop: int) -> int:
    """Return the size of a stage's parameters, including its copies of weights that are tied to earlier stages.

    Args:
        layers: Layers of the model.
        start: Index of the stage's first layer.
        stop: Index after its last layer.
    """
    size = sum(layer.parameter_bytes for layer in layers[start:stop])
    for layer in layers[:start]:
        for weight in layer.tied:
            if any(start <= index < stop for index in weight.layers):
                size += weight.size
    return size


def find_tied_stages(layers: Sequence[Layer], bounds: Sequence[int]) -> dict[tuple[int, ...], int]:
    """Find the groups of stages that share weights, and must therefore sum their gradients in every step.

    Args:
        layers: Layers of the model.
        bounds: The first layer of each stage, followed by the number of layers.

    Returns:
        The shared bytes, by the indices of the stages.
    """
    groups: dict[tuple[int, ...], int] = {}
    for layer in layers:
        for weight in layer.tied:
            stages = tuple(sorted({bisect_right(bounds, index) - 1 for index in weight.layers}))
            if len(stages) > 1:
                groups[stages] = groups.get(stages, 0) + weight.size
    return groups


def balance_cuts(layers: Sequence[Layer], times: Sequence[float], rates: Sequence[float] | None = None) -> list[int]:
    """Find the cuts that minimise the time of the slowest stage or link, with the recurrence of FTPipeHD.

        A[s][j] = min over i < j of max(A[s - 1][i], 2 a_i / r_s, c_s T(i..j))

    A[s][j] is that time for the first j layers on stages 0 to s, and a_i is the input size of layer i.
    An input without a gradient counts once instead of twice.

    Args:
        layers: Layers of the model.
        times: c_s: seconds per sample that each stage's worker would need for the whole model.
        rates: r_s: bytes per second between consecutive stages. By default, transfers take no time.

    Returns:
        The first layer of each stage, followed by the number of layers.

    Raises:
        ValueError: If there are more stages than layers.
    """
    if len(times) > len(layers):
        raise ValueError(f"cannot cut {len(layers)} layers into {len(times)} stages; use fewer stages")
    total = np.cumsum([0, *(layer.compute for layer in layers)])
    work = total - total[:, np.newaxis]  # T(i..j)
    work[np.tril_indices(len(total))] = np.inf
    traffic = np.array([0, *(layer.activation_bytes + layer.gradient_bytes for layer in layers)])
    best, choices = times[0] * work[0], []
    for time, rate in zip(times[1:], rates or [math.inf] * (len(times) - 1), strict=True):
        candidates = np.maximum(np.maximum(best, traffic / rate)[:, np.newaxis], time * work)
        best = candidates.min(axis=0)
        choices.append(candidates.argmin(axis=0))
    bounds = [len(layers)]
    for choice in reversed(choices):
        bounds.append(int(choice[bounds[-1]]))
    return [0, *reversed(bounds)]


@dataclass(frozen=True)
class PipelinePlan:
    """Assignment of layers to workers. All pipelines have the same cuts."""

    pipelines: list[list[str]]
    """The workers of each pipeline, by stage."""
    bounds: list[int]
    """The first layer of each stage, followed by the number of layers."""

    def locate(self, worker: str) -> tuple[int, int]:
        """Return the index of a worker's pipeline and that of its stage.

        Args:
            worker: Worker name.
        """
        return next((index, row.index(worker)) for index, row in enumerate(self.pipelines) if worker in row)

    def get_range(self, worker: str) -> range:
        """Return the indices of a worker's layers.

        Args:
            worker: Worker name.
        """
        _, stage = self.locate(worker)
        return range(self.bounds[stage], self.bounds[stage + 1])

    def list_moves(self, old: PipelinePlan) -> list[tuple[str, str, int]]:
        """List the source, target and layer of each transfer that replaces an earlier plan with this one.

        Args:
            old: The earlier plan.
        """
        return [
            (source, target, layer)
            for before, after in zip(old.pipelines, self.pipelines, strict=True)
            for target in after
            for layer in self.get_range(target)
            if layer not in old.get_range(target)
            for source in before
            if layer in old.get_range(source)
        ]


async def measure_links(node: Node, size: float, version: int) -> dict[str, tuple[float, float]]:
    """Measure the link from every other worker. All workers must call this with the same arguments.

    Each peer in turn sends two messages. The first opens the congestion window, and the second is timed.

    Args:
        node: The worker.
        size: Size of a message in bytes; at least 64 KiB are sent.
        version: Number that distinguishes this measurement from earlier ones.

    Returns:
        The one-way latency in seconds and the rate in bytes per second, by peer.
    """
    size, links = max(size, MIN_PROBE_BYTES), {}

    def answer(request: Message) -> None:
        for probe in (0, size, size):
            node.post_bytes(request.sender, "probe", probe, version=request.version, meta={"sent": node.now()})

    node.on_message("probe request", answer)
    for peer in [*node.workers[node.rank + 1 :], *node.workers[: node.rank]]:  # staggered to avoid contention
        node.post(peer, "probe request", version=version)
        sent = (await node.recv("probe", peer, version=version)).meta["sent"]
        latency = node.now() - sent
        await node.recv("probe", peer, version=version)
        start = node.now()
        await node.recv("probe", peer, version=version)
        links[peer] = latency, size / max(node.now() - start, 1e-9)
    return links


@dataclass(frozen=True)
class PipelinePlanner:
    """Choice of cuts and placement from measurements. Links are assumed not to share a bottleneck."""

    layers: Sequence[Layer]
    """Layers of the model."""
    micro_batches: int
    """Number of micro-batches per step."""
    micro_batch_size: float
    """Number of samples in a micro-batch."""
    times: Mapping[str, float]
    """Seconds per sample that each worker needs for the whole model."""
    links: Mapping[str, Mapping[str, Sequence[float]]]
    """Each worker's result of `measure_links`."""

    def estimate(self, plan: PipelinePlan) -> float:
        """Estimate the seconds per step: one micro-batch's round trip, the slowest part for the others, and all-reduce.

        Args:
            plan: Cuts and placement.
        """
        stages = [merge_layers(self.layers[start:stop]) for start, stop in pairwise(plan.bounds)]
        longest = all_reduce = 0.0
        for row in plan.pipelines:
            links = [self._get_link(*pair) for pair in pairwise(row)]
            parts = [self.times[worker] * stage.compute for worker, stage in zip(row, stages, strict=True)]
            for stage, (_, rate) in zip(stages, links, strict=False):
                parts.append((stage.activation_bytes + stage.gradient_bytes) / rate)
            busy = self.micro_batch_size * (sum(parts) + (self.micro_batches - 1) * max(parts))
            for group, size in find_tied_stages(self.layers, plan.bounds).items():
                busy += self._estimate_all_reduce([row[index] for index in group], size)
            longest = max(longest, busy + 2 * sum(latency for latency, _ in links))
        if len(plan.pipelines) > 1:
            for index, (start, stop) in enumerate(pairwise(plan.bounds)):
                replicas = [row[index] for row in plan.pipelines]
                if size := count_stage_bytes(self.layers, start, stop):
                    all_reduce = max(all_reduce, self._estimate_all_reduce(replicas, size))
        return longest + all_reduce

    def improve(self, plan: PipelinePlan) -> PipelinePlan:
        """Balance the cuts and reorder the workers. First stages stay in place, because they hold the data.

        Up to five other workers are placed by exhaustive search, and more by swapping pairs while that helps.

        Args:
            plan: Plan from which the search starts.

        Returns:
            The plan with the lowest estimate that was found.
        """
        while True:
            best = min([plan, *map(self._cut, _iter_placements(plan.pipelines))], key=self.estimate)
            if best is plan:
                return plan
            plan = best

    def _estimate_all_reduce(self, ring: Sequence[str], size: int) -> float:
        links = [self._get_link(*pair) for pair in pairwise([*ring, ring[0]])]
        slowest = max(latency + size / len(ring) / rate for latency, rate in links)
        return 2 * (len(ring) - 1) * slowest

    def _get_link(self, a: str, b: str) -> tuple[float, float]:
        """Return the mean latency and the lower rate of the two directions."""
        there, back = self.links[a][b], self.links[b][a]
        return (there[0] + back[0]) / 2, min(there[1], back[1])

    def _cut(self, pipelines: list[list[str]]) -> PipelinePlan:
        columns = list(zip(*pipelines, strict=True))
        times = [max(self.times[worker] for worker in column) for column in columns]
        rates = [min(self._get_link(*pair)[1] for pair in zip(a, b, strict=True)) for a, b in pairwise(columns)]
        return PipelinePlan(pipelines, balance_cuts(self.layers, times, rates))


def _iter_placements(pipelines: list[list[str]]) -> Iterator[list[list[str]]]:
    """Yield the given placement and its alternatives."""
    movable = [worker for row in pipelines for worker in row[1:]]
    if len(movable) <= MAX_EXHAUSTIVE:
        changes = [dict(zip(movable, order, strict=True)) for order in permutations(movable)]
    else:
        changes = [{}, *({a: b, b: a} for a, b in combinations(movable, 2))]
    for change in changes:
        yield [[change.get(worker, worker) for worker in row] for row in pipelines]
