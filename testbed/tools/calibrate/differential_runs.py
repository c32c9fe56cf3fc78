"""Run generated transfer experiments on the virtual and sim engines, and compare their times."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from tempfile import TemporaryDirectory

from testbed.engines.preflight import require_engines
from testbed.engines.virtual.capacity import require_memory
from testbed.record.run_dir import RunDir
from testbed.record.tables import read_rows
from testbed.runner.executor import LocalExecutor
from testbed.spec.run import FlowModel, RunSpec, TorchConfig
from testbed.tools.calibrate.differential import Case

TOLERANCE = 2.0
"""Maximum allowed ratio between two timings."""
TIMEOUT = 1200.0
"""Wall-clock timeout per run, in seconds."""


@dataclass(frozen=True)
class Measurement:
    """Measured and theoretical completion times for one test case, in seconds."""

    virtual: float
    sim: float
    lower_bound: float
    ideal: float
    drops: int
    """Packets dropped by full link queues on the virtual engine."""

    def list_disagreements(self) -> list[str]:
        """Return the comparisons that fail."""
        checks = {
            "virtual below the lower bound": self.virtual < self.lower_bound,
            "sim below the lower bound": self.sim < self.lower_bound,
            "virtual slower than sim": self.virtual > TOLERANCE * self.sim,
            "sim slower than virtual": self.sim > TOLERANCE * self.virtual,
            "virtual slower than ideal TCP": self.virtual > TOLERANCE * self.ideal,
        }
        return [name for name, failed in checks.items() if failed]


@contextmanager
def run_in_temp_dir(run: RunSpec) -> Iterator[RunDir]:
    """Execute a run and yield its temporary directory.

    Raises:
        RuntimeError: If the run fails, which includes exhausting a shared resource.
    """
    run = replace(run, torch=TorchConfig(processes=1))
    require_memory([run])
    with TemporaryDirectory() as results:
        run_dir = RunDir.for_run(Path(results), run)
        if LocalExecutor(require_engines([run]), 1, TIMEOUT).run([(run, run_dir)], lambda _: None, keep_going=False):
            raise RuntimeError(f"{run.experiment}: {run_dir.failure}")
        yield run_dir


def measure_case(case: Case, model: str = "auto") -> Measurement:
    """Run a case on both engines. `model` is the simulator's.

    Raises:
        RuntimeError: If a run fails or does not deliver all messages.
    """
    virtual, drops = _time_transfers(case, case.build_run("virtual"))
    sim, _ = _time_transfers(case, replace(case.build_run("sim"), sim=FlowModel(model=model)))
    return Measurement(virtual, sim, case.compute_lower_bound(), case.compute_ideal_time(), drops)


def _time_transfers(case: Case, run: RunSpec) -> tuple[float, int]:
    with run_in_temp_dir(run) as run_dir:
        messages = [row for row in read_rows(run_dir.table_path("messages")) if row["tag"] == "data"]
        drops = {row["port"]: row["drops"] for row in read_rows(run_dir.table_path("links"))}
    if len(messages) != (expected := sum(map(len, case.route_messages()))):
        raise RuntimeError(f"case {case.seed}: {len(messages)} of {expected} messages arrived on {run.engine}")
    return max(row["arrived"] for row in messages) - min(row["sent"] for row in messages), sum(drops.values())
