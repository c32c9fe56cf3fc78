"""A rank's view of a process group: where its peers are, and the order in which its operations run.

As in NCCL, the collectives of a group run one after another. Messages have a queue for each peer and direction.
"""

from __future__ import annotations

import importlib.util
import inspect
import os
import pickle
import resource
import socket
import threading
import weakref
from collections import Counter
from concurrent.futures import Future
from contextlib import suppress
from functools import cache, wraps
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import torch
import torch.distributed as dist
from testbed_compute.device import DIRECTORY, SETTINGS  # type: ignore[import-not-found]

from . import log, payloads
from .endpoint import Address, Endpoint, make_key
from .payloads import Payload, Routing
from .transport import Transport, Worker

if TYPE_CHECKING:
    from testbed.network.nccl import Plan, Planner

SHARED_DIR = Path(DIRECTORY, "collectives")
IGNORED_VARIABLES = {
    "NCCL_SOCKET_NTHREADS": "network.tcp.streams",
    "NCCL_NSOCKS_PERTHREAD": "network.tcp.streams",
    "NCCL_MIN_NCHANNELS": "NCCL_BUFFSIZE and network.tcp.streams",
    "NCCL_MAX_NCHANNELS": "NCCL_BUFFSIZE and network.tcp.streams",
}
"""Variables that would change NCCL's times on a WAN, and what to set instead."""


class _Member(NamedTuple):
    """What a rank announces when it joins a job. The first rank's settings apply to all."""

    address: Address
    buffer: int
    allows_tree: bool


class _Envelope(NamedTuple):
    """The notice of a message whose padding is on its way."""

    source: int
    tag: int
    number: int
    """Position among the messages from `source` to this rank."""
    payload: Payload


_members: list[_Member] = []
"""The ranks of the default process group."""
_generations: Counter[tuple[_Member, ...]] = Counter()
"""How often the same processes have formed a default group, since the names of groups then repeat."""
_communicators: weakref.WeakKeyDictionary[Any, Communicator] = weakref.WeakKeyDictionary()


@cache
def _load_model() -> Any:
    """Load the copy of `testbed.network.nccl`, since the program's Python may lack the testbed."""
    spec = importlib.util.spec_from_file_location("testbed_nccl", Path(DIRECTORY, "nccl.py"))
    assert spec is not None and spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


@cache
def _get_endpoint(pid: int) -> Endpoint:
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # an all-to-all opens every stream to every rank
    SHARED_DIR.mkdir(exist_ok=True)
    return Endpoint(str(SHARED_DIR), socket.gethostname())


class _Lane:
    """A queue of operations with connections of its own."""

    def __init__(self, transport: Transport) -> None:
        self.transport = transport
        self.worker = Worker()
        self.count = 0
        """Number of operations so far."""


class Communicator:
    """The queues of this rank within a process group. No method blocks."""

    def __init__(self, group: Any) -> None:
        self.ranks = dist.get_process_group_ranks(group)
        """Global rank of each member."""
        self._rank = group.rank()
        self._peers = [_members[rank].address for rank in self.ranks]
        self._name = make_key(self._peers, _generations[tuple(_members)], group.group_name).hex()
        self._timeout = group._get_backend(torch.device("cpu")).options._timeout.total_seconds()
        self._endpoint = _get_endpoint(os.getpid())
        self._lanes: dict[str, _Lane] = {}
        self._lock = threading.RLock()
        self._receipts: dict[tuple[int | None, int], tuple[Worker, Future[int]]] = {}
        """The latest unfinished receive for each source and tag."""
        self._idle: list[Worker] = []
        hosts = [peer.host for peer in self._peers]
        self.hosts = list(dict.fromkeys(hosts))
        """The hosts of the group, in the order of its ring."""
        self.planner: Planner = _load_model().Planner(
            hosts, self._rank, SETTINGS["streams"], _members[0].buffer, _members[0].allows_tree
        )

    def _get_lane(self, name: str) -> _Lane:
        with self._lock:
            if name not in self._lanes:
                settings = SETTINGS["streams"], SETTINGS["interconnect"], self._timeout
                self._lanes[name] = _Lane(Transport(self._endpoint, self._peers, f"{self._name}/{name}", *settings))
            return self._lanes[name]

    def start(self, plan: Plan, routing: Routing | None) -> Future[None]:
        """Start a collective. Without `routing`, it exchanges no values."""
        lane = self._get_lane("collectives")

        def run() -> None:
            lane.count += 1
            directory = SHARED_DIR / f"{self._name}.{lane.count}"
            if routing:
                payloads.publish(directory, self._rank, routing.inputs)
            lane.transport.run(plan)
            if routing:
                payloads.collect(directory, routing, len(self.ranks))

        return lane.worker.submit(run)

    def send(self, tensor: torch.Tensor, target: int, tag: int) -> Future[None]:
        """Start to send a message."""
        lane = self._get_lane(f"{self._rank}>{target}")
        with self._lock:
            lane.count += 1
            payload = payloads.pack(tensor, SHARED_DIR / f"{self._name}.{self._rank}.{target}.{lane.count}")
            with suppress(OSError):  # the transfer reports that the peer has exited
                self._endpoint.post(self._peers[target], (self._name, self._rank), payload.size)
                self._endpoint.post(self._peers[target], self._name, _Envelope(self._rank, tag, lane.count, payload))
            return lane.worker.submit(lane.transport.run, self.planner.plan_direct({target: payload.size}, {}))

    def receive(self, tensor: torch.Tensor, source: int | None, tag: int) -> Future[int]:
        """Start to receive a message from one rank or from any. The result is its sender."""

        def matches(envelope: _Envelope) -> bool:
            return envelope.tag == tag and source in (None, envelope.source)

        def run() -> int:
            peer = None if source is None else self._peers[source]
            envelope: _Envelope = self._endpoint.take(self._name, peer, self._timeout, matches)
            lane = self._get_lane(f"{envelope.source}>{self._rank}")
            lane.worker.submit(self._drain, lane, envelope).result()
            payloads.unpack(tensor, [envelope.payload])
            if isinstance(envelope.payload.data, Path):
                envelope.payload.data.unlink()
            return envelope.source

        def forget(future: Future[int]) -> None:
            with self._lock:
                if self._receipts[source, tag][1] is future:
                    self._idle.append(self._receipts.pop((source, tag))[0])

        with self._lock:  # a receive waits only for earlier ones with the same source and tag
            if (source, tag) in self._receipts:
                worker, _ = self._receipts[source, tag]
            else:
                worker = self._idle.pop() if self._idle else Worker()
            future = worker.submit(run)
            self._receipts[source, tag] = worker, future
            future.add_done_callback(forget)
        return future

    def _drain(self, lane: _Lane, envelope: _Envelope) -> None:
        """Receive the padding of a message, and of any with other tags that are ahead of it."""
        while lane.count < envelope.number:
            size = self._endpoint.take((self._name, envelope.source), None, self._timeout)
            lane.transport.run(self.planner.plan_direct({}, {envelope.source: size}))
            lane.count += 1


