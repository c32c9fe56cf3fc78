"""Host-side wrapper for a guest: an unprivileged User-Mode Linux process that exits by powering off."""

import compileall
import json
import os
import shlex
import subprocess
import sys
import sysconfig
import termios
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from testbed.compute.determinism import PORTABLE, get_deterministic_env
from testbed.compute.service import ServiceHandles
from testbed.compute.shared_memory import SlotLayout
from testbed.engines.emulated.participants import RunError
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.images.image import prepare_image
from testbed.engines.virtual.probe_cache import RESULT_FILE, CachedProbe
from testbed.engines.virtual.sizing import (
    MAX_MODEL_COPIES,
    MAX_SMALL_SHARED_MEMORY,
    MIN_MEMORY,
    PARTICIPANT_MEMORY,
    compute_guest_size,
    get_stored_fraction,
)
from testbed.network.plan import Plan
from testbed.paths import ALGORITHMS, IMPORT_ROOT, PACKAGE
from testbed.spec.engines import ENGINES
from testbed.spec.run import RunSpec
from testbed.system.signals import KILL_WITH_PARENT

MAX_TOTAL_MODEL_BYTES = 500_000_000
"""Model size times the number of workers plus one, in bytes, above which a guest gets `SPARE_MODEL_COPIES`."""
SPARE_MODEL_COPIES = 24
"""Further model copies per node in a large guest. Smaller ones have none, since a new size could shift their times."""
BASE_SEED = 20_230_811
"""Base seed of the guest kernel's RNG, to which the run's seed is added."""
MAX_ENV_SIZE = 2000
"""Bytes of environment above which a script passes it, because the kernel command line holds only 4,096."""
GUEST_ENV = {
    "PYTHONHASHSEED": "0",
    "PYTHONUNBUFFERED": "1",
    # Loading and compiling bytecode take different amounts of virtual time, so guests never write it.
    "PYTHONDONTWRITEBYTECODE": "1",
    # Fresh pages are expensive in the guest, so freed memory is kept.
    "MALLOC_MMAP_THRESHOLD_": "1073741824",
    "MALLOC_TRIM_THRESHOLD_": "8589934592",
    "MALLOC_TOP_PAD_": "67108864",
    # An algorithm's own arithmetic runs in the guest, and must not depend on the type of CPU.
    **get_deterministic_env(PORTABLE),
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
}
"""The complete guest environment. Changing it affects virtual times in the fourth significant digit."""


