"""Workers in Docker containers: one each, started without a network and then joined to the experiment's.

A container sees only those files of the machine that a worker reads and writes: the project, the session's folder, the
records. It ends when the session does, because the pipe to it closes then, and the daemon removes it.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import docker

from testbed.compute.determinism import SETTINGS
from testbed.engines.emulated.participants import Child, Participants, RunFailed
from testbed.engines.emulated.status import say
from testbed.images.docker_export import handed_in
from testbed.paths import ALGORITHMS, IMPORTED_FROM, PACKAGE, cache_folder
from testbed.record.provenance.user_code import own_files
from testbed.spec.run import Container, RunSpec

LABEL = "wan-testbed.folder"
"""The label that names the private folder of a container's run."""
PROJECT, CACHE = "/run/testbed/project", "/run/testbed/cache"
"""Where a container has this project and the data sets."""
FOLDER, RECORDS = "/run/testbed/session", "/run/testbed/records"
"""Where it has the session's folder and the run's records."""
TIMEOUT = 30
"""seconds for the daemon to answer."""
SHORT_PERIOD, LONG_PERIOD, LEAST_QUOTA = 10_000, 100_000, 1000
"""Microseconds: periods of the CPU quota, and the least quota that the kernel accepts. The shorter the period, the
shorter the pauses of a worker that has used up its quota."""
WARM_WITHIN = 100.0
"""seconds for the containers that start together to load PyTorch and their data."""
ENVIRONMENT = {
    **SETTINGS, "PYTHONPATH": PROJECT, "XDG_CACHE_HOME": CACHE, "HOME": "/tmp", "PYTHONDONTWRITEBYTECODE": "1",
    "PYTHONHASHSEED": "0",
    "PYTHONSAFEPATH": "1",  # or code in the image's working directory would shadow the project's
}  # fmt: skip
VERSIONS = """
import json, platform, sys
from importlib.metadata import PackageNotFoundError, version
if sys.version_info < (3, 11):
    sys.exit(f"its Python is {platform.python_version()}, and 3.11 or later is needed")
try:
    print(json.dumps({"python": platform.python_version(), **{name: version(name) for name in ("numpy", "torch")}}))
except PackageNotFoundError as error:
    sys.exit(f"it has no {error.name}")
"""
ALLOWED = Path("/proc/sys/net/ipv4/tcp_allowed_congestion_control")


