"""Docker containers for workers, started without networking and then attached to the emulated network.

A container mounts only the host files that its worker uses, such as the project, the working directory and the records.
It exits when its pipe to the session closes, and the daemon then removes it.
"""

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import docker

from testbed.compute.determinism import get_deterministic_env
from testbed.engines.emulated.participants import Child, Participants, RunError
from testbed.engines.emulated.status import report_status
from testbed.engines.images.docker_export import import_image
from testbed.engines.live.cleanup import LABEL
from testbed.paths import ALGORITHMS, IMPORT_ROOT, PACKAGE, get_cache_dir
from testbed.spec.run import Container, RunSpec
from testbed.spec.user_files import build_manifest
from testbed.system.resources import count_cpus

PROJECT_DIR, CACHE_DIR = "/run/testbed/project", "/run/testbed/cache"
"""Mount points of the project and the dataset cache."""
WORKDIR, RUN_DIR = "/run/testbed/session", "/run/testbed/results"
"""Mount points of the working directory and the run directory."""
RECORDS_DIR = f"{RUN_DIR}/records"
TIMEOUT = 30
"""Timeout of Docker API calls, in seconds."""
SHORT_PERIOD, LONG_PERIOD, MIN_QUOTA = 10_000, 100_000, 1000
"""CFS periods and the kernel's minimum quota, in microseconds. A shorter period means shorter throttling pauses."""
WARMUP_TIMEOUT = 100.0
"""Timeout in seconds for one batch of containers to load PyTorch and the dataset."""
ENVIRONMENT = {
    "PYTHONPATH": PROJECT_DIR, "XDG_CACHE_HOME": CACHE_DIR, "HOME": "/tmp",
    "PYTHONDONTWRITEBYTECODE": "1",
    "PYTHONSAFEPATH": "1",  # keep the image's working directory from shadowing the project
}  # fmt: skip
VERSION_SCRIPT = """
import json, platform, sys
from importlib.metadata import PackageNotFoundError, version
if sys.version_info < (3, 15):
    sys.exit(f"Python 3.15 or later is required, found {platform.python_version()}")
try:
    print(json.dumps({"python": platform.python_version(), **{name: version(name) for name in ("numpy", "torch")}}))
except PackageNotFoundError as error:
    sys.exit(f"{error.name} is not installed")
"""
SECURITY_OPTIONS = ["no-new-privileges", "label=disable"]
"""SELinux confinement is disabled, because the mounts may be system directories, which must not be relabelled."""
ALLOWED_CONGESTION = Path("/proc/sys/net/ipv4/tcp_allowed_congestion_control")


