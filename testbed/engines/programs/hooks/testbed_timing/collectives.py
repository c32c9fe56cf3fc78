"""PyTorch's collectives as plans for their traffic and, unless their tensors are large, routings for their values.

All ranks must agree on whether a collective is large, so that depends on its total size and its type.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any

import torch
import torch.distributed as dist
from torch import Tensor
from torch._C._distributed_c10d import _create_work_from_future

from . import communicator, log
from .communicator import Communicator, get_communicator
from .payloads import Routing, untimed
from .transport import FAILURES, raise_failure
from .values import LARGE, fill, is_inexact, is_placeholder, is_skipped, list_tensors, mark

if TYPE_CHECKING:
    from testbed.network.nccl import Plan, Planner

ALL_REDUCE = ("allreduce_", "allreduce_coalesced_")
ALL_GATHER = ("allgather_", "_allgather_base_", "allgather_coalesced_", "allgather_into_tensor_coalesced_")
REDUCE_SCATTER = ("reduce_scatter_", "_reduce_scatter_base_", "reduce_scatter_tensor_coalesced_")
ALL_TO_ALL = ("alltoall_", "alltoall_base_")
IN_PLACE = (*ALL_REDUCE, "broadcast_", "reduce_")
RECEIVE = ("recv_", "recv_any_source_")
MODELLED = (*IN_PLACE, *ALL_GATHER, *REDUCE_SCATTER, *ALL_TO_ALL, *RECEIVE, "send", "gather_", "scatter_", "barrier")
SOURCE = "_testbed_source"
"""Attribute of a tensor that was received from any source, with its sender."""

_callbacks = ThreadPoolExecutor(max_workers=1024)
"""Threads that complete futures. A callback may wait for another collective, as DDP's PowerSGD hook does."""


def _count_bytes(tensors: Sequence[Tensor]) -> int:
    return sum(tensor.nbytes for tensor in tensors)


