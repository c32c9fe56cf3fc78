"""Delivery of the compute service's messages to the runs, including stopped runs whose models it still has to save."""

import logging
import time
from collections.abc import Sequence
from contextlib import suppress

from testbed.compute.service import ComputeService, ComputeServiceError
from testbed.engines.emulated.supervisor import SupervisedRun
from testbed.engines.scheduler import SAVE_TIMEOUT, wait_for_runs

INTERRUPT_DELAY = 5.0
"""Seconds for which a compute process may continue a stopped run's batch, before a signal interrupts it."""


class ServiceRouter:
    """Reader of the control sockets of a compute service."""

    def __init__(self, service: ComputeService) -> None:
        self._service = service
        self._handles: dict[str, SupervisedRun] = {}
        """Runs that are active or that the service has not released, by the name of their guest."""
        self._last_message = time.monotonic()
        self._interrupt_times: dict[str, float] = {}

    def add(self, handle: SupervisedRun) -> None:
        """Register a new run."""
        self._handles[handle.process.name] = handle

    def wait(self, running: Sequence[SupervisedRun]) -> Sequence[object]:
        """Wait for events, route the service's messages to their runs, and return the readable descriptors."""
        sockets = self._service.sockets
        readable = wait_for_runs(running, [sock.fileno() for sock in sockets])
        for message in (self._service.receive(sock) for sock in sockets if sock.fileno() in readable):
            self._last_message = time.monotonic()
            if "heartbeat" in message:
                for handle in running:
                    handle.receive_heartbeat(message["heartbeat"])
            elif receiver := self._handles.get(message.pop("guest", "")):
                receiver.inbox.append(message)
        self._poll_ended_runs()
        return readable

    def wait_for_models(self) -> None:
        """Wait until the models of stopped runs are saved, for as long as the service advances."""
        for handle in self._handles.values():
            if handle.is_saving:
                logging.getLogger(__name__).info("saving the latest evaluated model in %s", handle.run_dir.path)
        self._last_message = time.monotonic()
        with suppress(ComputeServiceError):
            while any(handle.is_saving for handle in self._handles.values()):
                if time.monotonic() - self._last_message > SAVE_TIMEOUT:
                    return
                self.wait([])

    def _poll_ended_runs(self) -> None:
        now = time.monotonic()
        for name, handle in list(self._handles.items()):
            if not handle.finished:
                continue
            handle.read_late_messages()
            if handle.is_released:
                del self._handles[name]
            elif now > self._interrupt_times.setdefault(name, now + INTERRUPT_DELAY):
                del self._interrupt_times[name]
                self._service.interrupt_stopped_runs()
