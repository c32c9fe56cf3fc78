"""The two sides of a synchronous round with all shared options: selection, aggregation, privacy and encryption."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Le

from testbed.api.aggregation import AggregationOptions
from testbed.api.client_updates import (
    SERVER_NOISE,
    AttackOptions,
    PrivacyOptions,
    UpdateTransform,
    WorkerMomentumOptions,
)
from testbed.api.datatypes import Message, Vector
from testbed.api.encryption import Cipher, EncryptionOptions
from testbed.api.errors import DeadlineExceededError, PeerLostError
from testbed.api.node import Node
from testbed.api.options import Requirement
from testbed.api.rounds import RoundOptions, Rounds, recv_latest
from testbed.api.selection import RECEIPT_TAG, SelectionOptions, SlowestFirst
from testbed.api.server_optimisers import ServerOptimiser
from testbed.api.start import INITIAL
from testbed.api.tensors import require_vector

_COMPUTE_TIME = "compute_time"
"""Metadata key of the seconds between a worker's receipt of the model and its reply."""
_NEUTRAL = "neutral"
"""Metadata key of an update that is not finite, which names the update that changes nothing: `model` or `zero`."""


@dataclass(frozen=True, kw_only=True)
class FederatedOptions(
    EncryptionOptions, PrivacyOptions, AttackOptions, WorkerMomentumOptions, AggregationOptions, SelectionOptions
):
    """All groups of hyperparameters that `FederatedServer` and `FederatedClient` implement."""

    dp_server_noise: Annotated[float, Ge(0), Le(1_000_000)] = 0.0
    """z: the server adds Gaussian noise with standard deviation z S / m to the unweighted mean of m clipped updates."""

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.dp_server_noise and (self.aggregator != "mean" or self.worker_momentum):
            other = "worker_momentum" if self.worker_momentum else "aggregator"
            raise ValueError(f"dp_server_noise needs a mean of clipped updates; remove {other}, or use dp_noise")

    def _iter_requirements(self) -> Iterator[Requirement]:
        yield from super()._iter_requirements()
        yield self.dp_clip, 'a threshold such as "dp_clip: 1"', ["dp_server_noise"]


class FederatedServer(Rounds):
    """`Rounds` with all shared options, such as over-selection and encryption. Workers must use `FederatedClient`.

    With over-selection, a round ends as soon as it has the updates that it needs. If the timeout passes first, or too
    few workers are alive, it ends with a quorum.

    Args:
        node: The server.
        hyper: Hyperparameters. The groups of `FederatedOptions` and `ServerOptimiserOptions` apply if it has them.
    """

    def __init__(self, node: Node, hyper: object) -> None:
        options = SelectionOptions.of(hyper)
        self._num_updates = options.count_updates(len(node.workers))
        self._goal = self._num_updates if options.over_selection > 1 else None
        if self._goal is None:
            super().__init__(node, hyper)
        else:
            super().__init__(node, RoundOptions(timeout=options.timeout, quorum=options.get_quorum(self._goal)))
        self._cipher, self._rule = Cipher(node, hyper), AggregationOptions.of(hyper)
        self._privacy = FederatedOptions.of(hyper)
        self._optimiser, self._diverged = ServerOptimiser(hyper), set[str]()
        self._scheduler = SlowestFirst(node, self._add_recipient) if options.send_order == "slowest_first" else None

    async def broadcast(
        self,
        workers: Sequence[str],
        tag: str,
        model: Vector | None,
        *,
        version: int,
        meta: dict[str, Any] | None = None,
    ) -> None:
        """Send a model as `Rounds.broadcast` does. With over-selection or a send order, this does not block."""
        if len(workers) >= self._num_updates:  # otherwise, the round's other workers may get models of their own
            self._node.start_round(workers)
        if model is not None:
            require_vector(model, "FederatedServer.broadcast")
            model = self._cipher.pad(model)
        if self._scheduler is None and self._goal is None:
            await super().broadcast(workers, tag, model, version=version, meta=meta)
            return
        self.offer((), tag, model, version=version, meta=meta)
        if self._scheduler is not None:
            self._scheduler.start(workers, version)
        else:
            for worker in workers:
                self._add_recipient(worker)

    async def gather(self, tag: str, workers: Sequence[str], *, version: int, record: bool = True) -> list[Message]:
        """Receive the updates of a round as `Rounds.gather` does, but no more than the round needs.

        With a robust `aggregator`, updates that are not finite are dropped. If none remains, the round changes nothing,
        unless every live worker has diverged.
        """
        if self._goal is None or self._goal >= len(workers):
            updates = await super().gather(tag, workers, version=version, record=record)
        else:
            updates = await self._gather_first(tag, workers, version, self._goal)
            for update in updates if record else ():
                self._node.log_accepted(update.sender, version)
        if self._scheduler is not None:
            self._scheduler.compute_times |= {update.sender: update.meta[_COMPUTE_TIME] for update in updates}
        updates = [replace(update, vector=self._cipher.unpad(update.vector)) for update in updates]
        return updates if self._rule.aggregator == "mean" else self._drop_non_finite(updates)

    def _drop_non_finite(self, updates: list[Message]) -> list[Message]:
        finite = [update for update in updates if _NEUTRAL not in update.meta]
        self._diverged -= {update.sender for update in finite}
        for sender in (update.sender for update in updates if _NEUTRAL in update.meta):
            self._diverged.add(sender)
            text = f"the aggregator ignored updates from {sender} that were not finite"
            self._node.warn(text, action="check the scale of that worker's data, or lower lr")
        if finite or self._diverged >= set(self._node.live_workers):
            return finite or updates
        model = self._latest[1] if self._latest and updates[0].meta[_NEUTRAL] == "model" else None
        return [replace(updates[0], vector=np.zeros_like(updates[0].vector) if model is None else model.copy())]

    async def _gather_first(self, tag: str, workers: Sequence[str], version: int, goal: int) -> list[Message]:
        node, timeout = self._node, self._options.timeout
        expiry = None if timeout is None else node.now() + timeout
        try:
            updates = await node.gather_some(tag, workers, quorum=goal, version=version, deadline=timeout)
        except PeerLostError, DeadlineExceededError:
            updates = await self._gather_quorum(tag, workers, version, expiry)
        node.discard(tag, node.workers, version)
        if len(updates) > goal:  # simultaneous arrivals; choosing by rank would bias the model
            updates = [updates[index] for index in sorted(node.rng.choice(len(updates), goal, replace=False))]
        return updates

    @staticmethod
    def uses_weights(options: object) -> bool:
        """Return whether `aggregate` weights the updates. The median, the trimmed mean and server noise do not.

        Args:
            options: Hyperparameters of the algorithm.
        """
        return AggregationOptions.of(options).is_weighted and not FederatedOptions.of(options).dp_server_noise

    def aggregate(self, updates: Sequence[Message], *, weight: str | None = None) -> Vector:
        """Return the mean of the updates, or the result of the `aggregator` that replaces it.

        `workload.weighting` overrides the weights. With `dp_server_noise`, the mean is unweighted, which bounds each
        worker's influence, and noise is added.

        Args:
            updates: Messages with gradients or models.
            weight: Metadata key of each update's weight. By default, the weights are equal.
        """
        if multiplier := self._privacy.dp_server_noise:
            for update in updates:
                self._node.log(SERVER_NOISE, multiplier, update.sender)
            mean = self._rule.aggregate([update.vector for update in updates])
            std = multiplier * (self._privacy.dp_clip or 0) / len(updates)
            return mean + np.float32(std) * self._node.rng.standard_normal(len(mean), np.float32)
        weights = [1.0 if weight is None else update.meta[weight] for update in updates]
        if self._rule.is_weighted:
            weights = [self._node.get_weight(item.sender, value) for item, value in zip(updates, weights, strict=True)]
        return self._rule.aggregate([update.vector for update in updates], weights)

    def average(self, model: Vector, updates: Sequence[Message], *, weight: str | None = None) -> Vector:
        """Return the next global model: the `aggregate` of the local models, after the step of a `server_optimiser`.

        Args:
            model: Global model at the start of the round; not modified.
            updates: Messages with the local models.
            weight: Metadata key of each update's weight. By default, the weights are equal.
        """
        return self._optimiser.step(model, self.aggregate(updates, weight=weight))


