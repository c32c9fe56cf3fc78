"""A Dask scheduler and workers that only the holders of a temporary key can reach."""

import logging
import subprocess
import tempfile
import time
import warnings
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import dask.config
from distributed import Client, Scheduler, Security, SpecCluster, Worker

from testbed.errors import UserError

OPENSSL_TIMEOUT = 60.0
MAX_CLOCK_OFFSET = 300.0
"""Seconds by which a node's clock may lag. Slurm's own authentication tolerates no more."""
DASK_CONFIG = {
    # By default, each process wakes more than 100 times a second to monitor itself.
    "distributed.worker.profile.enabled": False,
    "distributed.admin.tick.interval": "500ms",
    "distributed.admin.system-monitor.interval": "5s",
    # The user's settings for other clusters must not end this one.
    "distributed.scheduler.idle-timeout": None,
    "distributed.worker.lifetime.duration": None,
}
_OPENSSL_CONFIG = "[req]\ndistinguished_name = name\nprompt = no\n[name]\nCN = wan-testbed\n"


@dataclass(frozen=True)
class TemporaryKey:
    """A private key and its self-signed certificate, in PEM format. Both ends of a connection must have them."""

    key: str = field(repr=False)
    certificate: str
    created_at: float
    """Unix time from which the certificate is valid."""

    @classmethod
    def create(cls) -> TemporaryKey:
        """Generate a key.

        Raises:
            UserError: If `openssl` is missing or fails.
        """
        command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes"]
        command += ["-days", "365", "-config", "config", "-keyout", "key", "-out", "certificate"]
        with tempfile.TemporaryDirectory() as directory:  # only its owner can enter it
            Path(directory, "config").write_text(_OPENSSL_CONFIG)
            try:
                subprocess.run(command, cwd=directory, check=True, capture_output=True, timeout=OPENSSL_TIMEOUT)
            except (OSError, subprocess.SubprocessError) as error:
                raise UserError(f"cannot create the workers' key ({error}); add a working openssl to PATH") from None
            return cls(Path(directory, "key").read_text(), Path(directory, "certificate").read_text(), time.time())

    def wait_until_valid(self) -> None:
        """Wait while this machine's clock is behind the certificate's start."""
        lag = self.created_at - time.time()
        if lag > 0:
            time.sleep(min(lag, MAX_CLOCK_OFFSET))

    @property
    def security(self) -> Security:
        """Dask's settings for TLS with mutual authentication."""
        settings = {"tls_ca_file": self.certificate}
        for role in ("client", "scheduler", "worker"):
            settings[f"tls_{role}_key"] = self.key
            settings[f"tls_{role}_cert"] = self.certificate
        return Security(require_encryption=True, tls_ciphers=None, **settings)


class _WithoutHttp:
    def start_http_server(self, *args: object, **kwargs: object) -> None:
        """Open no port. Even without a dashboard, Dask would serve its logs over HTTP without authentication."""


class PrivateScheduler(_WithoutHttp, Scheduler):
    """A scheduler with only its TLS port."""


class PrivateWorker(_WithoutHttp, Worker):
    """A worker with only its TLS port."""


@contextmanager
def open_private_scheduler(host: str, key: TemporaryKey) -> Iterator[Client]:
    """Run a scheduler on a free port of the address `host`, and yield its client. Closing it dismisses its workers."""
    options = {"host": host, "port": 0, "protocol": "tls", "security": key.security, "dashboard": False}
    scheduler = {"cls": PrivateScheduler, "options": options}
    with ExitStack() as stack:
        stack.enter_context(dask.config.set(DASK_CONFIG))
        with warnings.catch_warnings(action="ignore", category=RuntimeWarning):  # Dask expects a route to the internet
            cluster = SpecCluster(scheduler=scheduler, security=key.security, silence_logs=logging.CRITICAL)
        stack.enter_context(cluster)
        yield stack.enter_context(Client(cluster.scheduler_address, security=key.security, set_as_default=False))
