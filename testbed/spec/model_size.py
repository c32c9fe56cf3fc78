"""Workloads that consist of a parameter count and a precision.

The algorithms run unchanged on a small stand-in task, with messages of the stated size. Nothing is evaluated.
"""

import math

BYTES_PER_VALUE = {"fp32": 4, "bf16": 2, "fp16": 2, "fp8": 1}
STAND_IN = {"data": "digits", "model": "mlp", "lr": 0.001}
"""The task that gives the algorithms vectors to send. No output names it."""
WIDTH_PER_LAYER = 128
"""Assumed ratio of a transformer's width to its depth, as in a model with 32 layers of width 4,096."""


def list_assumed_shapes(num_parameters: int) -> list[tuple[int, ...]]:
    """Return the tensor shapes of a transformer with this many parameters, for compression that depends on shapes."""
    # A layer of width d has 12 d^2 parameters.
    width = (num_parameters * WIDTH_PER_LAYER / 12) ** (1 / 3)
    width = 64 * math.ceil(width / 64)
    layer = [3 * width, width, 4 * width, 4 * width]
    rows_left, remainder = divmod(num_parameters, width)
    shapes: list[tuple[int, ...]] = []
    while rows_left:
        rows = min(layer[len(shapes) % len(layer)], rows_left)
        shapes.append((rows, width))
        rows_left -= rows
    if remainder:
        shapes.append((remainder,))
    return shapes


def format_parameters(count: int) -> str:
    """Format a parameter count as "124M" or "1.5B"."""
    if count >= 10**9:
        return f"{count / 1e9:.4g}B"
    return f"{count / 1e6:.4g}M"
