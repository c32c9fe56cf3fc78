"""The start of training without a download, as every node builds the initial model from the seed."""

from collections.abc import Coroutine, Sequence
from typing import Any

import numpy as np

from testbed.api.datatypes import Vector
from testbed.api.node import Node

INITIAL = "\0i"
"""Metadata key of a message that stands for the initial model. Its value is the length, to which zeros extend it."""


def send_model(
    node: Node, workers: Sequence[str], tag: str, model: Vector, *, version: int = 0, meta: dict[str, Any] | None = None
) -> Coroutine[Any, Any, None]:
    """Send a model like `Node.broadcast`, but only a header if version 0 is the initial model that the workers have.

    The workers receive the whole model either way.

    Args:
        node: The server.
        workers: Destination workers.
        tag: Message tag.
        model: Model to send.
        version: Version of the model.
        meta: JSON-serialisable metadata.
    """
    if version == 0:
        model, meta = omit_initial_model(node, workers, model, meta)
    return node.broadcast(workers, tag, model, version=version, meta=meta)


def omit_initial_model(
    node: Node, workers: Sequence[str], model: Vector, meta: dict[str, Any] | None
) -> tuple[Vector, dict[str, Any] | None]:
    """Return the vector and the metadata that give workers their first model. Zeros may follow it, such as momentum."""
    if not all(map(node.has_initial_model, workers)):
        return model, meta
    initial = node.initial_model()
    if not np.array_equal(model[: len(initial)], initial) or model[len(initial) :].any():
        return model, meta
    return model[:0], {**(meta or {}), INITIAL: len(model)}