class Containers:
    """The worker containers of a run."""

    def __init__(self, run: RunSpec, workdir: Path, run_dir: Path) -> None:
        assert run.container is not None
        self._run, self._workdir, self._run_dir = run, workdir, run_dir
        self._image = run.container.image
        self._docker = docker.from_env(timeout=TIMEOUT)
        self._containers: dict[str, Any] = {}
        self.children: dict[str, Child] = {}

    def start(self) -> dict[str, int]:
        """Start the containers in batches of one per CPU, and return their network namespace descriptors.

        Raises:
            RunError: If a container exits before it is ready.
        """
        self._check_image()
        workers, batch_size = self._run.network.workers, count_cpus()
        namespaces = {}
        for offset in range(0, len(workers), batch_size):
            participants = Participants()
            for name in workers[offset : offset + batch_size]:
                self.children[name] = self._create_pipes(name)
                namespaces[name] = self._start(name)
                participants.add(self.children[name])
            participants.wait_for("warm", WARMUP_TIMEOUT)
            report_status("booted")
        return namespaces

    def start_worker(self, name: str) -> Child:
        """Apply the worker's CPU quota and let it proceed. The network must already be built."""
        child, spec = self.children[name], self._run.container
        if spec is not None and spec.cpus is not None:
            period = SHORT_PERIOD if spec.cpus * SHORT_PERIOD >= MIN_QUOTA else LONG_PERIOD
            self._containers[name].update(cpu_period=period, cpu_quota=round(spec.cpus * period))
        os.write(child.command_fd, b"begin\n")
        return child

    def remove(self) -> None:
        """Remove all containers. If the daemon is unreachable, they exit with the session."""
        for container in self._containers.values():
            with suppress(docker.errors.DockerException, OSError):
                container.remove(force=True)
        self._docker.close()

    def _check_image(self) -> None:
        """Verify that the image can run workers, and add its package versions to `env.json`."""
        name = self._image
        if name.startswith("/"):
            self._image = import_image(name)
        try:
            image = self._docker.images.get(self._image)
            code, output = self._query_versions(self._image)
        except (docker.errors.DockerException, OSError) as error:
            raise RunError(f"workers cannot run in {name}: {error}") from None
        if code:
            raise RunError(f"workers cannot run in {name}: {output.strip()}")
        path = self._run_dir / "env.json"
        info = {"name": name, "id": image.id, **json.loads(output.splitlines()[-1])}
        path.write_text(json.dumps({**json.loads(path.read_text()), "image": info}, indent=1) + "\n")

    def _query_versions(self, image: str) -> tuple[int, str]:
        """Run the version script in a container and return its exit code and output.

        The output is streamed, because not all logging drivers support reading logs afterwards.
        """
        options = {"entrypoint": ["python"], "network_mode": "none", "labels": {LABEL: str(self._workdir)}}
        container = self._docker.containers.create(image, ["-c", VERSION_SCRIPT], **options)
        try:
            stream = container.attach(stream=True)
            container.start()
            output = b"".join(stream).decode()
            return container.wait()["StatusCode"], output
        finally:
            container.remove(force=True)

    def _create_pipes(self, name: str) -> Child:
        up, down = (self._workdir / f"{name}.{suffix}" for suffix in ("up", "down"))
        for pipe in (up, down):
            os.mkfifo(pipe, 0o600)
        report_fd = os.open(up, os.O_RDONLY | os.O_NONBLOCK)
        # Opening a FIFO with O_RDWR avoids blocking until the other end is opened.
        return Child(name, os.open(down, os.O_RDWR), report_fd, lambda: "its container stopped")

    def _start(self, name: str) -> int:
        """Start a worker container and return its network namespace descriptor."""
        spec = self._run.container
        assert spec is not None
        try:
            container = self._docker.containers.run(
                self._image, ["-m", "testbed.engines.live.container_main", name, WORKDIR, RECORDS_DIR],
                entrypoint=["python"], detach=True, auto_remove=True, labels={LABEL: str(self._workdir)},
                network_mode="none", user=f"{os.getuid()}:{os.getgid()}", read_only=True, cap_drop=["ALL"],
                cap_add=self._get_capabilities(), security_opt=SECURITY_OPTIONS, mounts=self._build_mounts(),
                environment=ENVIRONMENT | get_deterministic_env(self._run.torch.arithmetic),
                **_get_memory_options(spec),
            )  # fmt: skip
            self._containers[name] = container
            pid = self._docker.api.inspect_container(container.id)["State"]["Pid"]
            return os.open(f"/proc/{pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
        except (docker.errors.DockerException, OSError) as error:
            raise RunError(f"the container for {name} failed to start: {error}") from None

    def _get_capabilities(self) -> list[str]:
        """Return NET_ADMIN if the host restricts the run's congestion control algorithm to privileged processes."""
        return [] if self._run.tcp.congestion in ALLOWED_CONGESTION.read_text().split() else ["NET_ADMIN"]

    def _build_mounts(self) -> Sequence[Any]:
        readonly = {f"{PROJECT_DIR}/{path.relative_to(IMPORT_ROOT)}": path for path in (PACKAGE, ALGORITHMS)}
        readonly |= {f"{CACHE_DIR}/{get_cache_dir().name}": get_cache_dir()}
        readonly |= {path: Path(path) for path in build_manifest(self._run).list_mounts()}
        writable = {WORKDIR: self._workdir, RECORDS_DIR: self._run_dir / "records"}
        if self._run.algorithm.file:  # a custom algorithm may write files
            writable[RUN_DIR] = self._run_dir
        mounts = [docker.types.Mount("/tmp", None, type="tmpfs")]  # listed here so that it hides no mounts below /tmp
        for target, source in (readonly | writable).items():
            mounts.append(docker.types.Mount(target, str(source), type="bind", read_only=target in readonly))
        return mounts


def _get_memory_options(spec: Container) -> dict[str, int]:
    """Return the Docker options that limit memory and disable swap, which would distort timing."""
    return {} if spec.memory is None else {"mem_limit": spec.memory, "memswap_limit": spec.memory}
