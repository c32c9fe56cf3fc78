"""Compute charging for external programs, which can import this package on any emulated host.

PyTorch programs are charged automatically. Other programs call `charge`, or run the `testbed-charge` command. The
package runs in the user's interpreter, so it depends only on the standard library and, for the hooks, on PyTorch.
"""

from __future__ import annotations

from .device import get_device


def charge(*, seconds: float | None = None, flops: float | None = None, steps: int = 1) -> None:
    """Block for the time that this host takes for a computation, including its slowdown and jitter.

    Args:
        seconds: Duration of each step at slowdown 1. The default is `compute.step`.
        flops: Floating-point operations in each step, which are executed at the rate `compute.flops`.
        steps: Number of steps. With 0, the computation is charged once but is not counted as a training step.

    Raises:
        ValueError: If an argument is invalid, or does not fit the `compute` section.
    """
    device = get_device()
    if seconds is not None and flops is not None:
        raise ValueError("seconds and flops are mutually exclusive")
    for name, value in (("seconds", seconds), ("flops", flops), ("steps", steps)):
        if value is not None and not 0 <= value < float("inf"):
            raise ValueError(f"{name} must be finite and non-negative, got {value}")
    if flops is not None:
        if device.step_time:
            raise ValueError("flops requires a device throughput; replace compute.step with e.g. flops: 10 TFLOP/s")
        seconds = flops / device.flops if device.flops else 0.0
    elif seconds is None:
        if device.flops:
            raise ValueError("compute.flops is set, so a step has no fixed duration; give its flops or seconds")
        seconds = device.step_time
    for _ in range(steps or 1):
        device.compute(seconds * device.get_slowdown())
        device.flush(steps=1 if steps else 0)