class FederatedClient:
    """A worker's side of the rounds of a `FederatedServer`.

    Args:
        node: The worker.
        hyper: Hyperparameters. The groups of `FederatedOptions` apply if it has them.
    """

    def __init__(self, node: Node, hyper: object) -> None:
        self._node, self._cipher, self._transform = node, Cipher(node, hyper), UpdateTransform(node, hyper)
        self._is_scheduled = SelectionOptions.of(hyper).send_order == "slowest_first"
        self._is_robust = AggregationOptions.of(hyper).aggregator != "mean"
        self._version, self._start = 0, 0.0

    async def recv(self, tag: str) -> Message:
        """Receive and decrypt the server's latest model, skipping those of rounds that have ended.

        Args:
            tag: Tag to match.

        Returns:
            The server's message.

        Raises:
            PeerLostError: If the server has failed.
        """
        node = self._node
        message = await recv_latest(node, tag, node.server)
        self._version = message.version
        self._start = node.now()
        if INITIAL in message.meta:  # there was no transfer to time, and there is nothing to decrypt
            return replace(message, vector=self._cipher.unpad(message.vector))
        if self._is_scheduled:
            node.post(node.server, RECEIPT_TAG, version=message.version)
        return replace(message, vector=await self._cipher.decrypt(message.vector))

    async def send(
        self, tag: str, vector: Vector, *, origin: Vector | None = None, meta: dict[str, Any] | None = None
    ) -> None:
        """Reply to the latest model with an update, after applying `UpdateTransform` and encryption.

        Args:
            tag: Message tag.
            vector: A gradient or, with `origin`, a locally trained model.
            origin: Model from which local training started.
            meta: JSON-serialisable metadata.

        Raises:
            PeerLostError: If the server has failed.
        """
        require_vector(vector, "FederatedClient.send")
        node, ciphertext = self._node, await self._cipher.encrypt(self._transform.apply(vector, origin))
        if self._is_scheduled:
            meta = {**(meta or {}), _COMPUTE_TIME: round(node.now() - self._start, 6)}
        if self._is_robust and not np.isfinite(ciphertext).all():
            meta = {**(meta or {}), _NEUTRAL: "zero" if origin is None else "model"}
        await node.send(node.server, tag, ciphertext, version=self._version, meta=meta)