def compute_node_memory(slots: SlotLayout) -> int:
    """Return the MiB that a guest needs for its participants and their model copies."""
    per_node = PARTICIPANT_MEMORY + MAX_MODEL_COPIES * 4 * slots.num_params / 2**20
    return max(MIN_MEMORY, MIN_MEMORY // 2 + round(per_node * slots.num_nodes))


def _compute_spare_memory(run: RunSpec, slots: SlotLayout) -> int:
    """Return the further MiB of a guest whose models dwarf its other allowances."""
    model_bytes = 4 * slots.num_params
    total_bytes = model_bytes * (len(run.network.workers) + 1)
    if total_bytes <= MAX_TOTAL_MODEL_BYTES and slots.size <= MAX_SMALL_SHARED_MEMORY:
        return 0
    return SPARE_MODEL_COPIES * slots.num_nodes * model_bytes // 2**20


def build_python_path() -> str:
    """Return a PYTHONPATH that provides the project and its dependencies without processing .pth files."""
    packages = [path for path in map(Path, sys.path) if path.name in ("site-packages", "dist-packages")]
    # There are several if the virtual environment includes system site packages.
    site_dirs = dict.fromkeys(path.resolve() for path in (*packages, Path(np.__file__).parents[1]))
    return ":".join(map(str, (IMPORT_ROOT, *site_dirs)))


def _find_interpreter_env() -> dict[str, str]:
    """Return `LD_LIBRARY_PATH` if it provides libpython, as with the environment modules of clusters."""
    path, library = os.environ.get("LD_LIBRARY_PATH", ""), sysconfig.get_config_var("INSTSONAME") or "libpython3.so"
    needed = any(os.path.exists(os.path.join(directory, library)) for directory in path.split(":") if directory)
    return {"LD_LIBRARY_PATH": path} if needed else {}


def compile_project() -> None:
    """Precompile the project's bytecode, so that the first run is identical to later ones."""
    for package_dir in (PACKAGE, ALGORITHMS):
        compileall.compile_dir(package_dir, quiet=2)


def _describe_image(run: RunSpec) -> dict[str, Any] | None:
    """Return the launch config entry for the workers' image, if any."""
    if run.container is None or not run.container.image:
        return None
    image = prepare_image(run.container.image)
    return {"name": image.name, "root": str(image.root), "environment": dict(image.environment)}


class Guest(RunProcess):
    """A booting or running guest."""

    clock_options: tuple[str, ...] = ("time-travel=inf-cpu", "time-travel-start=1000000000000000000")
    """Kernel options that configure the clock."""
    memory = MIN_MEMORY
    """Memory size in MiB."""
    init_env: Mapping[str, str] = GUEST_ENV
    """Environment of the init process."""

    def __init__(self, name: str, kernel: Path, core: int | None = None) -> None:
        super().__init__(name)
        self.kernel, self.core = kernel, core
        self.control_dir = self.workdir
        """Directory in which the kernel creates `guest/mconsole`, the socket of its management console."""
        self._goodputs: Any = None
        self._pending_probe: CachedProbe | None = None

    def set_memory(self, run: RunSpec, slots: SlotLayout | None = None) -> None:
        """Set the guest's memory size before boot. `slots` provides the node count across all roles."""
        self.memory = compute_guest_size(run)
        if slots is not None and run.fidelity.memory is None:
            self.memory = max(self.memory, compute_node_memory(slots)) + _compute_spare_memory(run, slots)

    def prepare(self, run: RunSpec, plan: Plan) -> bool:
        """Look up the goodput of a large network, and boot a guest to measure it if it is not cached."""
        assert self.kernel is not None
        probe = CachedProbe(run, plan, self.kernel)
        if ENGINES[run.engine].real_time or not probe.is_worthwhile:
            return False
        self._goodputs = probe.load()
        if self._goodputs is None:
            self._pending_probe = probe
            self.boot("probe", {**probe.config, "results": str(self.workdir), "output": RESULT_FILE}, seed=0)
        return self._goodputs is None

    def _finish_probe(self, probe: CachedProbe) -> None:
        assert self._process is not None
        self.kill()
        self._process.wait(10)
        try:
            self._goodputs = json.loads((self.workdir / RESULT_FILE).read_text())
        except OSError, ValueError:
            raise RunError(self.describe_exit()) from None
        probe.store(self._goodputs)

    def start(self, run: RunSpec, config: dict[str, Any], handles: ServiceHandles, slots: SlotLayout) -> None:
        if self._pending_probe is not None:
            self._finish_probe(self._pending_probe)
        self.set_memory(run, slots)
        extra = {"image": _describe_image(run), "goodputs": self._goodputs, "stored_fraction": get_stored_fraction(run)}
        self.boot("run", config | extra, run.seed, handles)

    def boot(
        self,
        task: str,
        config: dict[str, Any],
        seed: int,
        handles: ServiceHandles | None = None,
        slots: SlotLayout | None = None,
    ) -> None:
        """Boot the guest.

        Args:
            task: Name of a task in `init.TASKS`.
            config: Launch config, including the results directory.
            seed: Seed for the kernel's RNG.
            handles: Connection to the compute service, if the task needs it.
            slots: Shared memory layout from which to derive the memory size, instead of using `memory`.
        """
        fds = (handles.request_fd, handles.response_fd) if handles else ()
        devices = [f"doorbell={','.join(map(str, fds))}", f"iomem=mmapper,{handles.shm_path}"] if handles else []
        command = [*self._build_command(slots), "con0=null,fd:1", *devices, *self._build_init_args(task, config)]
        self._spawn(command, self._build_env(seed), fds)

    def interact(self, task: str, config: dict[str, Any], seed: int, doorbell: tuple[int, ...] = ()) -> int:
        """Boot the guest on this terminal, wait until it powers off, and return its exit code.

        `doorbell` holds the request and reply descriptors of the doorbell device, if the task needs it.
        """
        command = [*self._build_command(), "con0=fd:0,fd:1", "loglevel=1"]
        if doorbell:
            command.append(f"doorbell={doorbell[0]},{doorbell[1]}")
        command += self._build_init_args(task, config)
        tty_attrs = termios.tcgetattr(0) if sys.stdin.isatty() else None
        try:
            return subprocess.call(command, env=self._build_env(seed), stderr=subprocess.DEVNULL, pass_fds=doorbell)
        finally:
            if tty_attrs is not None:  # the guest's console leaves the terminal raw
                termios.tcsetattr(0, termios.TCSADRAIN, tty_attrs)

    def _build_command(self, slots: SlotLayout | None = None) -> list[str]:
        """Return the kernel command line, without the console and init options.

        The guest has one CPU, on which its kernel and processes alternate. Pinning them to one core makes the guest a
        third faster, because context switches need no cross-core wake-up.
        """
        memory = self.memory if slots is None else compute_node_memory(slots)
        affinity = [] if self.core is None else ["--cpu", str(self.core)]
        return [
            *KILL_WITH_PARENT, *affinity, str(self.kernel), f"mem={memory}M",
            "root=hostfs", "rootfstype=hostfs", "rootflags=/", "rw",
            *self.clock_options, "con=null", "panic=-1", "quiet", "ipv6.disable_ipv6=1",
            # Credit the seeded RNG as entropy; otherwise the first read would block.
            "random.trust_cpu=on", "random.trust_bootloader=on", f"uml_dir={self.control_dir}", "umid=guest",
        ]  # fmt: skip

    def _build_env(self, seed: int) -> dict[str, str]:
        return {
            "TMPDIR": str(self.workdir),
            "UML_RANDOM_SEED": str(BASE_SEED + seed),
            "PATH": GUEST_ENV["PATH"],
            # Guest processes are forked from the static kernel and would inherit its rseq area, which they unmap.
            "GLIBC_TUNABLES": "glibc.pthread.rseq=0",
            **_find_interpreter_env(),
        }

    def _build_init_args(self, task: str, config: dict[str, Any]) -> list[str]:
        """Write the launch config and return the kernel arguments for init and its environment."""
        environment = {**self.init_env, **_find_interpreter_env(), "PYTHONPATH": build_python_path()}
        init = [sys.executable, "-S", "-m", "testbed.engines.virtual.init", task, self._write_config(config)]
        arguments = [f"{key}={value}" for key, value in environment.items()]
        if len(text := "".join(arguments)) > MAX_ENV_SIZE or any(map(str.isspace, text)):
            script = self.workdir / "init.sh"
            script.write_text(f'export {shlex.join(arguments)}\nexec "$@"\n')
            arguments, init = [], ["/bin/sh", str(script), *init]
        return [*arguments, f"init={init[0]}", "--", *init[1:]]

    def describe_exit(self) -> str:
        panic = [line for line in self.tail().splitlines() if line.startswith("Kernel panic")]
        return f"the guest kernel stopped: {panic[0]}" if panic else super().describe_exit()
