"""One guest as the host sees it: a user-mode Linux process that runs as an ordinary user, and ends by powering off."""

from __future__ import annotations

import compileall
import json
import subprocess
import sys
import termios
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from testbed.compute.service import ServiceHandles
from testbed.compute.shared_memory import Slots
from testbed.engines.emulated.run_process import RunProcess
from testbed.engines.virtual.sizing import MEMORY, MODELS_IN_HAND, PARTICIPANT_MEMORY, guest_size
from testbed.images.image import unpacked
from testbed.paths import ALGORITHMS, IMPORTED_FROM, PACKAGE
from testbed.spec.run import RunSpec

MOST_MODELS = 500_000_000
"""bytes of a model times nodes. With twice as much, copying into fresh memory alone takes minutes."""
SEED = 20_230_811
"""of the guest kernel's random numbers; the run's seed is added."""
FIXED = {
    "PYTHONHASHSEED": "0",
    "PYTHONUNBUFFERED": "1",
    # Reading byte code and compiling take different virtual times, so guests only ever read it.
    "PYTHONDONTWRITEBYTECODE": "1",
    # Fresh pages are expensive in the guest, so freed memory is kept.
    "MALLOC_MMAP_THRESHOLD_": "1073741824",
    "MALLOC_TRIM_THRESHOLD_": "8589934592",
    "MALLOC_TOP_PAD_": "67108864",
    "OPENBLAS_NUM_THREADS": "1",
    "PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
}
"""The guest's whole environment; changing it changes virtual times in the fourth digit."""


def guest_memory(slots: Slots) -> int:
    """Return the MiB that a guest needs for its participants, and for the models that each holds or is sending."""
    own = PARTICIPANT_MEMORY + MODELS_IN_HAND * 4 * slots.dimension / 2**20
    return max(MEMORY, MEMORY // 2 + round(own * slots.nodes))


def python_path() -> str:
    """Return the PYTHONPATH for guests, which has this project and its packages without reading .pth files."""
    packages = [path for path in map(Path, sys.path) if path.name in ("site-packages", "dist-packages")]
    # There are several where an environment uses the system's packages besides its own.
    folders = dict.fromkeys(path.resolve() for path in (*packages, Path(np.__file__).parents[1]))
    return ":".join(map(str, (IMPORTED_FROM, *folders)))


def compile_project() -> None:
    """Compile all byte code that guests read, so that the first run equals every later one."""
    for folder in (PACKAGE, ALGORITHMS):
        compileall.compile_dir(folder, quiet=2)


def _image(run: RunSpec) -> dict[str, Any] | None:
    """Return the image that the run's workers are in, if any, as a guest reads it."""
    if run.container is None or not run.container.image:
        return None
    image = unpacked(run.container.image)
    return {"name": image.name, "root": str(image.root), "environment": dict(image.environment)}


class Guest(RunProcess):
    """A booting or running guest."""

    clock: tuple[str, ...] = ("time-travel=inf-cpu", "time-travel-start=1000000000000000000")
    """Options of its kernel for the clock."""
    memory = MEMORY
    """Size in MiB; `size_for` adapts it to a run."""
    settings: Mapping[str, str] = FIXED
    """The environment of its first process."""

    def __init__(self, name: str, kernel: Path, core: int | None = None) -> None:
        super().__init__(name)
        self.kernel, self.core = kernel, core

    def size_for(self, run: RunSpec, slots: Slots | None = None) -> None:
        """Set the guest's size for a run, before it boots. `slots` counts the nodes of all roles."""
        self.memory = guest_size(run)
        if slots is not None and run.fidelity.memory is None:
            self.memory = max(self.memory, guest_memory(slots))

    def start(self, run: RunSpec, order: dict[str, Any], handles: ServiceHandles, slots: Slots) -> None:
        self.size_for(run, slots)
        self.boot("run", {**order, "image": _image(run)}, run.seed, handles)

    def boot(
        self,
        task: str,
        order: dict[str, Any],
        seed: int,
        handles: ServiceHandles | None = None,
        slots: Slots | None = None,
    ) -> None:
        """Boot the guest for a task of `init`. `order` names the folder of its results and everything else it needs.

        Without `handles` it cannot reach the compute service. `slots` has the number of nodes and the model's size.
        """
        shared = [f"doorbell={handles.ring},{handles.answer}", f"iomem=mmapper,{handles.memory}"] if handles else []
        command = [*self._command(slots), "con0=null,fd:1", *shared, *self._first_process(task, order)]
        self._spawn(command, self._environment(seed), (handles.ring, handles.answer) if handles else ())

    def interact(self, task: str, order: dict[str, Any], seed: int) -> int:
        """Boot the guest on this terminal, wait until it powers off, and return its exit code."""
        command = [*self._command(), "con0=fd:0,fd:1", *self._first_process(task, order)]
        saved = termios.tcgetattr(0) if sys.stdin.isatty() else None
        try:
            return subprocess.run(
                command, env=self._environment(seed), stderr=subprocess.DEVNULL, check=False
            ).returncode
        finally:
            if saved is not None:  # the guest's console leaves the terminal raw
                termios.tcsetattr(0, termios.TCSADRAIN, saved)

    def _command(self, slots: Slots | None = None) -> list[str]:
        """Return the kernel's command line without console and first process.

        A guest must not outlive the command, even if that is killed. And it has one processor, on which its
        kernel and its processes take turns: pinned to one core they are a third faster, because no switch
        has to wake another core.
        """
        memory = self.memory if slots is None else guest_memory(slots)
        held = [] if self.core is None else ["taskset", "--cpu-list", str(self.core)]
        return [
            *held, "setpriv", "--pdeathsig", "KILL", str(self.kernel), f"mem={memory}M",
            "root=hostfs", "rootfstype=hostfs", "rootflags=/", "rw",
            *self.clock, "con=null", "panic=-1", "quiet",
            # The seeded generator counts as entropy, or the first draw would wait for the kernel to gather some.
            "random.trust_cpu=on", "random.trust_bootloader=on", f"uml_dir={self.folder}", "umid=guest",
        ]  # fmt: skip

    def _environment(self, seed: int) -> dict[str, str]:
        return {"TMPDIR": str(self.folder), "UML_RANDOM_SEED": str(SEED + seed), "PATH": FIXED["PATH"]}

    def _first_process(self, task: str, order: dict[str, Any]) -> list[str]:
        """Return the end of the kernel's command line: the guest's environment, and Python with its arguments."""
        path = self.folder / "order.json"
        path.write_text(json.dumps(order))
        environment = {**self.settings, "PYTHONPATH": python_path()}
        return [
            *(f"{key}={value}" for key, value in environment.items()), f"init={sys.executable}", "--",
            "-S", "-m", "testbed.engines.virtual.init", task, str(path),
        ]  # fmt: skip

    def exit_reason(self) -> str:
        panic = [line for line in self.tail().splitlines() if line.startswith("Kernel panic")]
        return f"the guest's kernel stopped: {panic[0]}" if panic else super().exit_reason()
