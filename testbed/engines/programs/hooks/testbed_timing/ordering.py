"""The order of collectives and streams, as in PyTorch's NCCL backend.

A collective starts after the earlier work of the current stream and the earlier collectives of its group. Waiting for
it blocks the current stream instead of the thread, unless it carries real values, which the program may read at once.
"""

from __future__ import annotations

import threading
import time
import weakref
from collections.abc import Callable
from typing import Any

import torch
import torch.distributed as dist
from testbed_compute.device import get_device  # type: ignore[import-not-found]
from torch import Tensor
from torch._C._distributed_c10d import _create_work_from_future

from . import collectives, log, streams
from .streams import Marker
from .transport import raise_failure
from .values import is_inexact, is_skipped, list_tensors, make_result

MIN_TRACKED = 1024
"""Bytes from which a collective may carry a model rather than a metric."""
PENDING = "_testbed_collective"
"""Attribute of a storage with the end of the functional collective that writes it."""
_last_launches: weakref.WeakKeyDictionary[Any, Marker] = weakref.WeakKeyDictionary()
_works: dict[int, tuple[Any, Marker]] = {}
"""Each unfinished work of a large collective, and its end, by the work's ID."""
_functional = threading.local()


def _launch_in_order(group: Any, launch: Callable[[], None]) -> None:
    previous = _last_launches.get(group)
    launched = Marker()
    _last_launches[group] = launched
    if previous is not None and not previous.is_reached:  # it is still queued on another stream
        streams.get_default_stream().run_ahead()

    def launch_and_mark() -> None:
        try:
            launch()
        finally:
            launched.reach()

    stream = streams.get_current_stream()
    stream.wait_for(previous)
    stream.submit(launch_and_mark)


def _track(future: Any, name: str, group: Any, size: int, issued: float) -> Marker:
    """Return a marker for the end of a collective, which is also logged."""
    group_name = group.group_name
    end = Marker()
    streams.in_flight.add(end)

    def finish(_: Any) -> None:
        log.write("transfer", issued, name, group_name, size)
        streams.in_flight.discard(end)
        end.reach()

    future.add_done_callback(finish)
    return end


def _make_finished_work(outputs: list[Tensor]) -> Any:
    future: Any = torch.futures.Future()
    future.set_result(outputs)
    return _create_work_from_future(future).boxed()


def _detach_memory(value: Any) -> Any:
    """Replace large tensors by placeholders, so that a queued collective does not keep their device memory in use."""
    if isinstance(value, (list, tuple)):
        return type(value)(map(_detach_memory, value))
    if isinstance(value, Tensor) and is_skipped(value) and is_inexact(value) and not value.is_meta:
        return make_result(torch.empty_strided(value.shape, value.stride(), dtype=value.dtype, device="meta"))
    return value


def run_collective(op: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Issue a collective to the current stream, and return what its operator returns."""
    ends: list[Marker] = []
    issued = time.monotonic()

    def defer(launch: Callable[[], None], future: Any) -> None:
        names = [argument.name for argument in op._schema.arguments]
        group = dist.ProcessGroup.unbox(args[names.index("process_group")])
        tensors = list_tensors(args)
        size = sum(tensor.nbytes for tensor in tensors)
        if size >= MIN_TRACKED:
            end = _track(future, op._opname, group, size, issued)
            if any(map(is_skipped, tensors)):
                ends.append(end)
        _launch_in_order(group, launch)

    is_ahead = get_device().queue is not None
    result = collectives.run(op, _detach_memory(args) if is_ahead else args, kwargs, defer)
    if is_ahead and isinstance(result, tuple):
        result = (args[0], result[1])
    if not ends:
        return result
    if get_device().step_time and "allgather" in op._opname and is_ahead:
        log.write_once("prefetch")
    if getattr(_functional, "is_active", False):  # `wait_tensor` would block in C++
        outputs = list_tensors(args[0])
        for tensor in outputs:
            setattr(tensor.untyped_storage(), PENDING, ends[0])
        work = _make_finished_work(outputs)
        return (result[0], work) if isinstance(result, tuple) else work
    for key, (_, end) in list(_works.items()):
        if end.is_reached:
            _works.pop(key, None)
    work = dist.Work.unbox(result[-1] if isinstance(result, tuple) else result)
    _works[id(work)] = (work, ends[0])  # while this wrapper lives, the program gets the same one
    return result


def run_functional(name: str, inputs: list[Tensor], run: Callable[[], Any]) -> Any:
    """Run a functional collective, such as those of tensor parallelism, or the operator that waits for one."""
    if name == "wait_tensor":
        streams.get_current_stream().wait_for(getattr(inputs[0].untyped_storage(), PENDING, None))
        return run()
    was_active = getattr(_functional, "is_active", False)
    _functional.is_active = get_device().queue is not None
    try:
        return run()
    finally:
        _functional.is_active = was_active


def install() -> None:
    """Make `Work.wait` block only the current stream."""
    wait = dist.Work.wait

    def wait_in_stream(work: Any, *args: Any, **kwargs: Any) -> bool:
        entry = _works.get(id(work))
        if entry is None or args or kwargs:  # with a timeout, NCCL also blocks the thread
            return wait(work, *args, **kwargs)
        streams.get_current_stream().wait_for(entry[1])
        raise_failure()
        return True

    dist.Work.wait = wait_in_stream  # type: ignore[method-assign, assignment]
