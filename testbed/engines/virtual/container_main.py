"""In a container of a guest, by the image's Python: load what workers need, and fork each into its own container."""

from __future__ import annotations

import json
import os
import platform
import resource
from functools import partial
from pathlib import Path

import numpy as np

from testbed.emulation.namespaces import forking_apart, join
from testbed.engines.emulated.context import run_context, warm_up
from testbed.engines.virtual.compute_backend import GuestComputing
from testbed.engines.virtual.init import RESULTS
from testbed.node.participant import Pipes, live


def main(path: str) -> None:
    """Start the workers of the order in a file, print their process ids and the versions that they use, and end."""
    order = json.loads(Path(path).read_text())
    context = run_context(order, RESULTS / "records", GuestComputing())
    warm_up(context.run)
    container = context.run.container
    memory = None if container is None else container.memory
    processes = {}
    for place in context.participants:
        if place.role == "worker":
            worker = order["workers"][place.name]
            numbers, *others = worker["namespaces"]
            with forking_apart(numbers):
                process = os.fork()
            if process == 0:
                for stream in (1, 2):  # whoever reads those of this process waits until all have closed them
                    os.dup2(order["console"], stream)
                live(context, place, Pipes(*worker["pipes"]), enter=partial(_enter, others, memory))
            processes[place.name] = process
    versions = {"python": platform.python_version(), "numpy": np.__version__}
    os.write(1, json.dumps([processes, versions]).encode())
    os._exit(0)  # the first process of the guest takes over the workers


def _enter(others: list[str], memory: int | None) -> None:
    for namespace in others:
        join(namespace)
    if memory is not None:
        resource.setrlimit(resource.RLIMIT_DATA, (memory, memory))
