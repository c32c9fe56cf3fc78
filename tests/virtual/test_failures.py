"""Tests that failed runs are detected promptly, record their cause and leak no resources."""

import dataclasses
import json
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

from testbed.engines.emulated import run_process, supervisor
from testbed.engines.emulated.engine import Timeouts
from testbed.engines.emulated.status import report_status
from testbed.engines.virtual.engine import VirtualEngine
from testbed.engines.virtual.guest import Guest
from testbed.record.progress import Progress
from testbed.record.run_dir import RunDir
from testbed.record.tables import read_rows
from testbed.spec.horizon import Horizon
from testbed.system.workdirs import find_temp_root
from tests.support.guest import SCRIPTS
from tests.support.orphans import Command, clean, find_processes, read_cmdline, wait_until
from tests.support.small_runs import make_small_run, run_virtual, write_failing_algorithm
from tests.support.timeout import TIMEOUT

pytestmark = pytest.mark.usefixtures("private_services")

EXPERIMENT = """
network: {preset: star, workers: 2, links: {bandwidth: 10 Mbit/s, delay: 10 ms}}
workload: {data: digits, model: softmax, batch_size: 16, lr: 0.1}
compute: {step: 20 ms}
algorithms: [ssgd]
horizon: {time: 10 h, evaluate_every: 1 min, target: 99%}
"""
REPORT_BOOT = f"from {report_status.__module__} import {report_status.__name__} as report\nreport('booted')\n"
LONG = Horizon(time=100_000, evaluate_every=1000, target=0.8)


@pytest.fixture(autouse=True)
def leak_check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Private temporary directory, checked for leaked files and processes after the test."""
    directory = tmp_path / "temporary"
    directory.mkdir()
    monkeypatch.setenv("TMPDIR", str(directory))
    yield
    assert find_temp_root() == directory
    assert list(directory.iterdir()) == []
    assert wait_until(lambda: not find_processes(directory))


@pytest.fixture
def guest_script(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Callable[[str], None]:
    """Function that makes guests execute a script instead of their run."""

    def replace(script: str) -> None:
        path = tmp_path / "script.py"
        path.write_text(script)
        boot = Guest.boot

        def boot_script(self: Guest, task: str, config: dict[str, Any], *args: Any) -> None:
            boot(self, "script", {**config, "script": str(path), "arguments": [json.dumps(config)]}, *args)

        monkeypatch.setattr(Guest, "boot", boot_script)

    return replace


def run_until_failure(kernel: Path, tmp_path: Path, **settings: Any) -> tuple[str, float]:
    """Return the failure message and wall-clock duration of a run that must fail."""
    start = time.monotonic()
    run = settings.pop("run", make_small_run(horizon=LONG))
    run_dirs, updates = run_virtual(kernel, tmp_path / "results", [run], **settings)
    assert not run_dirs[0].done
    assert updates[-1].state == "failed"
    assert run_dirs[0].failure is not None
    return run_dirs[0].failure, time.monotonic() - start


@pytest.mark.exhaustive
def test_reports_kernel_panic(kernel: Path, tmp_path: Path, guest_script: Callable[[str], None]) -> None:
    guest_script("open('/proc/sysrq-trigger', 'w').write('c')")
    reason, _ = run_until_failure(kernel, tmp_path)
    assert reason.startswith("the guest kernel stopped: Kernel panic")
    assert "sysrq triggered crash" in reason


@pytest.mark.parametrize("script", ["while True: pass", "import os\nos.read(os.pipe()[0], 1)"])
@pytest.mark.exhaustive
def test_kills_hung_guest(kernel: Path, tmp_path: Path, guest_script: Callable[[str], None], script: str) -> None:
    guest_script(REPORT_BOOT + script)
    reason, seconds = run_until_failure(kernel, tmp_path, limits=Timeouts(total=60, idle=4))
    assert reason.startswith("no output from the guest for 4 s; killed as hung")
    assert seconds < 30


@pytest.mark.exhaustive
def test_enforces_wall_clock_timeout(kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    get_elapsed = supervisor.SupervisedRun.elapsed.fget

    def get_elapsed_once_evaluated(run):
        """On a busy machine, the first evaluation takes longer than the timeout."""
        return 0.0 if run._evaluations.score is None else get_elapsed(run)

    monkeypatch.setattr(supervisor.SupervisedRun, "elapsed", property(get_elapsed_once_evaluated))
    reason, seconds = run_until_failure(kernel, tmp_path, limits=Timeouts(total=8, idle=60))
    assert reason.startswith("timed out after 8 s of wall-clock time")
    assert seconds < 30
    (metrics,) = tmp_path.rglob("metrics.parquet")  # partial results are kept
    assert len(pd.read_parquet(metrics))


@pytest.mark.slow
def test_suspension_does_not_count_towards_timeout(
    kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A suspension appears as a clock jump between two iterations of the scheduler loop."""
    updates: list[Progress] = []
    clock = time.monotonic

    def show(progress: Progress) -> None:
        updates.append(progress)
        if progress.state == "training":
            monkeypatch.setattr(time, "monotonic", lambda: clock() + 100_000)

    run = make_small_run()
    limits = Timeouts(total=1000, idle=500)
    assert VirtualEngine(kernel, show, limits=limits).run([(run, RunDir.for_run(tmp_path / "results", run))]) == 0
    assert updates[-1].state == "done"
    assert updates[-1].machine_seconds < 1000


