"""Synthetic runs with failures, whose timing is easy to derive by hand."""

from dataclasses import replace

from testbed.record.run_dir import RunDir
from testbed.record.tables import TABLES, write_rows
from testbed.spec.horizon import Horizon
from tests.support.frame_factory import make_run_results
from tests.support.result_factory import build_star, make_run_spec

END = 20.0
SIZE = 1000


class RoundLog:
    """Records of a server and three workers.

    A round that starts at t takes 1 s by default. The model arrives at t + 0.1, workers compute until t + 0.7, and
    their updates arrive at t + 0.8. The accuracy after round n is n / 20, and the target is 80%.
    """

    def __init__(self, *failures, label="fedavg", seed=1, counted=True):
        spec = make_run_spec(label, seed, network=build_star((1e7,) * 3))
        self.spec = replace(spec, failures=failures, horizon=Horizon(END, 1.0, 0.8))
        self.tables = {"spans": [], "messages": [], "notes": [], "links": [], "metrics": [(0.0, "ps", 0, 0, 1.0, 0.0)]}
        self.now, self.version, self._counted = 0.0, 0, counted

    def add_rounds(self, count, workers=("w0", "w1", "w2"), accepted=None, duration=1.0):
        """Add complete rounds, in which the updates of `accepted` (by default all) are used."""
        for _ in range(count):
            self.begin_round(workers)
            self.now += duration
            for worker in (workers if accepted is None else accepted) if self._counted else ():
                self.note(self.now, "ps", "accepted", worker, self.version)
            self.version += 1
            self.tables["metrics"].append((self.now, "ps", self.version, 96 * self.version, 1.0, self.version / 20))
        return self

    def begin_round(self, workers):
        """Add the transfers and computations of a round without completing it."""
        for worker in workers:
            self.tables["messages"].append(("ps", worker, "model", self.version, SIZE, self.now, self.now + 0.1))
            self.span(worker, "compute", self.now + 0.1, self.now + 0.7)
            self.tables["messages"].append((worker, "ps", "update", self.version, SIZE, self.now + 0.7, self.now + 0.8))
        return self

    def block(self, workers):
        """Add a round after which `workers` wait for the server until the end."""
        self.begin_round(workers)
        for worker in workers:
            self.span(worker, "recv", self.now + 0.7, END, "ps")
        return self

    def span(self, node, phase, start, end, peer=""):
        self.tables["spans"].append((node, phase, peer, start, end, 0))
        return self

    def note(self, time, node, name, peer="", value=0.0):
        self.tables["notes"].append((time, node, name, peer, float(value)))
        return self

    def build(self):
        """Return the run as in-memory results."""
        return make_run_results(self.spec, **self.tables)

    def write(self, root):
        """Write the run as a finished run of the experiment `root / "demo"`."""
        run_dir = RunDir.for_run(root, self.spec)
        run_dir.begin(self.spec, {})
        for table, rows in self.tables.items():
            write_rows(run_dir.table_path(table), table, [dict(zip(TABLES[table], row, strict=False)) for row in rows])
        run_dir.finish()
        return run_dir