def get_communicator(group: Any) -> Communicator | None:
    """Return the communicator of a group, or None if a library has built the group itself, as torchft does."""
    if group not in _communicators:
        if not _members or group not in dist.distributed_c10d._world.pg_group_ranks:
            return None
        _communicators[group] = Communicator(group)
    return _communicators[group]


def _describe_self() -> _Member:
    default = _load_model().DEFAULT_BUFFER
    buffer = os.environ.get("NCCL_BUFFSIZE") or str(default)
    if not buffer.isdecimal() or int(buffer) < 1024:
        raise ValueError(f"NCCL_BUFFSIZE={buffer}: expected at least 1024 bytes, such as {default}")
    algorithms = os.environ.get("NCCL_ALGO", "").lower() or "tree"
    is_exclusion = "^" in algorithms
    return _Member(_get_endpoint(os.getpid()).address, int(buffer), ("tree" in algorithms) != is_exclusion)


def _warn_about_settings() -> None:
    for name, alternative in IGNORED_VARIABLES.items():
        if name in os.environ:
            _warn(f"timing-only runs ignore {name}", f"set {alternative} instead")
    if os.environ.get("NCCL_ALGO", "").lower() == "tree" and len({member.address.host for member in _members}) > 2:
        _warn("NCCL_ALGO=Tree is modelled only on two hosts, so a ring was timed", "remove the variable")
    ranks = max(Counter(member.address.host for member in _members).values())
    if SETTINGS.get("devices", ranks) != ranks:
        problem = f"compute.devices is {SETTINGS['devices']}, but the job used {ranks} per host"
        _warn(problem, "start one rank per device, as torchrun does, or change compute.devices")


def _warn(problem: str, action: str) -> None:
    log.write("setting", problem, action)


def install() -> None:
    """Make the ranks exchange their addresses when they create the default process group."""
    create = dist.distributed_c10d._new_process_group_helper

    @wraps(create)
    def create_and_join(*args: Any, **kwargs: Any) -> Any:
        call = inspect.signature(create).bind(*args, **kwargs).arguments
        if call["global_ranks_in_group"]:  # a subgroup
            return create(*args, **kwargs)
        _members.clear()
        if call["backend"] == "fake":
            return create(*args, **kwargs)
        keys = [f"testbed/member/{rank}" for rank in range(call["group_size"])]
        call["store"].set(keys[call["group_rank"]], pickle.dumps(_describe_self()))
        # Gloo connects all ranks, so each has by then replaced any address from before a restart.
        result = create(*args, **kwargs)
        with suppress(dist.DistNetworkError):  # the first rank has exited without any collective
            _members.extend(map(pickle.loads, call["store"].multi_get(keys)))
            _generations[tuple(_members)] += 1
            if call["group_rank"] == 0:
                _warn_about_settings()
        return result

    dist.distributed_c10d._new_process_group_helper = create_and_join
