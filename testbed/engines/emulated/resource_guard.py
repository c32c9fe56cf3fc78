"""Fail or mark a run that exhausts a shared resource, and record the counters in `fidelity.json`."""

import json
import math
import os
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

from testbed.engines.emulated.status import RunError
from testbed.engines.mininet.shared_resources import ResourceMonitor


@contextmanager
def guard_resources(net: Any, path: Path | None, *, in_guest: bool, keep_going: bool) -> Iterator[Callable[[], None]]:
    """Monitor shared resources while the body runs.

    Args:
        net: The emulated network.
        path: An existing `fidelity.json` to extend, even if the body fails; None to record nothing.
        in_guest: Whether the run has a dedicated kernel. Otherwise unrelated processes can raise the counters, so the
            run is only marked as degraded.
        keep_going: Mark a run in a guest as degraded instead of failing it.

    Yields:
        A function that takes a sample, to be called regularly.

    Raises:
        RunError: If a resource is exhausted in strict mode (a guest without `keep_going`) or during a failed run.
    """
    strict, failure = in_guest and not keep_going, None
    with closing(ResourceMonitor(net)) as monitor:

        def sample() -> None:
            monitor.sample()
            if strict and monitor.describe_exhaustion():
                raise RunError("stopped early")

        try:
            yield sample
        except Exception as error:  # exhaustion may be the cause, for example of a killed process
            failure = error
        monitor.sample(final=True)
    exhaustion = monitor.describe_exhaustion()
    if path is not None:
        fidelity = json.loads(path.read_text())
        fidelity["resources"] = monitor.to_dict()
        fidelity["degraded"] += [exhaustion] if exhaustion else []
        path.write_text(json.dumps(fidelity, indent=1) + "\n")
    if exhaustion and (strict or failure):
        hint = _suggest_memory() if in_guest else "use a smaller experiment, or --engine virtual"
        raise RunError(f"{exhaustion}; {hint}\n{failure or ''}".rstrip()) from failure
    if failure:
        raise failure


def _suggest_memory() -> str:
    size = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 1e9
    return f'the guest has {size:.1f} GB: increase it with "fidelity: {{memory: {math.ceil(2 * size)} GB}}"'
