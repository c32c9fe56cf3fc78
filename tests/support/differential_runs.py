"""Run generated transfer experiments on the virtual and sim engines, and compare their times."""

from dataclasses import dataclass, replace

from testbed.record.tables import read_rows
from testbed.spec.run import FlowModel, RunSpec
from testbed.tools.measure.temporary_run import run_in_temp_dir
from tests.support.differential import Case

TOLERANCE = 2.0
"""Maximum allowed ratio between two timings."""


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
