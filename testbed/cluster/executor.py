"""Carries out runs on a Dask cluster instead of this machine."""

from __future__ import annotations

import logging
import socket
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from distributed import Client
from distributed.comm.addressing import get_address_host_port

from testbed.cluster.code_bundle import pack
from testbed.cluster.dispatcher import ClusterEngine
from testbed.cluster.fingerprint import Scope, traits
from testbed.cluster.validation import option_name
from testbed.cluster.worker_pool import ANSWER_TIMEOUT, Roster
from testbed.errors import Unfinished, UserError
from testbed.record.progress import Progress
from testbed.record.run_dir import RunFolder
from testbed.spec.run import RunSpec
from testbed.spec.serialisation import to_plain
from testbed.workload.datasets.registry import content

CONNECT = 10.0
"""seconds for the scheduler to answer."""

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class DaskWorkers:
    """Carries out runs on Dask workers that produce the same results as this machine would."""

    address: str
    client: Client
    roster: Roster
    at_once: int | None
    limit: float
    """wall-clock seconds that one run may take."""
    longest_first = True

    def side_by_side(self, engine: str) -> int:
        slots = sum(self.roster.slots.values())
        return min(self.at_once or slots, slots)

    def run(self, work: Sequence[tuple[RunSpec, RunFolder]], show: Callable[[Progress], None], keep_going: bool) -> int:
        """Carry out all runs and return how many failed. Unfinished if the cluster is lost."""
        engine = ClusterEngine(
            self.client, self.roster, show, log.warning, at_once=self.at_once, limit=self.limit,
            keep_going=keep_going,
        )  # fmt: skip
        try:
            return engine.run(work)
        except (OSError, TimeoutError) as error:
            remedy = "finished runs are kept; run the same command again to continue"
            raise Unfinished(f"lost the cluster at {self.address}: {error}; {remedy}") from None


@contextmanager
def connected(
    address: str, runs: Sequence[RunSpec], kernel: Path | None, at_once: int | None, limit: float
) -> Iterator[DaskWorkers]:
    """Connect to the Dask workers of the scheduler at `address`. `kernel` is this machine's, for runs with guests.

    UserError if none of them can carry out the runs, or if one would produce other results than this machine.
    """
    with _client(address) as client:
        scope = Scope.of(runs)
        roster = Roster(client, _question(runs, scope), traits(scope, kernel))
        if not client.nthreads():
            log.info("waiting for Dask workers at %s; start one: dask worker %s", address, address)
        try:
            faults = roster.gather()
        except TimeoutError:
            if client.nthreads():
                cause = f"no Dask worker of {address} answered within {ANSWER_TIMEOUT:g} s"
                raise UserError(f"{cause}; wait until one is idle, or start another: dask worker {address}") from None
            raise UserError(f"no Dask worker joined {address}; start one: dask worker {address}") from None
        if faults:
            raise UserError("\n".join(faults))
        yield DaskWorkers(address, client, roster, at_once, limit)


@contextmanager
def _client(address: str) -> Iterator[Client]:
    try:
        place = get_address_host_port(address)
    except ValueError as error:
        raise UserError(f"{option_name(address)} {address}: {error}; write it like tcp://scheduler:8786") from None
    try:
        _wait_for_scheduler(place, plain=address.startswith("tcp:"))
        client = Client(address, timeout=CONNECT, set_as_default=False)
    except (OSError, UnicodeError, OverflowError) as error:  # the last two for impossible names and ports
        raise UserError(f"no Dask scheduler answers at {address} ({error}); start one: dask scheduler") from None
    except Exception as error:  # each kind of address has its own errors, such as tls without certificates
        raise UserError(f"{option_name(address)} {address} cannot be used: {error}") from None
    with client:
        yield client


def _wait_for_scheduler(place: tuple[str, int], plain: bool) -> None:
    """Wait until a scheduler answers; OSError if none does in time. Dask's own wait could not be interrupted."""
    until = time.monotonic() + CONNECT
    while True:
        try:
            with socket.create_connection(place, timeout=CONNECT) as connection:
                if plain and not connection.recv(1):  # a scheduler sends first; a server that waits is something else
                    raise ConnectionError("it closes the connection")
            return
        except OSError:
            if time.monotonic() > until:
                raise
            time.sleep(0.2)


def _question(runs: Sequence[RunSpec], scope: Scope) -> dict[str, Any]:
    """Return the order that checks a Dask worker: one run of every kind, with its code and its data's digest."""
    kinds = {
        (run.engine, run.workload.data, run.workload.model, run.torch.device, run.algorithm.file): run for run in runs
    }
    examples = [
        (to_plain(run), [asdict(lot) for lot in pack(run)], content(run.workload.data)) for run in kinds.values()
    ]
    return {"what": "look", "topic": "", "matters": to_plain(scope), "runs": examples}
