"""The analysis unpacks the messages, spans and notes of one run at a time."""

import gc
import traceback
import weakref

import pytest
from typer.testing import CliRunner

from testbed.analysis.bottleneck.transfer_limits import Transfers
from testbed.cli import app
from testbed.record.packed_table import PackedTable

COMMON = """\
network: {preset: star, workers: 3, links: {bandwidth: 10 Mbit/s, rtt: 20 ms}}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.5, payload: 100 kB, metrics: [f1]}
compute: {step: 40 ms}
torch: {processes: 1}
engine: sim
"""
PLAIN = """\
algorithms: [allreduce, {fedavg: {fraction: 0.7}}]
seeds: 1..3
horizon: {time: 2 s, evaluate_every: 0.5 s, target: 50%}
"""
EVERYTHING = """\
algorithms: [nbsync, ssgd, asgd, {netmax: {period: 1}}, centralised]
seeds: 1..3
horizon: {time: 4 s, evaluate_every: 0.5 s, target: 50%}
failures: {workers: {mttf: 4 s, mttr: 0.5 s}}
energy: {computing: 10 W, waiting: 3 W, sent: 5 J/MB}
prices: {device_hour: 2.5, gb_between_sites: 0.02}
"""
SWEEP = """\
algorithms: [allreduce, dpsgd]
seeds: 1..2
horizon: {rounds: 5}
matrix: {network.links.bandwidth: [5 Mbit/s, 50 Mbit/s]}
"""


class Watcher:
    """Records where the rows of several runs are in memory together."""

    def __init__(self):
        self.places = set()
        self.num_unpacked = 0
        self._frames = []
        self._transfers = weakref.WeakSet()

    def add_frame(self, table, runs, frame):
        self.num_unpacked += 1
        self._frames = [entry for entry in self._frames if entry[0]() is not None]
        if table.name == "messages":
            self._frames += [(weakref.ref(frame), id(run)) for run in runs]
        # A loop still refers to one run while it unpacks the next.
        if len(runs) > 1 or len({run for _, run in self._frames}) > 2:
            self._add_place(table.name)

    def add_transfers(self, transfers):
        self._transfers.add(transfers)
        if len(self._transfers) > 1:
            self._add_place("transfers")

    def _add_place(self, subject):
        stack = [item for item in traceback.extract_stack() if "/testbed/" in item.filename]
        callers = [f"{item.filename}:{item.lineno}" for item in stack if "/record/" not in item.filename]
        self.places.add((subject, callers[-1]))


@pytest.fixture
def watcher(monkeypatch):
    watcher = Watcher()
    unpack = PackedTable.unpack
    unpack_run = PackedTable.unpack_run
    build_transfers = Transfers.__init__

    def watch_table(table):
        frame = unpack(table)
        watcher.add_frame(table, list(table.runs.values()), frame)
        return frame

    def watch_run(table, key, columns):
        frame = unpack_run(table, key, columns)
        watcher.add_frame(table, list(table.select([key]).runs.values()), frame)
        return frame

    def watch_transfers(transfers, *arguments):
        watcher.add_transfers(transfers)
        build_transfers(transfers, *arguments)

    monkeypatch.setattr(PackedTable, "unpack", watch_table)
    monkeypatch.setattr(PackedTable, "unpack_run", watch_run)
    monkeypatch.setattr(Transfers, "__init__", watch_transfers)
    gc.disable()  # a collection may come too late, so reference cycles must not hold any rows
    yield watcher
    gc.enable()


@pytest.fixture
def one_process(monkeypatch):
    """Build the figures in this process, where the watcher is."""
    monkeypatch.setattr("testbed.analysis.outputs.count_cpus", lambda: 1)


@pytest.mark.parametrize(
    ("settings", "reports"),
    [
        pytest.param(PLAIN, [], id="plain"),
        pytest.param(
            EVERYTHING,
            [["results/x", "--paper"], ["x.yaml", "--target", "40%"]],
            marks=pytest.mark.slow,
            id="everything",
        ),
        pytest.param(SWEEP, [["results/x"], ["x.yaml", "--paper"]], marks=pytest.mark.slow, id="sweep"),
    ],
)
@pytest.mark.usefixtures("one_process")
def test_runs_are_unpacked_one_at_a_time(tmp_path, monkeypatch, watcher, settings, reports):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "x.yaml").write_text(COMMON + settings)
    for command in (["run", "x.yaml", "--jobs", "1"], *(["report", *arguments] for arguments in reports)):
        result = CliRunner().invoke(app, command, catch_exceptions=False)
        assert result.exit_code == 0, result.output
    assert (tmp_path / "results/x/report.html").is_file()
    assert watcher.num_unpacked
    assert watcher.places == set()
