"""A compute service that outlives its engine, because starting it costs a quarter of a short emulated run."""

import os
import socket
from collections.abc import Sequence
from typing import Any

from testbed.compute.service import ComputeService, ServiceHandles


class _ReusableService(ComputeService):
    """A service that stays open if it has no message left to send about any guest."""

    is_open = True
    _num_unfinished = 0

    def add_guest(self, *args: Any, **options: Any) -> ServiceHandles:
        self._num_unfinished += len(self.sockets)
        return super().add_guest(*args, **options)

    def receive(self, sock: socket.socket) -> dict[str, Any]:
        message = super().receive(sock)
        if "finished" in message:
            self._num_unfinished -= 1
        return message

    def __exit__(self, *_: object) -> None:
        if self._num_unfinished:
            self.close()

    def close(self) -> None:
        self.is_open = False
        super().__exit__()


class ServiceCache:
    """Factory for compute services that reuses the last one while its settings and environment are unchanged."""

    def __init__(self) -> None:
        self._service: _ReusableService | None = None
        self._key: object = None

    def start(self, num_processes: int, preload: Sequence[str], **options: Any) -> ComputeService:
        if options["record_opens"]:  # it will load a test's own code
            return ComputeService(num_processes, preload, **options)
        environment = {name: value for name, value in os.environ.items() if name != "PYTEST_CURRENT_TEST"}
        key = (num_processes, preload, options, environment)
        if self._service is None or not self._service.is_open or key != self._key:
            self.close()
            self._service = _ReusableService(num_processes, preload, **options)
            self._key = key
        return self._service

    def close(self) -> None:
        if self._service is not None:
            self._service.close()
