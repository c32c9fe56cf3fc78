"""The part that `testbed run` plays on one host.

Every host reads and checks its own copy of the experiment, and starts an agent. Rank 0 then calls the roll and runs the
experiment as usual, with the agents as its engine. The other hosts wait until it dismisses their agents.
"""

import json
import logging
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from testbed.compute.determinism import NATIVE, get_deterministic_env
from testbed.engines.hosts.agent import EXIT_LEFT, AgentConfig
from testbed.engines.hosts.coordinator import ACTIVE_COORDINATOR, Coordinator
from testbed.engines.hosts.launch import Launch, list_hosts
from testbed.engines.hosts.network_match import describe_machines, find_contradictions
from testbed.engines.hosts.profile import Profile, describe_host
from testbed.engines.hosts.refusals import require_supported, require_world_size
from testbed.engines.hosts.roll_call import call_roll, gather_members, warn_about_tcp_settings
from testbed.engines.hosts.upload_plan import announce_uploads, list_default_grids, plan_uploads
from testbed.engines.preflight import require_algorithms, require_workload
from testbed.errors import UserError
from testbed.spec.serialisation import serialise
from testbed.usercode.hidden_globals import mask_environment
from testbed.usercode.search import build_child_env

if TYPE_CHECKING:
    from testbed.spec.loader.sweep import Sweep

log = logging.getLogger(__name__)

JOIN_TIMEOUT = 300.0
"""Seconds for which the hosts wait for each other, unless `--timeout` is shorter."""
ERROR_TIMEOUT = 15.0
"""Seconds for which a host that cannot run the experiment tries to tell the others."""
MIN_SILENCE = 20.0
"""Seconds without a message after which an agent or rank 0 is lost, unless three `failure_timeout`s are longer."""
EXIT_TIMEOUT = 10.0
EXIT_DELAY = 3.0
"""Seconds for which a rank that fails lets the first rank of its machine exit before it."""


@dataclass
class Session:
    """A host's part in an experiment."""

    launch: Launch
    profile: Profile
    sweep: Sweep
    join_timeout: float
    num_failed: int = 0
    """Number of failed runs, which rank 0 sets so that every host exits with the same code."""

    @classmethod
    def prepare(cls, sweep: Sweep, timeout: float) -> Session:
        """Check that this host can take part.

        Raises:
            UserError: If it cannot.
        """
        require_supported(sweep)
        launch = Launch.from_environment()
        require_world_size(sweep.runs[0], launch.world_size)
        require_algorithms(sweep.runs)
        require_workload(sweep.runs)
        return cls(launch, describe_host(sweep, launch), sweep, min(timeout, JOIN_TIMEOUT))

    def follow(self) -> int:
        """Serve rank 0 until it dismisses this host, and return the exit code."""
        with self._start_agent() as agent:
            code = agent.wait()  # it exits by itself if rank 0 is lost
        if code < 0:
            print(f"this host's agent was killed by signal {-code}; start all hosts again", file=sys.stderr)
        # A launcher stops the other ranks when one fails, and these may include rank 0.
        if code < 0 or code == EXIT_LEFT:
            with suppress(OSError), start_agent(Profile(""), 0.0, self._max_silence, has_left=True) as agent:
                agent.wait()
            code = 1
        if code and self.launch.local_rank:
            time.sleep(EXIT_DELAY)
        return code

    @contextmanager
    def lead(self) -> Iterator[None]:
        """Make the hosts available to the hosts engine, and dismiss them afterwards.

        Raises:
            UserError: If a host is not ready.
        """
        coordinator = Coordinator(self.launch, self._max_silence)
        token = ACTIVE_COORDINATOR.set(coordinator)
        with self._start_agent():
            try:
                self._check_hosts(coordinator)
                yield
            except UserError as error:
                coordinator.dismiss(2, f"rank 0: {mask_environment(str(error))}")
                raise
            except BaseException:
                coordinator.dismiss(1, "rank 0 has stopped; its finished runs are kept, so start all hosts to resume")
                raise
            finally:
                ACTIVE_COORDINATOR.reset(token)
            if self.num_failed:
                coordinator.dismiss(1, "not all runs have finished; see the output of rank 0")
            else:
                coordinator.dismiss(0, "all runs have finished; the results are on rank 0")

    def _check_hosts(self, coordinator: Coordinator) -> None:
        """Call the roll, and say what the user should know before training."""
        first = self.sweep.runs[0]
        coordinator.default_grids = list_default_grids(self.sweep)
        plans = plan_uploads(self.sweep.runs, coordinator.default_grids)
        call_roll(coordinator, dict(enumerate(list_hosts(first.network))), self.profile, self.join_timeout, plans)
        for line in describe_machines(first.network, coordinator.members):
            log.info("%s", line)
        if coordinator.credentials is not None:
            log.info("the hosts' connections use TLS 1.3")
        for text in find_contradictions(first.network, coordinator.members):
            log.warning("%s", text)
        warn_about_tcp_settings(coordinator.members, first.tcp)
        announce_uploads(plans)

    @property
    def _max_silence(self) -> float:
        return max(MIN_SILENCE, *(3 * run.failure_timeout for run in self.sweep.runs))

    @contextmanager
    def _start_agent(self) -> Iterator[subprocess.Popen[bytes]]:
        arithmetic = self.sweep.runs[0].torch.arithmetic
        with start_agent(self.profile, self.join_timeout, self._max_silence, arithmetic) as agent:
            yield agent


@contextmanager
def start_agent(
    profile: Profile, join_timeout: float, max_silence: float, arithmetic: str = NATIVE, has_left: bool = False
) -> Iterator[subprocess.Popen[bytes]]:
    """Start this host's agent, and make sure that it has exited afterwards."""
    env = {**build_child_env(), **get_deterministic_env(arithmetic)}
    env["PYTORCH_NVML_BASED_CUDA_CHECK"] = "1"  # otherwise, a query of the GPUs prevents their use after a fork
    with tempfile.TemporaryDirectory(prefix="wan-testbed-host-", ignore_cleanup_errors=True) as workdir:
        config = AgentConfig(profile, workdir, os.getpid(), join_timeout, max_silence, has_left)
        command = [sys.executable, "-m", "testbed.engines.hosts.agent"]
        # In a process group of its own, it does not receive Ctrl-C before the command has handled it.
        agent = subprocess.Popen(command, stdin=subprocess.PIPE, env=env, process_group=0)
        try:
            assert agent.stdin is not None
            with agent.stdin:
                agent.stdin.write(json.dumps(serialise(config)).encode())
            yield agent
        finally:
            agent.terminate()
            with suppress(subprocess.TimeoutExpired):
                agent.wait(EXIT_TIMEOUT)
            agent.kill()
            agent.wait()


def announce_error(error: UserError) -> None:
    """Tell the other hosts why this one cannot run the experiment, so that they do not wait for it."""
    text = mask_environment(str(error))
    with suppress(UserError):  # without a launcher, there are no other hosts
        launch = Launch.from_environment()
        if launch.rank == 0:
            coordinator = Coordinator(launch, MIN_SILENCE)
            gather_members(coordinator, dict.fromkeys(range(1, launch.world_size), "a host"), ERROR_TIMEOUT)
            coordinator.dismiss(2, f"rank 0: {text}")
            return
        with start_agent(Profile(socket.gethostname(), text), ERROR_TIMEOUT, MIN_SILENCE) as agent:
            agent.wait()
