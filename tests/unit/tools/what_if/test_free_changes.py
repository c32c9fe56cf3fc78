"""`testbed what-if` on a network that TCP's settings limit, after the user has run the experiment."""

from pathlib import Path

import pandas as pd
import pytest

import testbed as tb
from tests.support.cli import call_without_report, run_cli

pytestmark = pytest.mark.exhaustive

# A model of 400 kB needs eight windows of 50 kB, and so 0.8 s, although the link could carry it in 16 ms.
FILE = """
network:
  sites: {east: {hosts: [server, w1]}, west: {hosts: [w2]}}
  links: [{between: [east, west], bandwidth: 100 Mbit/s, rtt: 100 ms}]
  server: server
  tcp: {buffer: 100 kB}
workload: {data: digits, model: softmax, batch_size: 32, lr: 0.3, payload: 400 kB}
compute: {step: 100 ms}
algorithms: [ssgd]
failures: {w2: {at: 1 s, duration: 6 s, kind: pause}}
horizon: {time: 60 s, evaluate_every: 0.1 s, target: 70%}
engine: sim
"""
UNTIL_TARGET = FILE.replace("target: 70%", "target: 70%, until_target: true")
OWN_LINE = "relax: {bandwidth: 2}"


def measure_time(file: Path, text: str) -> float:
    file.write_text(text)
    results = call_without_report(tb.run, file, results=file.parent / "results", jobs=1, progress=False)
    return results.summary["time"].item()


@pytest.fixture(scope="module")
def project(tmp_path_factory) -> Path:
    directory = tmp_path_factory.mktemp("free")
    measure_time(directory / "x.yaml", FILE + OWN_LINE)
    return directory


@pytest.fixture(scope="module")
def output(project) -> str:
    done = run_cli(project, "what-if", "x.yaml", "--seeds", "1", "-j", "1")
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def table(project, output) -> pd.DataFrame:
    return pd.read_csv(project / "results/x-what-if/what_if.csv", index_col="relax")


def test_every_pasted_line_gives_its_time(project, output, table):
    lines = [line for line in output.splitlines() if line.startswith("relax: ")]
    for key in ("streams", "slow_start_after_idle", "buffers", "outages"):
        assert any(key in line for line in lines)
    assert not any("latency" in line for line in lines)
    for index, line in enumerate(lines):
        predicted = table["time_after"][line.removeprefix("relax: ")]
        assert measure_time(project / f"pasted{index}.yaml", UNTIL_TARGET + line) == pytest.approx(predicted), line


def test_free_changes_are_confirmed_together(output, table):
    assert table["speedup"].dropna().is_monotonic_decreasing
    assert "streams" in table.index[0] and "buffers" in table.index[0]
    assert "sysctl -w net.ipv4.tcp_slow_start_after_idle=0" in output


def test_simulator_does_not_confirm_bbr(output, table):
    row = table[table["change"] == "using BBR"].iloc[0]
    assert row[["speedup", "throughput_speedup"]].isna().all()
    assert "--engine virtual can confirm" in output


def test_finished_run_is_reused(project, output):
    """The progress file has the wall-clock time at which a run ended."""
    (baseline,) = project.glob("results/x-what-if/full-unchanged-*/ssgd/seed=1/progress.json")
    assert baseline.read_text() == (project / "results/x/ssgd/seed=1/progress.json").read_text()
    assert "relax: [{bandwidth: 2}, {outages: false}]" in (project / "results/x/report.html").read_text()