def _split(tensors: Sequence[Tensor], parts: int, rows: Sequence[int] = ()) -> list[Tensor]:
    """Return views of each tensor's parts, which are equal unless `rows` gives their lengths."""
    views: list[Tensor] = []
    with untimed():
        for tensor in tensors:
            if not tensor.is_contiguous():
                raise ValueError("the tensors of this collective must be contiguous")
            if rows:
                views += tensor.data.split_with_sizes(rows)
            else:
                views += tensor.data.view(parts, tensor.numel() // parts).unbind()
    return views


class _Call:
    """The arguments of a collective on one rank."""

    def __init__(self, name: str, arguments: dict[str, Any]) -> None:
        first, second, *_ = arguments.values()
        self.name = name
        self.arguments = arguments
        self.group = dist.ProcessGroup.unbox(arguments["process_group"])
        self.outputs = [] if name in ("send", "barrier") else list_tensors(first)
        self.inputs = list_tensors(first if name in (*IN_PLACE, "send") else second)
        self._rank = self.group.rank()
        self._size = self.group.size()
        self._root = arguments.get("root_rank", 0)

    def is_large(self) -> bool:
        """Return whether every rank knows that no values are needed."""
        if self.name in ALL_TO_ALL:  # no rank knows the others' sizes
            return False
        tensors = self.inputs if self.name in (*REDUCE_SCATTER, "gather_", "send") else self.outputs
        return sum(tensor.numel() for tensor in tensors) >= LARGE and any(map(is_inexact, tensors))

    def validate(self) -> None:
        """Reject what the backend would."""
        if not 0 <= self._root < self._size:
            raise ValueError(f"invalid root rank {self._root} in a group of {self._size}")
        if self.name in (*ALL_GATHER, *REDUCE_SCATTER):
            part, whole = sorted(map(_count_bytes, (self.inputs, self.outputs)))
            if self.name.endswith("base_") and whole != part * self._size:
                raise ValueError(f"{self.name.strip('_')}: one tensor must be {self._size} times the size of the other")

    def plan(self, planner: Planner) -> Plan:
        """Return the traffic."""
        sent = _count_bytes(self.inputs)
        received = _count_bytes(self.outputs)
        if self.name in ALL_REDUCE:
            return planner.plan_all_reduce(sent)
        if self.name in (*ALL_GATHER, *REDUCE_SCATTER, "barrier"):
            return planner.plan_ring(max(sent, received))
        if self.name in ("broadcast_", "reduce_"):
            return planner.plan_chain(sent, self._root, ends_at_root=self.name == "reduce_")
        peers = range(self._size) if self._rank == self._root else ()
        if self.name == "gather_":
            return planner.plan_direct({self._root: sent}, dict.fromkeys(peers, sent))
        if self.name == "scatter_":
            return planner.plan_direct(dict.fromkeys(peers, received), {self._root: received})
        routing = self.route()
        sends = {peer: tensor.nbytes for peer, tensor in enumerate(routing.inputs)}
        return planner.plan_direct(sends, {peer: tensor.nbytes for tensor, (peer,), _ in routing.outputs})

    def route(self) -> Routing:
        """Return the inputs of which each output consists."""
        inputs = self.inputs
        outputs = self.outputs
        if self.name == "alltoall_base_":
            inputs = _split(inputs, self._size, self.arguments["input_split_sizes"])
            outputs = _split(outputs, self._size, self.arguments["output_split_sizes"])
        elif self.name in ("_allgather_base_", "allgather_into_tensor_coalesced_"):
            outputs = _split(outputs, self._size)
        elif self.name in ("_reduce_scatter_base_", "reduce_scatter_tensor_coalesced_"):
            inputs = _split(inputs, self._size)
        elif self.name == "broadcast_" and self._rank == self._root:
            outputs = []
        elif self.name == "broadcast_":
            inputs = []
        elif self.name == "reduce_" and self._rank != self._root:
            outputs = []
        sources = [(output, *self._find_source(index)) for index, output in enumerate(outputs)]
        if "reduce_op" not in self.arguments:
            return Routing(inputs, sources)
        return Routing(inputs, sources, dist.ReduceOp.RedOpType(self.arguments["reduce_op"].op()).name)

    def _find_source(self, index: int) -> tuple[Sequence[int], int]:
        """Return the ranks that contribute to an output, and the index of their input."""
        if self.name in (*ALL_REDUCE, "reduce_"):
            return range(self._size), index
        if self.name in REDUCE_SCATTER:
            return range(self._size), index * self._size + self._rank
        if self.name in ALL_TO_ALL:
            return [index], self._rank
        if self.name == "broadcast_":
            return [self._root], index
        if self.name == "scatter_":
            return [self._root], self._rank
        if self.name == "allgather_coalesced_":  # its outputs are ordered by rank first
            return [index // len(self.inputs)], index % len(self.inputs)
        return [index % self._size], index // self._size


def _prepare(call: _Call, peers: Communicator) -> Callable[[], Future[Any]]:
    """Log a call's traffic, mark the outputs that will have no values, and return a function that starts it."""
    is_large = call.is_large()
    has_no_result = is_large or any(map(is_skipped, call.inputs + call.outputs))
    for tensor in call.outputs:
        if has_no_result and call.name not in IN_PLACE:
            fill(tensor)
        elif has_no_result:
            mark(tensor)
    if call.name in RECEIVE:
        log.write("send", [])
        return partial(peers.receive, call.outputs[0], call.arguments.get("src"), call.arguments["tag"])
    if call.name == "send":
        log.write("send", [(peers.ranks[call.arguments["dst"]], _count_bytes(call.inputs))])
        return partial(peers.send, call.inputs[0], call.arguments["dst"], call.arguments["tag"])
    plan = call.plan(peers.planner)
    if call.name == "barrier":
        return partial(peers.start, plan, None)
    log.write("send", [(peers.ranks[peer], size) for peer, size in plan.sent])
    if plan.transfers and call.name in (*ALL_REDUCE, *ALL_GATHER, *REDUCE_SCATTER):
        log.write("ring", peers.hosts, plan.transfers[0])
    if is_large:
        return partial(peers.start, plan, None)
    routing = call.route()
    if has_no_result:  # the peers may still need this rank's inputs
        routing = routing._replace(outputs=())
    return partial(peers.start, plan, routing)


def _finish(call: _Call, future: Any, outcome: Future[Any]) -> None:
    """Complete the future of a call, given the outcome of its transfers."""
    error = outcome.exception()
    if isinstance(error, OSError):
        error = dist.DistNetworkError(f"{call.name.strip('_')} failed: {error}")
    if error:
        FAILURES.append(error)
    elif call.name == "recv_any_source_":
        setattr(call.outputs[0], SOURCE, outcome.result())
    elif call.name in ALL_REDUCE and sum(tensor.numel() for tensor in call.outputs) >= LARGE:
        log.write("reduced")
    try:
        _callbacks.submit(future.set_result, call.outputs)
    except RuntimeError:  # the interpreter is exiting
        future.set_result(call.outputs)


def run(op: Any, args: tuple[Any, ...], kwargs: dict[str, Any], defer: Callable[..., None] | None = None) -> Any:
    """Start a collective, and return what its operator returns.

    If `defer` is given, it receives a function that starts the collective, and the future of its result.

    Raises:
        NotImplementedError: If it is large and not modelled.
    """
    arguments = {argument.name: value for argument, value in zip(op._schema.arguments, args)} | kwargs  # noqa: B905
    if "process_group" not in arguments:
        return op(*args, **kwargs)
    call = _Call(op._opname, arguments)
    tensors = list_tensors(args)
    is_large = call.is_large() or any(map(is_skipped, tensors))
    is_sparse = any(tensor.layout != torch.strided for tensor in tensors)
    is_modelled = call.name in MODELLED and not is_sparse
    if is_large and (not is_modelled or call.name == "recv_any_source_"):
        raise NotImplementedError(
            f"timing-only runs do not model {call.name.strip('_')} of large {'sparse ' if is_sparse else ''}tensors; "
            "use dense tensors and name the peer, or run a smaller model for real"
        )
    peers = get_communicator(call.group)
    if is_large and peers is None:
        raise NotImplementedError("timing-only runs model only groups from init_process_group or new_group")
    if peers is None or not is_modelled or any(tensor.is_meta for tensor in tensors):
        if any(map(is_placeholder, tensors)):
            for tensor in call.outputs:
                mark(tensor)
        return op(*args, **kwargs)
    call.validate()
    log.write_once("rank", dist.get_rank())
    start = _prepare(call, peers)
    future: Any = torch.futures.Future()

    def launch() -> None:
        start().add_done_callback(partial(_finish, call, future))

    if defer:
        defer(launch, future)
    else:
        launch()
    work = _create_work_from_future(future).boxed()
    return (args[0], work) if len(op._schema.returns) > 1 else work


def _wait_for_future(work: Any, timeout: timedelta) -> bool:
    """Wait for the future of some work, and return whether it has one."""
    done = threading.Event()
    try:
        work.get_future().add_done_callback(lambda _: done.set())
    except RuntimeError:
        return False
    if not done.wait(timeout.total_seconds()):
        raise dist.DistBackendError(f"the operation timed out after {timeout.total_seconds():g} s")
    return True


def install() -> None:
    """Complete the work that PyTorch makes from a future: it reports neither its end, its error nor its sender."""
    work_type: Any = dist.Work
    is_completed = work_type.is_completed
    wait = work_type.wait
    source_rank = work_type._source_rank

    def poll(work: Any) -> bool:
        try:
            return bool(is_completed(work) or work.get_future().done())
        except RuntimeError:  # gloo's send and recv have no future
            return False

    def wait_and_check(work: Any, timeout: timedelta = timedelta(0)) -> Any:
        if timeout and _wait_for_future(work, timeout):
            result = wait(work)  # such work rejects a timeout
        else:
            result = wait(work, timeout)
        raise_failure()
        return result

    def get_source(work: Any) -> Any:
        try:
            return getattr(work.get_future().value()[0], SOURCE)
        except (RuntimeError, AttributeError):
            return source_rank(work)

    work_type.is_completed = poll
    work_type.wait = wait_and_check
    work_type._source_rank = get_source
    communicator.install()