def kill_while_training(monkeypatch: pytest.MonkeyPatch, find_pid: Callable[[], int]) -> None:
    """Send SIGKILL to the process returned by `find_pid` once training has started."""
    report = supervisor.SupervisedRun._show_progress
    killed = threading.Event()

    def report_and_kill(self: supervisor.SupervisedRun, detail: str = "") -> None:
        report(self, detail)
        if self._state == "training" and not killed.is_set():
            killed.set()
            os.kill(find_pid(), signal.SIGKILL)

    monkeypatch.setattr(supervisor.SupervisedRun, "_show_progress", report_and_kill)


def find_children(name: str) -> list[int]:
    """Return the child processes whose command line contains `name`."""
    pids = Path(f"/proc/{os.getpid()}/task/{os.getpid()}/children").read_text().split()
    return [int(pid) for pid in pids if name.encode() in Path(f"/proc/{pid}/cmdline").read_bytes()]


@pytest.mark.exhaustive
def test_detects_killed_guest(kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kill_while_training(monkeypatch, lambda: find_children("uml_dir=")[0])
    reason, _ = run_until_failure(kernel, tmp_path)
    assert reason.startswith("the guest exited without reporting a result")
    assert "console:" in reason


@pytest.mark.exhaustive
def test_compute_process_crash_fails_all_runs(kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    kill_while_training(monkeypatch, lambda: find_children("testbed.compute.process")[0])
    runs = [make_small_run(seed=seed, horizon=LONG) for seed in (1, 2, 3)]
    run_dirs, _ = run_virtual(kernel, tmp_path, runs, jobs=2)
    reasons = [directory.failure or "" for directory in run_dirs]
    assert all("the compute service died: compute process" in reason for reason in reasons)
    assert all("signal 9" in reason for reason in reasons)
    assert reasons[2].startswith("not started")


@pytest.mark.parametrize("name", ["ssgd", "adpsgd"])
@pytest.mark.exhaustive
def test_divergence_ends_the_run_with_a_result(kernel: Path, tmp_path: Path, name: str) -> None:
    run = make_small_run(name)
    run = dataclasses.replace(run, workload=dataclasses.replace(run.workload, lr=1e30))
    (run_dir,), _ = run_virtual(kernel, tmp_path / "results", [run])
    assert run_dir.done, run_dir.failure
    times = [row["value"] for row in read_rows(run_dir.table_path("notes")) if row["name"] == "diverged"]
    assert 0.02 < min(times) < 1  # within the first few steps
    assert max(row["end"] for row in read_rows(run_dir.table_path("spans"))) < min(times) + 0.1


@pytest.mark.exhaustive
def test_guests_exit_when_parent_is_killed(kernel: Path, tmp_path: Path) -> None:
    experiment = tmp_path / "killed.yaml"
    experiment.write_text(EXPERIMENT)
    command = Command(experiment, find_temp_root())
    command.wait_for_state("training")
    guest = [pid for pid in command.find_descendants() if f"uml_dir={find_temp_root()}" in " ".join(read_cmdline(pid))]
    assert len(guest) > 1  # the kernel and its processes
    assert clean(find_temp_root()) == (0, [])  # active runs are not cleaned up
    command.kill()
    (directory,) = find_temp_root().iterdir()
    assert wait_until(lambda: not find_processes(find_temp_root()), seconds=5)
    assert clean(find_temp_root()) == (0, [f"removed directory {directory}"])
    assert clean(find_temp_root()) == (0, [])


@pytest.mark.exhaustive
def test_interrupt_marks_run_as_failed(kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(progress: Progress) -> None:
        if progress.state == "training":
            raise KeyboardInterrupt("signal 15")

    run = make_small_run(horizon=LONG)
    directory = RunDir.for_run(tmp_path, run)
    with pytest.raises(KeyboardInterrupt):
        VirtualEngine(kernel, interrupt).run([(run, directory)])
    assert (directory.failure or "").startswith("interrupted: KeyboardInterrupt signal 15")


def test_rejects_network_mismatch(kernel: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from testbed.network.planner import plan_changing_network

    def make_wrong_plan(*arguments: Any, **options: Any) -> Any:
        original = plan_changing_network(*arguments, **options)
        wrong = tuple(dataclasses.replace(e, round_trip=e.round_trip + 0.001) for e in original.expectations)
        return dataclasses.replace(original, expectations=wrong)

    monkeypatch.setattr(run_process, "plan_changing_network", make_wrong_plan)
    run = make_small_run()
    reason, _ = run_until_failure(kernel, tmp_path, run=run)
    assert "the network is out of tolerance (12 deviations)" in reason
    run_dirs, _ = run_virtual(kernel, tmp_path / "marked", [run], keep_going=True)
    assert run_dirs[0].done
    assert len(json.loads((run_dirs[0].path / "fidelity.json").read_text())["degraded"]) == 12


@pytest.mark.exhaustive
def test_compute_error_fails_only_its_run(kernel: Path, tmp_path: Path) -> None:
    good = make_small_run(seed=2)
    bad = dataclasses.replace(good, algorithm=write_failing_algorithm(tmp_path))
    run_dirs, updates = run_virtual(kernel, tmp_path / "results", [bad, good], jobs=1)
    assert not run_dirs[0].done
    assert [update.state for update in updates if update.label == "bad"][-1] == "failed"
    assert "ComputeError" in (run_dirs[0].failure or "")
    assert run_dirs[1].done, run_dirs[1].failure


@pytest.mark.exhaustive
def test_reports_crashed_node(kernel: Path, tmp_path: Path, guest_script: Callable[[str], None]) -> None:
    guest_script((SCRIPTS / "crash_worker.py").read_text())
    reason, seconds = run_until_failure(kernel, tmp_path, run=make_small_run())
    assert reason.startswith("RunError: w2 exited unexpectedly (SIGSEGV)")
    assert seconds < 40


@pytest.mark.exhaustive
def test_guest_processes_exit_with_kernel(kernel: Path, tmp_path: Path) -> None:
    script = tmp_path / "spin.py"
    script.write_text(REPORT_BOOT + "while True: pass")
    guest = Guest("test", kernel)
    try:
        guest.boot("script", {"results": str(tmp_path), "script": str(script), "arguments": []}, seed=1)
        deadline = time.monotonic() + TIMEOUT
        while not guest.read_status() and time.monotonic() < deadline:
            time.sleep(0.1)
        os.kill(guest.pid, signal.SIGKILL)  # the kernel alone, not its group
        assert guest._process is not None
        guest._process.wait(TIMEOUT)
        assert wait_until(lambda: not find_processes(guest.workdir))
    finally:
        guest.close()
