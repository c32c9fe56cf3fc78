"""The random generators that a model holds itself, or that its code can reach."""

import gc
import pickle
import random
from types import FunctionType, ModuleType
from typing import Any

import numpy as np
import torch

from testbed.usercode.search import is_library_path

MAX_OBJECTS = 200_000
"""Limit of the breadth-first search, since a global may hold a whole dataset."""
_TYPES = (torch.Generator, np.random.Generator, np.random.RandomState, random.Random)


class OwnRngs:
    """The saved states of a model's generators."""

    def __init__(self, net: torch.nn.Module) -> None:
        rngs = _find_rngs(net)
        self.is_complete = rngs is not None
        try:
            self._states = [(rng, _get_state(rng)) for rng in rngs or ()]
        except NotImplementedError:  # a subclass of `random.Random` need not expose its state
            self._states = []
            self.is_complete = False

    def save(self) -> None:
        """Save the current states instead."""
        self._states = [(rng, _get_state(rng)) for rng, _ in self._states]

    def restore(self) -> bool:
        """Restore the states, and return whether any had changed."""
        changed = [(rng, state) for rng, state in self._states if _get_state(rng) != state]
        for rng, state in changed:
            _set_state(rng, pickle.loads(state))
        return bool(changed)


def _find_rngs(root: object) -> list[Any] | None:
    """Return the generators that an object can reach, or None if there are too many objects to search."""
    rngs = []
    queue: list[Any] = [root]
    seen = {id(root)}
    for value in queue:
        if issubclass(type(value), _TYPES) and not isinstance(value, random.SystemRandom):
            rngs.append(value)
        elif len(queue) > MAX_OBJECTS or (type(value) in (list, tuple, set, dict) and len(value) > MAX_OBJECTS):
            return None
        elif not _is_library_code(value):
            unseen = {id(item): item for item in gc.get_referents(value) if id(item) not in seen}
            seen.update(unseen)
            queue.extend(unseen.values())
    return rngs


def _is_library_code(value: Any) -> bool:
    if type(value) is FunctionType:
        file = value.__globals__.get("__file__")
        return bool(file and is_library_path(file))
    if issubclass(type(value), ModuleType):
        file = vars(value).get("__file__")
        return not file or is_library_path(file)
    return False


def _get_state(rng: Any) -> bytes:
    if isinstance(rng, torch.Generator):
        return pickle.dumps(rng.get_state().numpy())
    if isinstance(rng, np.random.Generator):
        return pickle.dumps(rng.bit_generator.state)
    return pickle.dumps(rng.__getstate__())


def _set_state(rng: Any, state: Any) -> None:
    if isinstance(rng, torch.Generator):
        rng.set_state(torch.from_numpy(state))
    elif isinstance(rng, np.random.Generator):
        rng.bit_generator.state = state
    else:
        rng.__setstate__(state)