class Containers:
    """The containers of one run, by worker. `folder` is the session's, `results` the run's."""

    def __init__(self, run: RunSpec, folder: Path, results: Path) -> None:
        assert run.container is not None
        self._run, self._folder, self._results = run, folder, results
        self._image = run.container.image
        self._docker = docker.from_env(timeout=TIMEOUT)
        self._started: dict[str, Any] = {}
        self.children: dict[str, Child] = {}

    def start(self) -> dict[str, int]:
        """Start all containers, wait until they are ready, and return a descriptor of each one's network namespace.

        As many start at a time as there are processors: more would only slow each other down. RunFailed if one ends.
        """
        self._check_image()
        workers, together = self._run.network.workers, len(os.sched_getaffinity(0))
        namespaces = {}
        for first in range(0, len(workers), together):
            participants = Participants()
            for name in workers[first : first + together]:
                self.children[name] = self._pipes(name)
                namespaces[name] = self._start(name)
                participants.add(self.children[name])
            participants.expect("warm", WARM_WITHIN)
            say("booted")
        return namespaces

    def start_worker(self, name: str) -> Child:
        """Let the worker begin, now that its network is built. From here on its share of the processors is limited."""
        child, wanted = self.children[name], self._run.container
        if wanted is not None and wanted.cpus is not None:
            period = SHORT_PERIOD if wanted.cpus * SHORT_PERIOD >= LEAST_QUOTA else LONG_PERIOD
            self._started[name].update(cpu_period=period, cpu_quota=round(wanted.cpus * period))
        os.write(child.down, b"begin\n")
        return child

    def remove(self) -> None:
        """Kill and remove all containers; without a daemon they end by themselves."""
        for container in self._started.values():
            try:
                container.remove(force=True)
            except (docker.errors.DockerException, OSError):
                continue
        self._docker.close()

    def _check_image(self) -> None:
        """Raise RunFailed if workers cannot run in the image, and record its versions with the run's others."""
        name = self._image
        if name.startswith("/"):
            self._image = handed_in(name)
        try:
            image = self._docker.images.get(self._image)
            code, output = self._versions(self._image)
        except (docker.errors.DockerException, OSError) as error:
            raise RunFailed(f"workers cannot run in {name}: {error}") from None
        if code:
            raise RunFailed(f"workers cannot run in {name}: {output.strip()}")
        path = self._results / "env.json"
        found = {"name": name, "id": image.id, **json.loads(output.splitlines()[-1])}
        path.write_text(json.dumps({**json.loads(path.read_text()), "image": found}, indent=1) + "\n")

    def _versions(self, image: str) -> tuple[int, str]:
        """Run VERSIONS in a container and return its exit code and output.

        The output is read while it runs, because only some logging drivers let a container's log be read afterwards.
        """
        container = self._docker.containers.create(
            image, ["-c", VERSIONS], entrypoint=["python"], network_mode="none", labels={LABEL: str(self._folder)}
        )  # fmt: skip
        try:
            stream = container.attach(stream=True)
            container.start()
            output = b"".join(stream).decode()
            return container.wait()["StatusCode"], output
        finally:
            container.remove(force=True)

    def _pipes(self, name: str) -> Child:
        up, down = (self._folder / f"{name}.{way}" for way in ("up", "down"))
        for pipe in (up, down):
            os.mkfifo(pipe, 0o600)
        reports = os.open(up, os.O_RDONLY | os.O_NONBLOCK)
        # Read and write, because opening only one end would block until the other is opened.
        return Child(name, os.open(down, os.O_RDWR), reports, lambda: "its container stopped")

    def _start(self, name: str) -> int:
        """Start a worker's container and return a descriptor of its network namespace."""
        wanted = self._run.container
        assert wanted is not None
        try:
            container = self._docker.containers.run(
                self._image, ["-m", "testbed.engines.live.container_main", name, FOLDER, RECORDS], entrypoint=["python"],
                detach=True, auto_remove=True, labels={LABEL: str(self._folder)}, network_mode="none",
                user=f"{os.getuid()}:{os.getgid()}", read_only=True, cap_drop=["ALL"], cap_add=self._capabilities(),
                security_opt=["no-new-privileges"], mounts=self._mounts(), environment=ENVIRONMENT,
                **_memory(wanted),
            )  # fmt: skip
            self._started[name] = container
            pid = self._docker.api.inspect_container(container.id)["State"]["Pid"]
            return os.open(f"/proc/{pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
        except (docker.errors.DockerException, OSError) as error:
            raise RunFailed(f"the container of {name} failed to start: {error}") from None

    def _capabilities(self) -> list[str]:
        """Return NET_ADMIN if the machine reserves the run's congestion control for it, else none."""
        return [] if self._run.tcp.congestion in ALLOWED.read_text().split() else ["NET_ADMIN"]

    def _mounts(self) -> Sequence[Any]:
        read = {f"{PROJECT}/{folder.relative_to(IMPORTED_FROM)}": folder for folder in (PACKAGE, ALGORITHMS)}
        read |= {f"{CACHE}/{cache_folder().name}": cache_folder()}
        read |= {str(file): file for file in own_files(self._run).values()}
        written = {FOLDER: self._folder, RECORDS: self._results / "records"}
        return [
            docker.types.Mount("/tmp", None, type="tmpfs"),  # in this list, or it would hide the mounts below it
            *(
                docker.types.Mount(target, str(source), type="bind", read_only=target in read)
                for target, source in {**read, **written}.items()
            ),
        ]


def _memory(wanted: Container) -> dict[str, int]:
    """Return the memory limit. It rules out swap, which would only be slow."""
    return {} if wanted.memory is None else {"mem_limit": wanted.memory, "memswap_limit": wanted.memory}
