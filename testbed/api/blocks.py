"""Elementwise arithmetic on large vectors, in blocks that fit in the CPU's cache.

Each NumPy operator makes a pass over main memory, and most allocate their result. In blocks, a chain of operators makes
one pass and needs no large temporary. The results are the same in every bit.
"""

from collections.abc import Callable
from typing import Any

import numpy as np

BLOCK_SIZE = 2**15
"""Number of values for which a few vectors and their temporaries stay in the level 2 cache."""
MIN_SIZE = 2**18
"""Number of values below which a vector is not split, as the additional calls would cost more than they save."""


def apply_in_blocks(function: Callable[..., object], target: Any, *operands: Any) -> None:
    """Call `function(target, *operands)`, which works in place and elementwise, on each block of the vectors.

    Scalars are passed to every call. If the other shapes differ, there is one call, in which NumPy's rules apply.
    """
    if not is_large(target) or any(np.shape(operand) not in ((), target.shape) for operand in operands):
        function(target, *operands)
        return
    arguments = [target, *operands]
    vectors = {index: argument for index, argument in enumerate(arguments) if np.ndim(argument)}
    for start in range(0, len(target), BLOCK_SIZE):
        for index, vector in vectors.items():
            arguments[index] = vector[start : start + BLOCK_SIZE]
        function(*arguments)


def is_large(vector: Any) -> bool:
    """Return whether a value is a plain array that is worth splitting into blocks."""
    return type(vector) is np.ndarray and vector.size >= MIN_SIZE
