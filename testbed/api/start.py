"""The start of training without a download, as every node builds the initial model from the seed."""

from collections.abc import Coroutine, Sequence
from typing import Any

import numpy as np

from testbed.api.datatypes import Content
from testbed.api.node import Node
from testbed.api.tensors import is_vector

INITIAL = "\0i"
"""Metadata key of a message that stands for the initial model. Its value is the length, to which zeros extend it.

For tensors, the node replaces the value with their description, or removes the key if they are not the initial ones.
"""


def send_model(
    node: Node,
    workers: Sequence[str],
    tag: str,
    model: Content,
    *,
    version: int = 0,
    meta: dict[str, Any] | None = None,
) -> Coroutine[Any, Any, None]:
    """Send a model like `Node.broadcast`, but only a header if version 0 is the initial model that the workers have.

    The workers receive the whole model either way.

    Args:
        node: The server.
        workers: Destination workers.
        tag: Message tag.
        model: Model to send, as a vector or as tensors.
        version: Version of the model.
        meta: JSON-serialisable metadata.
    """
    if version == 0:
        model, meta = omit_initial_model(node, workers, model, meta)
    return node.broadcast(workers, tag, model, version=version, meta=meta)


def omit_initial_model(
    node: Node, workers: Sequence[str], model: Content, meta: dict[str, Any] | None
) -> tuple[Content, dict[str, Any] | None]:
    """Return the vector and the metadata that give workers their first model. Zeros may follow it, such as momentum."""
    if not all(map(node.has_initial_model, workers)):
        return model, meta
    if not is_vector(model):
        return model, {**(meta or {}), INITIAL: None}
    initial = node.initial_model()
    if not np.array_equal(model[: len(initial)], initial) or model[len(initial) :].any():
        return model, meta
    return model[:0], {**(meta or {}), INITIAL: len(model)}
